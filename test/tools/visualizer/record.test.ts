import { crc32 } from "node:zlib";

import { describe, expect, test } from "vitest";

import { OpKind, type WriteOp } from "../../../kvraft/internal.js";
import type { StoredState } from "../../../raft/index.js";
import { SeededRandom } from "../../../runtime/index.js";
import { EntryKind } from "../../../service/internal.js";
import * as guard from "../../../sim/guard.js";
import { checkRecord, findIllegal, type HistoryEvent, RecordError, type RunRecord } from "../../../sim/internal.js";
import type { KvEntry } from "../../../sim/record/describe.js";
import { Interner } from "../../../sim/record/interner.js";
import { StoreReplica } from "../../../sim/record/store-replica.js";
import * as disk from "../../../storage/node-disk.js";
import { inspectorHtml, InspectorMissingError, recordPlan } from "../../../tools/visualizer/index.js";
import { chainOf } from "../../../tools/visualizer/page/causal.js";
import { eventText } from "../../../tools/visualizer/page/event-text.js";
import { outcomeOf } from "../../../tools/visualizer/page/message-text.js";
import { Run } from "../../../tools/visualizer/page/run.js";
import { Buffer as PageBuffer } from "../../../tools/visualizer/page/shims/buffer.js";
import * as pageGuard from "../../../tools/visualizer/page/shims/guard.js";
import * as pageDisk from "../../../tools/visualizer/page/shims/node-disk.js";
import { crc32 as pageCrc32 } from "../../../tools/visualizer/page/shims/zlib.js";
import { States } from "../../../tools/visualizer/page/state.js";
import { type ClusterObserver, ENGINE_NAMES, generatePlan, runPlan } from "../../../tools/sweep/index.js";
import { SEED, seedsOf, storedSeed } from "../../harness/runner/depth.js";
import { longRecord, smallRecord } from "./records.js";

describe("a record", () => {
  test("holds equal stores for servers that have applied the same entries", { tags: "slow" }, async () => {
    const { record, outcome } = await recordPlan(generatePlan(3));
    expect(outcome.ok).toBe(true);
    const run = new Run(record);
    const states = new States(run).at(run.length - 1);
    const core = generatePlan(3).core.servers.map((server) => states[server]!);
    expect(core[0]!.store.size).toBeGreaterThan(0);
    for (const state of core) expect([...state.store].sort()).toEqual([...core[0]!.store].sort());
  });

  test("of another format, version or length is rejected with advice", () => {
    const good = smallRecord();
    expect(() => checkRecord(good)).not.toThrow();
    const bad: [unknown, RegExp][] = [
      [null, /not a recorded run/],
      [{ format: "other" }, /not a recorded run/],
      [{ ...good, version: 2 }, /version 2 .* record it again/],
      [{ ...good, events: { ...good.events, time: [1] } }, /damaged: column "time"/],
      [{ ...good, events: { ...good.events, data: undefined } }, /damaged: column "data"/],
    ];
    for (const [record, words] of bad) {
      expect(() => checkRecord(record)).toThrow(RecordError);
      expect(() => checkRecord(record)).toThrow(words);
    }
  });

  test("an empty run can be read", () => {
    const nothing = { kind: [], time: [], seq: [], a: [], b: [], data: [] };
    const run = new Run({ ...smallRecord(), events: nothing } satisfies RunRecord);
    expect(run.endMs).toBe(0);
    expect(new States(run).at(0)).toHaveLength(3);
  });

  test("takes at most 60 bytes per event", { tags: "slow" }, () => {
    const record = longRecord(20_000);
    expect(JSON.stringify(record).length / record.events.kind.length).toBeLessThan(60);
  });

  test.each(seedsOf(4))(
    "of seed %i shows every server as it was, at any moment, after a trip through JSON",
    { tags: "slow" },
    async (seed) => {
      const plan = generatePlan(seed);
      const truths: Expected[] = [];
      const plain = await runPlan(plan, { observers: [watchExpected(truths)] });
      const { record, outcome } = await recordPlan(plan);
      expect(outcome).toEqual(plain);
      expect(record.hash).toBe(plain.hash);
      const run = new Run(JSON.parse(JSON.stringify(record)));
      const states = new States(run);
      expect(truths.length).toBeGreaterThan(20);
      const random = new SeededRandom(seed);
      for (let i = 0; i < 200; i++) {
        const expected = truths[random.int(0, truths.length - 1)]!;
        expect(shownAt(run, states, expected.seq, expected.server), `seq ${expected.seq}`).toEqual(expected.figures);
      }
      expect(run.operations).toHaveLength(outcome.operations);
      for (let event = 0; event < run.length; event++) expect(eventText(run, event)).not.toBe("");
    },
  );
});

