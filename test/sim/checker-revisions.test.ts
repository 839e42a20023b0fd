import { describe, expect, test } from "vitest";

import { type KVServer, makeClerk, startKVServer } from "../../kvraft/index.js";
import { SeededRandom } from "../../runtime/index.js";
import {
  checkLinearizable,
  type HistoryEvent,
  type HistoryFunction,
  HistoryRecorder,
  type HistoryValue,
  parseHistory,
  type Reason,
  toJsonLines,
} from "../../sim/index.js";
import { ServiceCluster } from "../../tools/labs/clusters/service-cluster.js";
import { byDepth, FIRST_SEEDS, FIXED_SEED, seedsOf } from "../harness/runner/depth.js";
import { forSeeds } from "../harness/sim/seeds.js";
import { explainsRevisions, revisedHistory, spoilRevisions } from "./revision-data.js";

/** An operation: what it asks, what it heard, and when. Without a revision it never had an answer. */
interface Told {
  readonly f: HistoryFunction;
  readonly key?: string;
  readonly in?: HistoryValue;
  readonly out?: HistoryValue;
  readonly revision?: number;
  readonly type?: "ok" | "fail" | "info";
}

/** One after the other, each by a process of its own; `at` gives some other times. */
function tell(
  told: readonly Told[],
  at: Readonly<Record<number, readonly [from: number, to: number]>> = {},
): HistoryEvent[] {
  const events = told.flatMap(({ f, key = "x", in: input, out, revision, type }, process) => {
    const [from, to] = at[process] ?? [10 * process, 10 * process + 5];
    const invoke: HistoryEvent = { process, type: "invoke", f, key, value: input, time: from };
    if (revision === undefined && type === undefined) return [invoke];
    const end = { process, type: type ?? "ok", f, key, value: out, time: to } as const;
    return [invoke, revision === undefined ? end : { ...end, revision }];
  });
  return events.toSorted((a, b) => a.time - b.time);
}

const put = (value: string, revision?: number, key = "x"): Told => ({
  f: "put",
  key,
  in: value,
  ...(revision && { revision }),
});
const get = (out: string | null, revision: number, key = "x"): Told => ({ f: "get", key, out, revision });
const txn = (revision: number, ...out: (readonly ["r" | "w", string, string | null])[]): Told => ({
  f: "txn",
  key: "",
  out,
  revision,
});
const list = (revision: number, ...entries: (readonly [string, string, number])[]): Told => ({
  f: "list",
  key: "",
  out: { entries, more: false },
  revision,
});
const putFor = (value: string, revision: number, key = "x"): Told => ({
  f: "putfor",
  key,
  in: { value, ttlMs: 9 },
  revision,
});
const putIf = (value: string, version: number, after: number, revision: number): Told => ({
  f: "putif",
  in: { value, version },
  out: { ok: true, version: after },
  revision,
});
const remove = (out: boolean, revision: number, key = "x"): Told => ({ f: "delete", key, out, revision });

const GOOD: Record<string, HistoryEvent[]> = {
  "a transaction of two keys is seen whole": tell([
    put("1", 1),
    txn(2, ["r", "x", "1"], ["w", "x", null], ["w", "y", "1"]),
    list(2, ["y", "1", 2]),
  ]),
  "an unanswered transaction may have made a revision": tell([
    {
      f: "txn",
      key: "",
      type: "info",
      out: [
        ["w", "x", "1"],
        ["w", "y", "2"],
      ],
    },
    put("3", 2, "z"),
    get("1", 2),
    get("2", 2, "y"),
  ]),
  "an unanswered transaction may never have happened": tell([
    { f: "txn", key: "", type: "info", out: [["w", "x", "1"]] },
    put("3", 1, "z"),
    get(null, 1),
  ]),
  "a key expires without a client's operation": tell([putFor("1", 1), get("1", 1), put("2", 3, "y"), get(null, 3)]),
  "a later result reveals which of two unanswered writes happened": tell([
    put("a"),
    put("b"),
    put("1", 2, "y"),
    get("b", 2),
    put("2", 4, "y"),
    get("a", 4),
  ]),
  "a delete that does not report whether the key existed": tell([
    put("1", 1),
    { f: "delete", out: null, revision: 2 },
    get(null, 2),
  ]),
  "an old revision may be listed at any time": tell([
    put("1", 1),
    put("2", 2),
    { ...list(1, ["x", "1", 1]), in: { at: 1 } },
    get("2", 2),
  ]),
  "an unrecorded client writes other keys": tell([
    { f: "others", key: "locks/" } as const,
    put("1", 5),
    list(7, ["locks/a", "?", 9], ["x", "1", 1]),
  ]),
  "a failed list over an unrecorded client's keys": tell([
    { f: "others", key: "locks/" } as const,
    put("1", 5),
    { f: "list", key: "", in: { before: "" }, out: { before: "" }, type: "fail" },
  ]),
  "the versions that an unrecorded client deleted are unknown": tell([
    { f: "others", key: "locks/" } as const,
    put("1", 5),
    putIf("2", 7, 8, 6),
    remove(true, 7),
    put("3", 9),
    list(9, ["x", "3", 12]),
    putIf("4", 12, 13, 10),
  ]),
  "a new key begins above all deleted versions": tell([
    put("1", 1, "y"),
    put("2", 2, "y"),
    remove(true, 3, "y"),
    put("1", 4),
    list(4, ["x", "1", 3]),
  ]),
};

