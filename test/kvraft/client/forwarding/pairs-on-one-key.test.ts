// @module-tag slow
// Any two kinds of call share their syncs on one key, unless `SLOW_CALLS` says why one of them cannot. New Clerks make
// the two calls in turns, first in one burst and then several times per sync. If each turn cost a sync, the calls would
// queue up, and the last ones would wait for dozens of syncs.

import { readFileSync } from "node:fs";

import { beforeAll, describe, expect, test } from "vitest";

import type { Clerk } from "../../../../kvraft/index.js";
import type { KvraftError, Runtime } from "../../../../runtime/index.js";
import { CLUSTER_VERSION } from "../../../../service/internal.js";
import { CALL_SAMPLES } from "../../../harness/samples.js";
import { withNodes } from "../../../harness/sim/node-story.js";
import { KINDS_BY_METHOD, SLOW_CALLS, type Kind, type SlowCall } from "./call-kinds.js";

const SYNC_MS = 5;
/** A pair falls behind if one of its calls takes longer. */
const LIMIT_MS = 15 * SYNC_MS;
const TURNS = 48;
const TURNS_OF_BURST = 16;
const MEAN_PAUSE_MS = 0.5;
/** A serial kind takes part in one of this many turns. */
const SERIAL_EVERY = 24;
const NODE = { nodes: 1, conditions: { delayMs: [0.25, 0.25] }, disk: { syncMs: [SYNC_MS, SYNC_MS] } } as const;

interface NamedKind extends Kind {
  readonly name: string;
}
type Pair = readonly [NamedKind, NamedKind];

interface Trial {
  readonly title: string;
  readonly clerks: number;
  readonly excuses: ReadonlySet<SlowCall>;
  readonly longestMs: number;
}

const KINDS: NamedKind[] = Object.values(KINDS_BY_METHOD)
  .flatMap((kinds) => (typeof kinds === "string" ? [] : Object.entries(kinds)))
  .map(([name, kind]) => ({ name, ...kind }));

/** Returns the time of the slowest call. With two Clerks, each makes the calls of one kind. */
async function longestCallMs(
  { clock, random }: Runtime,
  clerks: readonly Clerk[],
  pair: Pair,
  key: string,
): Promise<number> {
  const callers = pair.map((kind, i) => ({ kind, kv: clerks[i % clerks.length]!, seen: { version: 1 } }));
  const hasLargeValue = pair.some(({ slow }) => slow === "A value over 4 KiB");
  const timed = async ({ kind, kv, seen }: (typeof callers)[number]): Promise<number> => {
    const began = clock.now();
    await kind.call(kv, key, seen).catch((error: KvraftError) => {
      if (!hasLargeValue || error.code !== "NOT_INTEGER") throw error;
    });
    return clock.now() - began;
  };
  const calls: Promise<number>[] = [];
  for (let turn = 0; turn < TURNS; turn++) {
    for (const caller of callers) {
      if (!caller.kind.isSerial || turn % SERIAL_EVERY === 0) calls.push(timed(caller));
      if (turn >= TURNS_OF_BURST) await clock.sleep(2 * MEAN_PAUSE_MS * random.next());
    }
  }
  return Math.max(...(await Promise.all(calls)));
}

/** Tries each pair on a key of its own, with one new Clerk and with two. */
async function tryPairs(pairs: readonly Pair[]): Promise<Trial[]> {
  const trials: Trial[] = [];
  await withNodes(async (cluster) => {
    await cluster.startAll();
    await cluster.until(() => cluster.node(1).status().clusterVersion === CLUSTER_VERSION);
    const owner = cluster.connect().clerk;
    for (const pair of pairs) {
      for (const count of [1, 2]) {
        const key = `keys/${trials.length}/busy`;
        await owner.put(key, "1");
        const clients = Array.from({ length: count }, () => cluster.connect());
        const clerks = clients.map(({ clerk }) => clerk);
        trials.push({
          title: pair.map(({ name }) => name).join(" beside "),
          clerks: count,
          excuses: new Set(pair.flatMap(({ slow }) => slow ?? [])),
          longestMs: await longestCallMs(cluster.runtime, clerks, pair, key),
        });
        await Promise.all(clients.map((client) => client.close()));
      }
    }
  }, NODE);
  return trials;
}

test("every method of the Clerk has a kind of call, or a reason why it is no call on one key", () => {
  expect(new Set(Reflect.ownKeys(KINDS_BY_METHOD))).toEqual(
    new Set([...Object.keys(CALL_SAMPLES), Symbol.asyncDispose]),
  );
  for (const row of Object.values(KINDS_BY_METHOD)) expect(Object.keys(row)).not.toHaveLength(0);
});

test("the manual has a remedy for each slow call, and lists no other", () => {
  const page = readFileSync(new URL("../../../../docs/reference/clerk.md", import.meta.url), "utf8");
  const section = page.split("\n## ").find((text) => text.startsWith("A popular key")) ?? "";
  const rows = [...section.matchAll(/^\| (.+?) +\| \S.* \|$/gm)].slice(2);
  expect(rows.map(([, name]) => name)).toEqual(Object.keys(SLOW_CALLS));
});

describe("the pairs of calls on one key", () => {
  const behind: Trial[] = [];

  beforeAll(async () => {
    for (const [i, kind] of KINDS.entries()) {
      const trials = await tryPairs(KINDS.slice(0, i + 1).map((other) => [kind, other]));
      behind.push(...trials.filter(({ longestMs }) => longestMs > LIMIT_MS));
    }
  });

  test.each([
    ["one Clerk", 1],
    ["two Clerks", 2],
  ])("keep up on %s, unless they include a slow call", (_, count) => {
    const unexcused = behind.filter(({ clerks, excuses }) => clerks === count && excuses.size === 0);
    expect(unexcused.map(({ title, longestMs }) => `${title}: ${Math.round(longestMs)} ms`)).toEqual([]);
  });

  test("a large value keeps up if it is written with put and read with get, as the manual advises", async () => {
    const [put, get] = ["put of a large value", "get"].map((name) => KINDS.find((kind) => kind.name === name)!);
    for (const { longestMs } of await tryPairs([[put!, get!]])) expect(longestMs).toBeLessThanOrEqual(LIMIT_MS);
  });

  test.each(Object.entries(SLOW_CALLS))("%s is the only excuse of a slow pair, because %s", (name) => {
    const excused = behind.filter(({ excuses }) => excuses.size === 1 && excuses.has(name as SlowCall));
    expect(excused, "take it off the list, and out of the manual").not.toHaveLength(0);
  });
});
