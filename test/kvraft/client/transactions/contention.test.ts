import { describe, expect, test } from "vitest";

import type { Clerk, Transaction } from "../../../../kvraft/index.js";
import { touchedByQuery, touchedByWrite } from "../../../../kvraft/internal.js";
import { oneServer } from "../../../harness/sim/distant-clerks.js";
import { forSeeds } from "../../../harness/sim/seeds.js";

interface Contender {
  readonly clerk: Clerk;
  readonly keys?: readonly string[];
}

async function increment(tx: Transaction, keys: readonly string[] = ["n"]): Promise<void> {
  const values = await Promise.all(keys.map((key) => tx.get(key)));
  for (const [i, key] of keys.entries()) tx.put(key, String(Number(values[i]) + 1));
}

/** Runs transactions until `total` have committed. A fair wait is one commit of each contender. */
async function contend(
  contenders: readonly Contender[],
  total: number,
): Promise<{ fairWaits: number; attempts: number }> {
  for (const { clerk } of contenders) await clerk.put("warm", "");
  let commits = 0;
  let longest = 0;
  let attempts = 0;
  await Promise.all(
    contenders.map(async ({ clerk, keys }) => {
      while (commits < total) {
        const before = commits;
        await clerk.transaction((tx) => (attempts++, increment(tx, keys)));
        longest = Math.max(longest, ++commits - before);
      }
    }),
  );
  if (contenders[0]!.keys === undefined) expect(await contenders[0]!.clerk.get("n")).toBe(String(commits));
  return { fairWaits: longest / contenders.length, attempts: attempts / commits };
}

describe("transactions that contend for a key", () => {
  test("are not stopped by a function that hangs at the head of the queue", () =>
    forSeeds(1, async (runtime) => {
      const server = oneServer(runtime);
      const slow = server.clerk();
      const quick = server.clerk();
      let isHung = false;
      void slow.transaction(async (tx) => {
        await increment(tx);
        if ((await quick.list("locks/")).entries.length === 0) return quick.put("n", "0");
        isHung = true;
        await new Promise(() => {});
      });
      await runtime.clock.sleep(3000);
      expect(isHung).toBe(true);
      for (let i = 0; i < 10; i++) await quick.transaction(increment);
      expect([await quick.get("n"), (await quick.list("locks/")).entries]).toEqual(["10", []]);
    }));

  test("keep their position before a later deleteRange while they are queued", () =>
    forSeeds(1, async (runtime) => {
      const server = oneServer(runtime);
      const clerk = server.clerk();
      const other = server.clerk();
      let attempts = 0;
      const body = async (tx: Transaction): Promise<void> => {
        await increment(tx);
        if (++attempts < 5) await other.put("n", "0");
      };
      await Promise.all([clerk.transaction(body), clerk.deleteRange("")]);
      expect([attempts, await clerk.get("n")]).toEqual([5, ""]);
    }));

  test("take turns with another clerk's transactions that only overwrite it", () =>
    forSeeds(1, async (runtime) => {
      const server = oneServer(runtime);
      const reader = server.clerk();
      const writer = server.clerk();
      const stop = new AbortController();
      const overwrite = async (): Promise<void> => {
        while (!stop.signal.aborted) await writer.transaction((tx) => tx.put("n", "0"));
      };
      const read = async (): Promise<void> => {
        const slowIncrement = (tx: Transaction): Promise<void> => increment(tx).then(() => runtime.clock.sleep(20));
        for (let i = 0; i < 3; i++) await reader.transaction(slowIncrement, { timeoutMs: 1000 });
      };
      const [, reads] = await Promise.allSettled([overwrite(), read().finally(() => stop.abort())]);
      expect(reads).toEqual({ status: "fulfilled", value: undefined });
    }));

  test.each([
    ["ten equal clerks", Array<number>(10).fill(2)],
    ["a near and a distant clerk", [2, 10]],
    ["two near clerks and a distant one", [2, 2, 10]],
  ])("wait their fair share among %s", { tags: "slow" }, (_, delays) =>
    forSeeds(1, async (runtime) => {
      const server = oneServer(runtime);
      const { fairWaits, attempts } = await contend(
        delays.map((delayMs) => ({ clerk: server.clerk({ delayMs }) })),
        250,
      );
      expect(fairWaits).toBeLessThan(20);
      expect(attempts).toBeLessThan(3);
    }),
  );

  test("wait their fair share if one of them needs the keys of all others", { tags: "slow" }, () =>
    forSeeds(1, async (runtime) => {
      const server = oneServer(runtime);
      const keySets = [["a", "b", "c"], ["a"], ["b"], ["c"]];
      const { fairWaits } = await contend(
        keySets.map((keys) => ({ clerk: server.clerk(), keys })),
        400,
      );
      expect(fairWaits).toBeLessThan(20);
    }),
  );

  test("wait their fair share if many of them use one clerk", { tags: "slow" }, () =>
    forSeeds(1, async (runtime) => {
      const server = oneServer(runtime);
      const clerk = server.clerk();
      const shared = Array.from({ length: 60 }, () => ({ clerk }));
      const { fairWaits } = await contend(
        [...shared, ...Array.from({ length: 10 }, () => ({ clerk: server.clerk() }))],
        300,
      );
      expect(fairWaits).toBeLessThan(3);
    }),
  );

  test("commit without the right to use locks", { tags: "slow" }, () =>
    forSeeds(1, async (runtime) => {
      let denials = 0;
      const judge = ({ read, write }: { read: readonly string[]; write: readonly string[] }): string | null =>
        [...read, ...write].some((key) => key.startsWith("locks/")) ? `denied ${++denials}` : null;
      const server = oneServer(runtime, {
        guard: {
          command: (_, op) => judge(touchedByWrite(op)),
          query: (_, query) => judge(touchedByQuery(query)),
        },
      });
      const { fairWaits } = await contend(
        Array.from({ length: 5 }, () => ({ clerk: server.clerk() })),
        200,
      );
      expect(fairWaits).toBeLessThan(20);
      // A clerk remembers a denial, so at most its check of the queue and its first wait are denied.
      expect(denials).toBeGreaterThan(0);
      expect(denials).toBeLessThanOrEqual(10);
    }),
  );
});