const BAD: Record<string, readonly [reason: Reason, history: HistoryEvent[], words: string]> = {
  "a read from a server that is behind": [
    "stale answer",
    tell([put("1", 1), put("2", 2), get("1", 1)]),
    "revision 2 was known before it was called",
  ],
  "a write with a revision below that of a completed one": [
    "write into the past",
    tell([put("1", 2), put("2", 1)]),
    "says that it made revision 1",
  ],
  "two writes of one revision": [
    "revision made twice",
    tell([put("1", 1), put("2", 1)], { 1: [0, 9] }),
    "Both say that they made revision 1",
  ],
  "a revision without a cause": ["revision made by nobody", tell([put("1", 1), put("2", 3)]), "Revision 2"],
  "a lost write": ["wrong answer", tell([put("1", 1), put("2", 2), get("1", 2)]), `key "x" is "2" version 2`],
  "a transaction that read what had changed": [
    "wrong answer",
    tell([put("1", 1), put("2", 2), txn(3, ["r", "x", "1"], ["w", "y", "1"])], { 2: [0, 99] }),
    `key "x" is "2"`,
  ],
  "half a transaction": [
    "wrong answer",
    tell([txn(1, ["w", "x", "1"], ["w", "y", "1"]), get("1", 1), get(null, 1, "y")]),
    `key "y" is "1"`,
  ],
  "half an unanswered transaction": [
    "wrong answer",
    tell([
      {
        f: "txn",
        key: "",
        type: "info",
        out: [
          ["w", "x", "1"],
          ["w", "y", "1"],
        ],
      },
      get("1", 1),
      get(null, 1, "y"),
    ]),
    "One revision was made without an answer before",
  ],
  "a list that misses a key": [
    "wrong answer",
    tell([put("1", 1), put("2", 2, "y"), list(2, ["x", "1", 1])]),
    `key "y" is "2"`,
  ],
  "a list that mixes two revisions": [
    "wrong answer",
    tell([put("1", 1), put("1", 2, "y"), put("2", 3), put("2", 4, "y"), list(4, ["x", "1", 1], ["y", "2", 2])]),
    `key "x" is "2"`,
  ],
  "a key without a TTL that expired": [
    "revision made by nobody",
    tell([putFor("1", 1), put("2", 2), put("3", 4, "y"), get(null, 4)]),
    "no unanswered operation or expired key",
  ],
  "a deleted key that came back": ["wrong answer", tell([put("1", 1), remove(true, 2), get("1", 2)]), "is absent"],
  "a range deletion that missed one key": [
    "wrong answer",
    tell([put("1", 1), put("2", 2, "y"), { f: "deleterange", key: "", out: 1, revision: 3 }]),
    "the right answer is 2 keys",
  ],
  "a version that came back": [
    "wrong answer",
    tell([
      put("1", 1),
      remove(true, 2),
      { f: "putif", in: { value: "2", version: 0 }, out: { ok: true, version: 1 }, revision: 3 },
    ]),
    "is absent",
  ],
  "a reused version, regardless of an unrecorded client's deletes": [
    "wrong answer",
    tell([
      { f: "others", key: "locks/" },
      put("1", 1),
      putIf("2", 7, 8, 2),
      remove(true, 3),
      put("3", 4),
      list(4, ["x", "3", 8]),
    ]),
    'is "3" version 9',
  ],
  "a version that changed without a write": [
    "wrong answer",
    tell([{ f: "others", key: "locks/" }, put("1", 1), list(1, ["x", "1", 4]), list(1, ["x", "1", 5])]),
    'is "1" version 4',
  ],
  "an unanswered write that happened twice": [
    "revision made by nobody",
    tell([put("1"), put("2", 2), get("2", 2), put("3", 4, "y")]),
    "Revision 3",
  ],
};

