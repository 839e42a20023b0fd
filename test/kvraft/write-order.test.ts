import { describe, expect, test } from "vitest";

import { SeededRandom } from "../../runtime/index.js";
import { SequenceQueue, type Sequenced } from "../../service/client/sequence-queue.js";
import { story } from "../harness/sim/store-story.js";
import { WRITES } from "./write-order.shared.js";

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
});

describe("KeyOrder", () => {
  test("has a queue that returns the lowest number after any additions and removals", () => {
    const random = new SeededRandom(1);
    const queue = new SequenceQueue<Sequenced>();
    const all: Sequenced[] = [];
    for (let step = 0; step < 3000; step++) {
      if (all.length === 0 || random.next() < 0.55) {
        all.push({ sequence: random.int(0, step), previous: undefined, next: undefined, heapIndex: -1 });
        queue.add(all.at(-1)!);
      } else queue.remove(all.splice(random.int(0, all.length - 1), 1)[0]!);
      expect(queue.first?.sequence ?? Infinity).toBe(Math.min(...all.map(({ sequence }) => sequence)));
    }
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
