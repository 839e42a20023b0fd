// @module-tag slow

import { describe, expect, test } from "vitest";

import type { Clerk } from "../../../kvraft/index.js";
import { SeededRandom } from "../../../runtime/index.js";
import { KeyOrder } from "../../../service/client/order/key-order.js";
import { type Positioned, PositionQueue } from "../../../service/client/order/position-queue.js";
import type { Call, Span } from "../../../service/internal.js";
import { story } from "../../harness/sim/store-story.js";
import { SEED } from "../../harness/runner/depth.js";

type Write = (clerk: Clerk, key: string, value: string) => Promise<unknown>;

/** Each write, and whether it leaves its value behind. */
const WRITES: readonly (readonly [name: string, write: Write, isPut: boolean])[] = [
  ["put", (clerk, key, value) => clerk.put(key, value), true],
  [
    "compare",
    (clerk, key, value) =>
      clerk.compare(
        [],
        [
          ["put", "other", ""],
          ["put", key, value],
        ],
      ),
    true,
  ],
  ["otherwise", (clerk, key, value) => clerk.compare([["no", "version", ">", 0]], [], [["put", key, value]]), true],
  ["blind transaction", (clerk, key, value) => clerk.transaction((tx) => tx.put(key, value)), true],
  [
    "transaction",
    (clerk, key, value) => clerk.transaction(async (tx) => (await tx.get(key), tx.put(key, value))),
    true,
  ],
  ["deleteRange", (clerk, key) => clerk.deleteRange(key.slice(0, -1)), false],
  ["range step", (clerk, key) => clerk.compare([], [["deleteRange", key.slice(0, -1)]]), false],
];

describe("the order of one clerk's calls", () => {
  test(
    "lets a read see the write before it",
    story(async ({ clerk: make }) => {
      const clerk = make();
      for (const [name, write, isPut] of WRITES.filter(([each]) => each !== "transaction")) {
        const key = `${name}/k`;
        const [, , value] = await Promise.all([clerk.put(key, "0"), write(clerk, key, "1"), clerk.get(key)]);
        expect([name, value]).toEqual([name, isPut ? "1" : ""]);
      }
    }),
  );

  test(
    "has no deadlock when transactions use keys in opposite orders",
    story(async ({ clerk: make }) => {
      const clerk = make();
      const both = (one: string, other: string): Promise<void> =>
        clerk.transaction(async (tx) => {
          for (const key of [one, other]) tx.put(key, (await tx.get(key)) + one);
        });
      await Promise.all([both("a", "b"), both("b", "a"), clerk.append("a", "!"), clerk.append("b", "!")]);
      expect([await clerk.get("a"), await clerk.get("b")]).toEqual(["ab!", "ab!"]);
    }),
  );

  test(
    "lets a transaction's function await a write of its own clerk",
    story(async ({ clerk: make }) => {
      const clerk = make();
      await clerk.transaction(async (tx) => {
        tx.put("k", "outer");
        await clerk.put("k", "inner");
        await clerk.deleteRange("k");
      });
      expect(await clerk.get("k")).toBe("outer");
    }),
  );

  test(
    "does not hold back a read for a transaction's function",
    story(async ({ clerk: make, runtime: { clock } }) => {
      const clerk = make();
      await clerk.put("k", "old");
      await clerk.transaction(async (tx) => {
        tx.put("k", "new");
        const beganAt = clock.now();
        expect(await clerk.get("k")).toBe("old");
        expect(clock.now() - beganAt).toBeLessThan(50);
      });
    }),
  );

  test(
    "runs each of many transactions on one key at most twice",
    story(async ({ clerk: make }) => {
      const clerk = make();
      const letters = "abcdefghijklmnopqrst";
      let attempts = 0;
      const append = (letter: string): Promise<void> =>
        clerk.transaction(async (tx) => (attempts++, tx.put("k", (await tx.get("k")) + letter)));
      await Promise.all(letters.split("").map(append));
      expect(await clerk.get("k")).toBe(letters);
      expect(attempts).toBeLessThan(2 * letters.length);
    }),
  );

  test(
    "goes on behind a write that was cancelled while it waited",
    story(async ({ clerk: make }) => {
      const clerk = make();
      const cancel = new AbortController();
      const calls = [clerk.get("k"), clerk.deleteRange("", { signal: cancel.signal }), clerk.put("k", "1")];
      cancel.abort();
      const outcomes = await Promise.allSettled(calls);
      expect(outcomes.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "fulfilled"]);
      expect(await clerk.get("k")).toBe("1");
    }),
  );

  test(
    "holds for every pair of writes, with or without a read in flight",
    story(async ({ clerk: make }) => {
      const clerk = make();
      const wrong: string[] = [];
      for (const [firstName, first] of WRITES) {
        for (const [secondName, second, isPut] of WRITES) {
          for (const reads of [0, 1]) {
            const key = `${firstName}, ${secondName}, ${reads}/k`;
            const before = reads === 0 ? "" : clerk.get(key);
            const [early] = await Promise.all([before, first(clerk, key, "1"), second(clerk, key, "2")]);
            if (early !== "" || (await clerk.get(key)) !== (isPut ? "2" : "")) wrong.push(key);
          }
        }
      }
      expect(wrong).toEqual([]);
    }),
  );

  test.each([1, 7, 30])("keeps a later write behind a transaction for eight of its %i losses at most", (losses) =>
    story(async ({ clerk: make }) => {
      const clerk = make();
      const rival = make();
      let attempts = 0;
      const losing = clerk.transaction(async (tx) => {
        await tx.get("k");
        if (++attempts <= losses) await rival.put("k", "rival");
        tx.put("k", "transaction");
      });
      const later = [clerk.deleteRange("tmp/"), clerk.put("tmp/x", "1"), clerk.get("tmp/y"), clerk.put("k", "later")];
      await Promise.all(later);
      expect(attempts).toBeLessThanOrEqual(10);
      await losing;
      expect(await clerk.get("k")).toBe(losses < 8 ? "later" : "transaction");
    })(),
  );
});

