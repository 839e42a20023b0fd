import { describe, expect, test } from "vitest";

import type { Transaction } from "../../kvraft/index.js";
import { oneServer } from "../harness/sim/distant-clerks.js";
import { forSeeds } from "../harness/sim/seeds.js";
import { increment } from "./contention.shared.js";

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
});
