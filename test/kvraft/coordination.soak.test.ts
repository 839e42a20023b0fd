import { describe, expect, test } from "vitest";

import { story } from "../harness/sim/store-story.js";

describe("transaction: the body", () => {
  test(
    "sees one revision, even if its reads overlap",
    story(async ({ runtime, clerk: make }) => {
      const writer = make();
      const reader = make();
      const over = new AbortController();
      const writing = (async () => {
        for (let i = 0; !over.signal.aborted; i++) {
          await writer.transaction((tx) => {
            tx.put("x", String(i));
            tx.put("y", String(i));
          });
        }
      })();
      for (let i = 0; i < 60; i++) {
        const [x, y] = await reader.transaction((tx) =>
          Promise.all([tx.get("x"), runtime.clock.sleep(i % 12).then(() => tx.get("y"))]),
        );
        expect(x).toBe(y);
      }
      over.abort();
      await writing;
    }),
  );
});

describe("transaction", () => {
  test(
    "an error of the body ends it, and a timeout ends the wait",
    story(async ({ clerk: make }) => {
      const clerk = make();
      const gone = clerk.transaction((tx) => {
        tx.put("x", "1");
        throw new Error("changed my mind");
      });
      await expect(gone).rejects.toThrow("changed my mind");
      expect(await clerk.get("x")).toBe("");
      const other = make();
      const hopeless = clerk.transaction(
        async (tx) => {
          await tx.get("x");
          await other.append("x", ".");
          tx.put("y", "1");
        },
        { timeoutMs: 500 },
      );
      await expect(hopeless).rejects.toMatchObject({ code: "TIMEOUT" });
    }),
  );
});

describe("lock", () => {
  test(
    "has one holder at a time and increasing tokens, across failovers",
    story(async ({ runtime, cluster, clerk: make }) => {
      const tokens: number[] = [];
      let inside = 0;
      const workers = Array.from({ length: 5 }, async (_, i) => {
        await runtime.clock.sleep(1000 * i);
        for (let round = 0; round < 3; round++) {
          const lock = await make().lock("job");
          tokens.push(lock.token);
          expect(++inside).toBe(1);
          await runtime.clock.sleep(500);
          expect(lock.signal.aborted).toBe(false);
          inside--;
          await lock.release();
        }
      });
      await runtime.clock.sleep(2000);
      cluster.isolate(await cluster.leader());
      await Promise.all(workers);
      expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
      expect(new Set(tokens).size).toBe(15);
    }),
  );
});