describe("checker: histories with revisions", () => {
  test.each(Object.entries(GOOD))("right: %s", (_, history) => {
    expect(checkLinearizable(history)).toMatchObject({ verdict: "linearizable" });
    expect(checkLinearizable(parseHistory(toJsonLines(history)))).toMatchObject({ verdict: "linearizable" });
  });

  test.each(Object.entries(BAD))("wrong: %s", (_, [reason, history, words]) => {
    const result = checkLinearizable(history);
    expect(result).toMatchObject({ verdict: "not-linearizable", reason });
    expect(result.explanation).toContain(words);
  });

  test("a contradiction is reported in readable form", () => {
    const { explanation } = checkLinearizable(tell([put("1", 1), put("2", 2), get("1", 2)]));
    expect(explanation).toBe(
      [
        `Key "x": wrong answer. At revision 2 key "x" is "2" version 2 since revision 2.`,
        "",
        `  process 1  put "2"     |--|         <- revision 2`,
        `  process 2  get -> "1"        |--|   <- revision 2: wrong answer`,
      ].join("\n"),
    );
  });

  test("either all results carry revisions or none do; some operations require them", () => {
    const some = tell([put("1", 1), { f: "get", out: "1", type: "ok" }]);
    expect(() => checkLinearizable(some)).toThrow("the get of process 1 called at 0.000 ms has no revision");
    const none = tell([{ f: "list", key: "", out: { entries: [], more: false }, type: "ok" }]);
    expect(() => checkLinearizable(none)).toThrow("can be checked only if the results include revisions");
    expect(() => checkLinearizable(tell([{ f: "txn", key: "" }, put("1", 1)]))).toThrow(
      "does not say what it may have done",
    );
    const near = tell([{ f: "others", key: "locks/" }, get("1", 1, "locks/a")]);
    expect(() => checkLinearizable(near)).toThrow("about keys that others write");
  });

  test("agrees with the real store on small histories, of which some are wrong", { tags: "slow" }, () => {
    const histories = byDepth(300, 1500);
    const count = { good: 0, bad: 0 };
    for (const seed of FIRST_SEEDS.flatMap((first) => seedsOf(histories, first))) {
      const random = new SeededRandom(seed);
      const size = { operations: random.int(3, 7), clients: random.int(1, 4), keys: 2 };
      const shape = { ...size, unknown: seed % 2 === 0 ? 0.3 : 0, expiry: 0.1, values: ["a", "b"] };
      const real = revisedHistory(random, shape);
      const history = seed % 3 === 0 ? real : spoilRevisions(random, real);
      const result = checkLinearizable(history);
      const details = `seed ${seed}\n${toJsonLines(history)}\n${result.explanation}`;
      const isGood = explainsRevisions(history);
      expect(result.verdict, details).toBe(isGood ? "linearizable" : "not-linearizable");
      if (seed < FIXED_SEED + histories) count[isGood ? "good" : "bad"]++;
    }
    expect(count.good).toBeGreaterThan(histories / 3);
    expect(count.bad).toBeGreaterThan(histories / 3);
  });
});

test("a cluster's store reports the revision of every result", { tags: "slow" }, () =>
  forSeeds(5, async (runtime) => {
    const cluster = new ServiceCluster<KVServer>(runtime, 3, (context) =>
      startKVServer({ ...context, maxRaftState: 1000, runtime }),
    );
    const history = new HistoryRecorder(runtime.clock);
    const client = async (process: number): Promise<void> => {
      const clerk = makeClerk(cluster.clientEnds(), { runtime });
      for (let i = 0; i < 12; i++) {
        const key = `k${runtime.random.int(1, 3)}`;
        let revision = -1;
        const onRevision = (told: number): void => void (revision = told);
        const value = `${process}.${i};`;
        const run = async (f: HistoryFunction, act: () => Promise<HistoryValue | void>, input?: HistoryValue) => {
          const token = history.invoke(
            process,
            f,
            f === "txn" ? "" : f === "list" || f === "deleterange" ? "k" : key,
            input,
          );
          const answer = await act();
          history.ok(token, answer as HistoryValue | undefined, revision);
        };
        const options = { onRevision };
        const acts: (() => Promise<void>)[] = [
          () => run("put", () => clerk.put(key, value, options), value),
          () => run("append", () => clerk.append(key, value, options), value),
          () => run("get", async () => (await clerk.get(key, options)) || null),
          () => run("read", () => clerk.read(key, options)),
          () => run("delete", () => clerk.delete(key, options)),
          () => run("putif", () => clerk.putIf(key, value, i, options), { value, version: i }),
          () => run("putfor", () => clerk.put(key, value, { ...options, ttlMs: 50 }), { value, ttlMs: 50 }),
          () => run("deleterange", () => clerk.deleteRange("k", options)),
          () =>
            run("list", async () => {
              const { entries, more, revision: at } = await clerk.list("k");
              revision = at;
              return { entries: entries.map((one) => [one.key, one.value as string, one.version] as const), more };
            }),
          () =>
            run("txn", () =>
              clerk.transaction(async (tx) => {
                const seen = await tx.get("k1");
                tx.put("k2", value);
                return [
                  ["r", "k1", seen || null],
                  ["w", "k2", value],
                ] as const;
              }, options),
            ),
        ];
        await (acts[runtime.random.int(0, acts.length - 1)] as () => Promise<void>)();
        await runtime.clock.sleep(runtime.random.int(0, 60));
      }
    };
    await Promise.all([0, 1, 2, 3].map(client));
    const result = checkLinearizable(history.events);
    expect(result, result.explanation).toMatchObject({ verdict: "linearizable", operations: 48 });
    expect(history.events.some(({ revision }) => (revision ?? 0) > 10)).toBe(true);
  }),
);