describe("of a recorded run", () => {
  test("messages have their outcome, and an operation has its causal chain", () => {
    const run = new Run(smallRecord());
    expect(run.messages.map((message) => outcomeOf(run, message))).toEqual([
      "delivered at 0.020 s, after 10.0 ms",
      "delivered at 0.040 s, after 20.0 ms",
      "lost at 0.040 s: loss",
      "delivered at 0.060 s, after 20.0 ms",
      "delivered at 0.090 s, after 30.0 ms",
    ]);
    const chain = chainOf(run, run.operations[0]!);
    expect(chain.links.map(({ stage, text }) => `${stage}: ${text}`)).toEqual([
      "call: c0 calls",
      "call: request to S0",
      "call: S0 has the request",
      "append: S0 appends it as entry 1·t1",
      "replicate: S0 sends it to S1",
      "replicate: S0 sends it to S2",
      "replicate: the message of S0 to S2 is lost",
      "replicate: S1 stores it as entry 1·t1",
      "commit: S0 commits it",
      "apply: S0 applies it",
      "reply: S0 answers",
      "reply: c0 has its answer",
    ]);
    expect(chain.messages.size).toBe(5);
  });

  describe("an operation's entry", () => {
    const own = [OpKind.put, "x", "hello"];
    const other = [OpKind.put, "y", "a; b"];
    const batch = (session: number, firstSeq: number, ...slots: unknown[]) =>
      [EntryKind.batch, session, "token", firstSeq, slots] as KvEntry;
    const bundle = (...batches: KvEntry[]) => [EntryKind.bundle, batches] as KvEntry;

    test.each([
      ["is found if the session's next request shares it", batch(1, 1, own, other), true],
      ["is found if the session's previous request shares it", batch(1, 0, other, own), true],
      ["is found among the batches of other sessions", bundle(batch(2, 1, other), batch(1, 1, own, other)), true],
      ["is not another session's with the same write", bundle(batch(11, 1, own), batch(1, 1, other)), false],
      ["is not a later one with the same write", batch(1, 2, own), false],
    ])("%s", (_, entry, isFound) => {
      const run = new Run(smallRecord("hello", entry));
      expect(chainOf(run, run.operations[0]!).links.some(({ stage }) => stage === "append")).toBe(isFound);
    });
  });

  test("the non-linearizable operation is found, with the operations that contradict it", () => {
    const event = (process: number, type: "invoke" | "ok", f: "put" | "get", time: number, value?: string | null) =>
      ({ process, type, f, key: "x", time, value }) as HistoryEvent;
    const history = [
      event(0, "invoke", "put", 1, "a"),
      event(0, "ok", "put", 2),
      event(1, "invoke", "get", 3),
      event(1, "ok", "get", 4, null),
    ];
    expect(findIllegal(history, [70, 80])).toMatchObject({ operation: 80, others: [70] });
    expect(findIllegal(history.slice(0, 3), [70, 80])).toBeNull();
  });

  test.each(ENGINE_NAMES)(
    "every acknowledged write has a causal chain from its call to its result (%s)",
    { tags: "slow" },
    async (engine) => {
      let count = 0;
      for (const seed of seedsOf(6)) {
        const run = new Run((await recordPlan(generatePlan(seed, engine))).record);
        for (const write of run.operations) {
          if (write.outcome !== "ok" || !["put", "append"].includes(write.name)) continue;
          count++;
          const stages = new Set(chainOf(run, write).links.map(({ stage }) => stage));
          expect([...stages], `seed ${seed}: ${write.name} ${write.key} ${write.argument}`).toEqual(
            expect.arrayContaining(["call", "append", "replicate", "commit", "apply", "reply"]),
          );
        }
      }
      expect(count).toBeGreaterThan(10);
    },
  );

  test("a write that is logged twice is traced to the apply of its first copy", { tags: "slow" }, async () => {
    const run = new Run((await recordPlan(generatePlan(storedSeed(481_312_383_246), "paxos"))).record);
    const write = run.operations.find(({ name, argument }) => name === "put" && argument.includes("2.14;"))!;
    const { links } = chainOf(run, write);
    const stages = links.filter(({ text }) => /^S1 (appends|commits|applies)/.test(text)).map(({ stage }) => stage);
    expect(stages).toEqual(["append", "append", "commit", "apply", "apply"]);
  });
});

