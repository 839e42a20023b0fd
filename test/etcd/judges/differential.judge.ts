// Differential testing: a real etcd and three kvraft nodes get the same calls over the JSON gateway, and must give the
// same answers. `TEST_SEED` chooses other calls.
import { deepStrictEqual, doesNotMatch } from "node:assert";
import { Agent, request, type IncomingMessage } from "node:http";
import { createInterface } from "node:readline";

import { describe, expect, onTestFinished } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { byDepth, FIRST_SEEDS, FIXED_SEED } from "../../harness/runner/depth.js";
import { testVariants } from "../../harness/runner/variants.js";
import { RandomCalls, ZERO, type Body, type Request } from "./differential-calls.js";
import { Cluster, startEtcd } from "./harness.js";

const CALLS = byDepth(500, 1500);
/** kvraft's calls move to its next node after this many. */
const CALLS_PER_NODE = 25;
const IGNORED = new Set(["cluster_id", "member_id", "raft_term"]);
const LAST_KEY = btoa("last");

interface WatchEvent {
  type?: "DELETE";
  kv: { key: string; mod_revision: string };
  prev_kv?: unknown;
}

const FAILED_PRECONDITION = 9;

interface Answer {
  status: number;
  code?: number;
  error?: string;
  message?: string;
  header?: { revision?: string };
  result?: { header?: unknown; events?: WatchEvent[] };
  leader?: Body;
  leases?: { ID: string }[];
  keys?: string[];
  TTL?: string;
  grantedTTL?: string;
}

const parse = (text: string): Answer =>
  JSON.parse(text, (name, value: unknown) => (IGNORED.has(name) ? undefined : value)) as Answer;

/**
 * Removes what may differ between two etcd clusters too: the order of unordered lists, and the time that has passed.
 */
function normalized(path: string, answer: Answer): Answer {
  // Debian builds etcd with a newer JSON gateway, which does not repeat an error's message in `error`. Clients still
  // read that.
  if (answer.error === answer.message) delete answer.error;
  // That gateway also answers a failed precondition with 400. kvraft keeps 412, on which programs may rely.
  if (answer.code === FAILED_PRECONDITION && answer.status === 400) answer.status = 412;
  answer.keys?.sort();
  answer.leases?.sort((a, b) => a.ID.localeCompare(b.ID));
  if (path === "lease/keepalive") delete answer.result?.header;
  const elapsed = Number(answer.grantedTTL) - Number(answer.TTL);
  return elapsed >= 0 && elapsed < 300 ? { ...answer, TTL: "nearly all" } : answer;
}

/**
 * A transaction can put and delete the same key through the gaps in etcd's check for duplicates. etcd then reports both
 * changes, and kvraft only their net effect.
 */
function netEffect(events: readonly WatchEvent[]): WatchEvent[] {
  const net = new Map<string, WatchEvent>();
  for (const event of events) {
    const id = `${event.kv.mod_revision} ${event.kv.key}`;
    const prev_kv = net.get(id)?.prev_kv ?? event.prev_kv;
    net.delete(id);
    if (prev_kv !== undefined) {
      net.set(id, { ...event, prev_kv });
    } else if (event.type !== "DELETE") {
      net.set(id, event);
    }
  }
  return [...net.values()];
}

class Pair {
  readonly #agent = new Agent({ keepAlive: true });
  readonly #etcdUrl: string;
  kvraftUrl = "";

  constructor(etcdUrl: string) {
    this.#etcdUrl = etcdUrl;
    onTestFinished(() => this.#agent.destroy());
  }

  /** Sends a call to both, and returns the answer if it is the same. */
  async call([path, body]: Request, where = ""): Promise<Answer> {
    const [expected, actual] = await this.#both(async (url) => {
      const response = await this.#post(url, path, body);
      const text = Buffer.concat(await response.toArray()).toString();
      return normalized(path, { ...parse(text), status: response.statusCode ?? 0 });
    });
    deepStrictEqual(actual, expected, `${where} ${path} ${JSON.stringify(body).slice(0, 4000)}`);
    return expected;
  }

  /** Compares all events from a revision up to the put of `LAST_KEY`, and returns their number. */
  async watch(revision: number): Promise<number> {
    const create_request = { key: ZERO, range_end: ZERO, start_revision: revision, prev_kv: true };
    const [expected, actual] = await this.#both(async (url) => {
      const events = [];
      const input = await this.#post(url, "watch", { create_request });
      for await (const line of createInterface({ input })) {
        doesNotMatch(line, /"(error|canceled)"/);
        events.push(...(parse(line).result?.events ?? []));
        if (events.at(-1)?.kv.key === LAST_KEY) break;
      }
      input.on("error", () => {}).destroy();
      return events;
    });
    for (const [i, event] of netEffect(expected).entries()) deepStrictEqual(actual[i], event, `event ${i}`);
    return expected.length;
  }

  #both<T>(act: (url: string) => Promise<T>): Promise<[etcd: T, kvraft: T]> {
    return Promise.all([act(this.#etcdUrl), act(this.kvraftUrl)]);
  }

  #post(url: string, path: string, body: Body): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      const options = { method: "POST", agent: this.#agent };
      request(`${url}/v3/${path}`, options, resolve).on("error", reject).end(JSON.stringify(body));
    });
  }
}

