import { describe, expect, test } from "vitest";

import type { Transaction } from "../../kvraft/index.js";
import { touchedByQuery, touchedByWrite } from "../../kvraft/internal.js";
import { oneServer } from "../harness/sim/distant-clerks.js";
import { forSeeds } from "../harness/sim/seeds.js";
import { contend, increment } from "./contention.shared.js";

describe("transactions that contend for a key", () => {
  test("wait their fair share if many of them use one clerk", () =>
    forSeeds(1, async (runtime) => {
      const server = oneServer(runtime);
      const clerk = server.clerk();
      const shared = Array.from({ length: 60 }, () => ({ clerk }));
      const { fairWaits } = await contend(
        [...shared, ...Array.from({ length: 10 }, () => ({ clerk: server.clerk() }))],
        300,
      );
      expect(fairWaits).toBeLessThan(3);
    }));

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

  test("commit without the right to use locks", () =>
    forSeeds(1, async (runtime) => {
      let denials = 0;
      const judge = ({ read, write }: { read: readonly string[]; write: readonly string[] }): string | null =>
        [...read, ...write].some((key) => key.startsWith("locks/")) ? `denied ${++denials}` : null;
      const server = oneServer(runtime, {
        guard: {
          command: (_, op) => judge(touchedByWrite(op)),
          question: (_, query) => judge(touchedByQuery(query)),
        },
      });
      const { fairWaits } = await contend(
        Array.from({ length: 5 }, () => ({ clerk: server.clerk() })),
        200,
      );
      expect(fairWaits).toBeLessThan(20);
      expect(denials).toBeLessThanOrEqual(10);
    }));
});