describe("the page's polyfills for Node APIs", () => {
  test("crc32 and Buffer behave as in Node", () => {
    const random = new SeededRandom(SEED);
    for (let round = 0; round < 50; round++) {
      const bytes = Uint8Array.from({ length: random.int(8, 200) }, () => random.int(0, 255));
      expect(pageCrc32(bytes)).toBe(crc32(bytes));
      expect(pageCrc32(bytes.subarray(4), pageCrc32(bytes.subarray(0, 4)))).toBe(crc32(bytes));
      const page = PageBuffer.from(bytes);
      const node = Buffer.from(bytes);
      expect(page.readUInt32LE(2)).toBe(node.readUInt32LE(2));
      expect(page.readUIntLE(1, 6)).toBe(node.readUIntLE(1, 6));
      page.writeUInt32LE(0xfedcba98, 3);
      node.writeUInt32LE(0xfedcba98, 3);
      page.writeUIntLE(2 ** 47 + round, 0, 6);
      node.writeUIntLE(2 ** 47 + round, 0, 6);
      expect([...PageBuffer.concat([page, page.subarray(2)])]).toEqual([...Buffer.concat([node, node.subarray(2)])]);
      expect(page.equals(node)).toBe(true);
      expect((page.subarray(1) as PageBuffer).equals(node)).toBe(false);
    }
    expect([...PageBuffer.from("kvräft")]).toEqual([...Buffer.from("kvräft")]);
    const whole = new ArrayBuffer(8);
    PageBuffer.from(whole, 2, 4)[0] = 7;
    expect(new Uint8Array(whole)[2]).toBe(7);
  });

  test("tasks run in their order, each after all promises have settled", async () => {
    const { setImmediate: pageImmediate } = await import("../../../tools/visualizer/page/shims/globals.js");
    const order: string[] = [];
    await new Promise<void>((resolve) => {
      pageImmediate(() => {
        order.push("first task");
        let hops = Promise.resolve();
        for (let i = 0; i < 100; i++) hops = hops.then(() => {});
        void hops.then(() => order.push("its promises"));
        pageImmediate(() => order.push("third task"));
        pageImmediate(resolve);
      });
      pageImmediate(() => order.push("second task"));
      order.push("the present");
    });
    expect(order).toEqual(["the present", "first task", "its promises", "second task", "third task"]);
  });

  test("modules that are unavailable in a browser are stubbed export by export", () => {
    expect(Object.keys(pageGuard).toSorted()).toEqual(Object.keys(guard).toSorted());
    expect(Object.keys(pageDisk)).toEqual(Object.keys(disk));
    expect(() => pageDisk.nodeDisk()).toThrow("a page has no disk");
    const before = Date.now;
    pageGuard.installGuard();
    expect(Date.now).toBe(before);
    pageGuard.uninstallGuard();
  });
});