/** Ends with a compaction, because before the first one only etcd refuses a revision below -1 in a transaction. */
async function compareEmptyStore(pair: Pair): Promise<void> {
  for (const revision of [-1, 0, 1, 2]) {
    await pair.call(["kv/txn", { success: [{ request_range: { key: ZERO, range_end: ZERO, revision } }] }]);
    await pair.call(["kv/compaction", { revision }]);
  }
  await pair.call(["kv/put", { key: btoa("a") }]);
  await pair.call(["kv/compaction", { revision: 2 }]);
}

/** A nested transaction gets what its parent leaves of 128 operations. */
async function compareLimits(pair: Pair): Promise<void> {
  const ranges = (length: number): Body[] => Array.from({ length }, () => ({ request_range: { key: LAST_KEY } }));
  for (const length of [128, 129]) {
    await pair.call(["kv/txn", { failure: ranges(length) }]);
    await pair.call(["kv/txn", { success: [...ranges(99), { request_txn: { success: ranges(length - 100) } }] }]);
  }
  await pair.call(["lease/grant", { ID: 77, TTL: -5 }]);
}

async function compareLocks(pair: Pair): Promise<void> {
  const name = btoa("\xff lock");
  const lease = "-255";
  await pair.call(["lease/grant", { ID: lease, TTL: 900 }]);
  await pair.call(["lock/lock", { name, lease }]);
  await pair.call(["lock/unlock", { key: btoa("\xff lock/-ff") }]);
  const { leader } = await pair.call(["election/campaign", { name, lease, value: btoa("first") }]);
  expect(leader).toBeDefined();
  for (const method of ["leader", "proclaim", "leader", "resign", "resign", "proclaim", "leader"]) {
    await pair.call([`election/${method}`, { name, leader, value: btoa("second") }]);
  }
  await pair.call(["election/resign", {}]);
}

describe("kvraft and a real etcd", () => {
  const rows = FIRST_SEEDS.flatMap((seed) => ENGINE_NAMES.map((engine) => [engine, seed] as const));
  testVariants(rows)("give the same answers to random calls, on %s (seed %i)", async (engine, seed) => {
    const [etcd, cluster] = await Promise.all([startEtcd(), Cluster.start({ engine })]);
    const pair = new Pair(etcd.url);
    const calls = new RandomCalls(engine === "raft" ? seed : seed + 1);
    pair.kvraftUrl = cluster.urlOf(1);
    await compareEmptyStore(pair);
    let compacted = 2;
    let refused = 0;
    for (let i = 0; i < CALLS; i++) {
      const where = `call ${i} of TEST_SEED=${seed}:`;
      if (i % CALLS_PER_NODE === 0) {
        pair.kvraftUrl = cluster.urls[(i / CALLS_PER_NODE) % cluster.urls.length] as string;
        // A linearizable read brings this node up to date for the serializable ones that follow.
        await pair.call(["kv/range", { key: ZERO, range_end: ZERO }], where);
      }
      // Compactions end early, so that the watch has many events to compare.
      calls.compacts = i < CALLS / 3;
      const [path, body] = calls.next();
      const { status, header } = await pair.call([path, body], where);
      if (status !== 200) {
        refused++;
      } else if (path === "kv/compaction") {
        compacted = Math.max(compacted, Number(body["revision"]));
      }
      calls.revision = Math.max(calls.revision, Number(header?.revision ?? 0));
    }
    await compareLimits(pair);
    await compareLocks(pair);
    await pair.call(["kv/put", { key: LAST_KEY }]);
    const events = await pair.watch(compacted + 1);
    await Promise.all([etcd.stop(), cluster.stop()]);
    if (seed !== FIXED_SEED) return;
    expect(events).toBeGreaterThan(CALLS / 10);
    // Equal answers would prove little if nearly all of them were errors, or none.
    expect(refused).toBeGreaterThan(CALLS / 10);
    expect(refused).toBeLessThan(CALLS / 2);
  });
});