describe("KeyOrder", () => {
  test("has a queue that returns the lowest number after any additions and removals", () => {
    const random = new SeededRandom(SEED);
    const queue = new PositionQueue<Positioned>();
    const all: Positioned[] = [];
    for (let step = 0; step < 3000; step++) {
      if (all.length === 0 || random.next() < 0.55) {
        all.push({ position: random.int(0, step), previous: undefined, next: undefined, heapIndex: -1 });
        queue.add(all.at(-1)!);
      } else {
        queue.remove(all.splice(random.int(0, all.length - 1), 1)[0]!);
      }
      expect(queue.first?.position ?? Infinity).toBe(Math.min(...all.map(({ position }) => position)));
    }
  });

  /** Returns the queue operations per call, for `count` calls that all wait behind one query. */
  function stepsPerCall(
    count: number,
    shapeOf: (i: number) => { key?: string; span?: Span; isCommand?: boolean },
  ): number {
    const order = new KeyOrder();
    const calls = Array.from({ length: count + 1 }, (_, i) => {
      return { position: i, isCommand: i > 0, ...(i === 0 ? { key: "k" } : shapeOf(i)) } as Call;
    });
    const { remove } = PositionQueue.prototype as { remove: (element: Positioned) => void };
    let steps = 0;
    PositionQueue.prototype.remove = function (element: Positioned): void {
      steps += element.heapIndex < 0 ? 1 : Math.log2(count);
      remove.call(this, element);
    };
    try {
      const sent = calls.filter((call) => order.enter(call));
      for (const call of sent) for (const next of order.leave(call)) sent.push(next);
      expect(sent.length === calls.length && sent.every((call, i) => call === calls[i])).toBe(true);
    } finally {
      PositionQueue.prototype.remove = remove;
    }
    return steps / count;
  }

  test.each([
    ["puts", 100_000, () => ({ key: "k" })],
    ["puts and gets", 20_000, (i: number) => ({ key: "k", isCommand: i % 2 === 1 })],
    ["puts and ranges", 20_000, (i: number) => (i % 2 ? { key: "k" } : { span: { keys: [], prefixes: ["k"] } })],
    [
      "ranges over the keys of many reads",
      100_000,
      (i: number) => (i % 2 ? { span: { keys: [], prefixes: ["k"] } } : { key: `k${i}`, isCommand: false }),
    ],
  ])("takes a fixed number of steps for each of many queued %s", (_, count, shapeOf) => {
    expect(stepsPerCall(count, shapeOf)).toBeLessThan(1.1 * stepsPerCall(100, shapeOf));
  });
});

test(
  "tx.list sees its clerk's earlier writes and transactions under the prefix, and none of the later ones",
  story(async ({ clerk: make }) => {
    const clerk = make();
    // The read holds the first write back, so that a list that did not wait would overtake it.
    const earlier = [clerk.get("a/1"), clerk.put("a/1", "1"), clerk.transaction((tx) => tx.put("a/2", "2"))];
    let attempts = 0;
    const listed = clerk.transaction(async (tx) => {
      attempts++;
      const keys = (await tx.list("a/")).entries.map(({ key }) => key);
      await tx.get("b");
      tx.put("seen", keys.join());
    });
    await Promise.all([...earlier, listed, clerk.put("a/3", "3"), clerk.deleteRange("a/1"), clerk.deleteRange("a")]);
    expect([await clerk.get("seen"), attempts]).toEqual(["a/1,a/2", 1]);
  }),
);
