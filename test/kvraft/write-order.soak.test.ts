import { describe, expect, test } from "vitest";

import { KeyOrder } from "../../service/client/key-order.js";
import { type Sequenced, SequenceQueue } from "../../service/client/sequence-queue.js";
import type { Call, Span } from "../../service/internal.js";
import { story } from "../harness/sim/store-story.js";
import { WRITES } from "./write-order.shared.js";

describe("the order of one clerk's calls", () => {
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
  /** Returns the queue operations per call, for `count` calls that all wait behind one query. */
  function stepsPerCall(
    count: number,
    shapeOf: (i: number) => { key?: string; span?: Span; isCommand?: boolean },
  ): number {
    const order = new KeyOrder();
    const calls = Array.from({ length: count + 1 }, (_, i) => {
      return { sequence: i, isCommand: i > 0, ...(i === 0 ? { key: "k" } : shapeOf(i)) } as Call;
    });
    const { remove } = SequenceQueue.prototype as { remove: (element: Sequenced) => void };
    let steps = 0;
    SequenceQueue.prototype.remove = function (element: Sequenced): void {
      steps += element.heapIndex < 0 ? 1 : Math.log2(count);
      remove.call(this, element);
    };
    try {
      const sent = calls.filter((call) => order.enter(call));
      for (const call of sent) for (const next of order.leave(call)) sent.push(next);
      expect(sent.length === calls.length && sent.every((call, i) => call === calls[i])).toBe(true);
    } finally {
      SequenceQueue.prototype.remove = remove;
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