test("a search that is stuck among unanswered writes starts over with the unrecorded clients", { tags: "slow" }, () => {
  const unanswered = Array.from({ length: 14 }, (_, i) => put("1", undefined, `k${i}`));
  // Only the count at the end shows that none of them has happened.
  const history = tell([
    { f: "others", key: "locks/" },
    ...unanswered,
    { f: "deleterange", key: "k", out: 0, revision: unanswered.length },
  ]);
  expect(checkLinearizable(history, { maxNodes: 25_000 }).verdict).toBe("linearizable");
});

describe("the first guess of whether and when x has expired is right", () => {
  const withTtl: Told = { f: "putfor", in: { value: "old", ttlMs: 1 }, revision: 1 };
  const append = (text: string, revision: number): Told => ({ f: "append", in: text, revision });
  const deleteRange = (key: string, out: number, revision: number): Told => ({ f: "deleterange", key, out, revision });
  // Each of these keys may expire at any later revision, so a search that goes back over them takes very long.
  const bystanders = Array.from({ length: 12 }, (_, i) => ({ ...withTtl, key: `k${i}`, revision: 2 + i }));
  const bystandersGone = bystanders.map(({ key }) => get(null, 40, key));
  const refused: Told = { f: "putif", in: { value: "c", version: 0 }, out: { ok: false, version: 2 }, revision: 20 };

  // Each history goes on from revision 13.
  test.each<[string, Told[]]>([
    ["appends recreate x", [append("a", 15), append("b", 40), get("ab", 40)]],
    ["x expires between two appends", [append("a", 16), append("b", 18), append("c", 40), get("bc", 40)]],
    ["a result in between only finds x present", [append("a", 15), refused, get("a", 40)]],
    ["x must expire before the other keys", [append("a", 15), ...bystandersGone, get("a", 40)]],
    ["another key must expire before x", [put("1", 15, "y"), get(null, 15, "k0"), append("a", 17), get("a", 40)]],
    ["an append extends the old value", [append("o", 39), get("oldo", 40)]],
    ["an unanswered put replaces the value", [append("a", 15), put("b"), get("b", 16), get(null, 16, "k0")]],
    ["an unanswered put is no removal", [put("b"), append("a", 15), get("a", 15)]],
    ["a delete removes x before the append", [remove(true, 39), append("a", 40), get("a", 40)]],
    ["a range delete removes x before the append", [deleteRange("x", 1, 39), append("a", 40), get("a", 40)]],
    ["a range delete removes x before a get", [deleteRange("x", 1, 26), get(null, 26), ...bystandersGone]],
    ["a range delete finds x expired", [deleteRange("x", 0, 14), append("a", 15), get("a", 40)]],
    ["a range delete removes another key", [deleteRange("k9", 1, 15), append("a", 16), get("a", 40)]],
    ["a range delete comes later", [append("a", 15), get("a", 40), deleteRange("x", 1, 41)]],
    [
      "a range delete came earlier",
      [deleteRange("x", 1, 14), { ...withTtl, revision: 15 }, append("a", 17), get("a", 40)],
    ],
  ])("%s", (_, end) => {
    const history = tell([{ f: "others", key: "locks/" }, withTtl, ...bystanders, ...end]);
    const revisions = Math.max(...end.map(({ revision = 0 }) => revision));
    expect(checkLinearizable(history, { maxNodes: 1 })).toMatchObject({ verdict: "linearizable", nodes: revisions });
  });
});