describe("the page", () => {
  const template = '<a><script type="application/json" id="record"></script></a>';

  test("holds its record as JSON whose strings cannot close the enclosing element", () => {
    const record = smallRecord("</script><!--<script>\u2028");
    const html = inspectorHtml(record, template);
    const inner = html.slice(html.indexOf('id="record">') + 12, html.lastIndexOf("</script>"));
    expect(inner).not.toContain("<");
    expect(JSON.parse(inner)).toEqual(record);
  });

  test("a template without a placeholder for the record is rejected", () => {
    expect(() => inspectorHtml(smallRecord(), "<html>")).toThrow(InspectorMissingError);
  });
});

describe("the store of a record", () => {
  test("follows writes that do not name their keys: ranges, transactions, and leases that end", () => {
    const interner = new Interner(String);
    const replica = new StoreReplica(interner);
    let index = 0;
    const apply = (entry: KvEntry): string[] =>
      replica.apply(entry, ++index, 1).map(([kind, key, value, version]) => {
        const text = interner.texts[value] as string;
        return `${interner.texts[key]} ${kind === 2 ? "gone" : `${text} ${version}`}`;
      });
    const write = (...ops: WriteOp[]): string[] => apply([EntryKind.batch, 2, null, index, ops]);
    apply([EntryKind.rules, 1]);
    apply([EntryKind.open, "token", 10]);
    expect(write([OpKind.put, "a/1", "x"], [OpKind.put, "b", "y"])).toEqual(["a/1 x 1", "b y 1"]);
    index += 1;
    expect(write([OpKind.put, "a/2", "z"], [OpKind.deleteRange, "a/", "", ""], [OpKind.put, "a/3", "w"])).toEqual([
      "a/1 gone",
      "a/3 w 2",
    ]);
    index += 2;
    expect(write([OpKind.putFor, "t", "soon", 77, 1000])).toEqual(["t soon 2"]);
    const range = [OpKind.deleteRange, "a/", "", ""] as const;
    expect(write([OpKind.transaction, [], [range, [OpKind.put, "b", "v"]], []])).toEqual(["a/3 gone", "b v 2"]);
    expect(apply([EntryKind.plain, [OpKind.revoke, 77]])).toEqual(["t gone"]);
  });
});

/** What a server of a run held, as a person would check it. */
interface Expected {
  readonly seq: number;
  readonly server: number;
  readonly figures: unknown;
}

/** Looks at the servers themselves now and then, past all recording. */
function watchExpected(truths: Expected[]): ClusterObserver {
  const stored = new Map<number, StoredState>();
  return {
    started: ({ server, stored: found }) => void stored.set(server, found),
    stepped: ({ seq, server, state }) => {
      if (seq % 7 !== 0) return;
      // Entries that are kept behind a snapshot, for others that need them, are not shown.
      const { log, role, term, commitIndex, durableIndex, votedFor, snapshotIndex: first } = state;
      const terms = Array.from({ length: log.lastIndex - first }, (_, i) => log.termAt(first + 1 + i));
      const figures = { role, term, commitIndex, durableIndex, votedFor, first, terms };
      truths.push({ seq, server, figures });
    },
  };
}

function shownAt(run: Run, states: States, seq: number, server: number): unknown {
  // The state after all that has this number, or the last one before.
  let event = run.eventOfSeq(seq + 1);
  if ((run.seq[event] as number) > seq) event--;
  const state = states.at(event)[server]!;
  return {
    role: ["follower", "precandidate", "candidate", "leader"][state.role],
    term: state.term,
    commitIndex: state.commit,
    durableIndex: state.durable,
    votedFor: state.votedFor < 0 ? null : state.votedFor,
    first: state.snapshotIndex,
    terms: state.log.map((entry) => run.entryTerm(entry)),
  };
}
