// @module-tag slow

import { expect, test } from "vitest";

import { shardStory } from "../harness/sim/shard-story.js";

const ROUNDS = 3;

test(
  "counters, contended transactions, semaphores, elections and jobs work while their shard keeps moving",
  shardStory(
    async (scene) => {
      const { clock } = scene.runtime;
      const clerks = [scene.clerk(), scene.clerk(), scene.clerk()];
      const [first] = clerks;
      // The value is larger than one part of a move.
      const bytes = Uint8Array.from({ length: 5000 }, (_, i) => i * 7);
      await first.put("acme/é😀", bytes);
      const runs = [];
      const leaders = [];
      const elected = [];
      for (const clerk of clerks) clerk.every("acme/job", 500, ({ dueMs }) => void runs.push(dueMs));
      const observing = (async () => {
        for await (const holder of first.observe("acme/leader")) if (holder !== null) leaders.push(holder.value);
      })();
      let holders = 0;
      let mostHolders = 0;
      let isWorking = true;
      const work = async (clerk, n) => {
        for (let round = 0; round < ROUNDS; round++) {
          await clerk.increment("acme/count");
          await clerk.transaction(async (tx) =>
            tx.put(`acme/rows/${(await tx.list("acme/rows/")).entries.length}`, ""),
          );
          const permit = await clerk.semaphore("acme/pool", 2);
          mostHolders = Math.max(mostHolders, ++holders);
          await clock.sleep(200);
          holders--;
          await permit.release();
          const leadership = await clerk.elect("acme/leader", `${n}.${round}`);
          elected.push(`${n}.${round}`);
          expect(await clerk.tryLock("acme/leader")).toBeNull();
          await clock.sleep(100);
          await leadership.release();
        }
      };
      const move = async () => {
        for (let i = 0; await clock.sleep(250).then(() => isWorking); i++) await scene.move("acme", "bca"[i % 3]);
      };
      await Promise.all([move(), Promise.all(clerks.map(work)).finally(() => (isWorking = false))]);

      const total = clerks.length * ROUNDS;
      expect((await scene.controller().query()).number).toBeGreaterThan(3);
      expect(await first.get("acme/count")).toBe(String(total));
      expect((await first.list("acme/rows/")).entries).toHaveLength(total);
      expect([mostHolders, leaders]).toEqual([2, elected]);
      expect(runs.length).toBeGreaterThan(1);
      expect(runs).toEqual(runs.map((_, i) => runs[0] + 500 * i));
      expect(new Uint8Array((await first.entry("acme/é😀")).value as Uint8Array)).toEqual(bytes);
      await Promise.all([observing, ...clerks.map((clerk) => clerk.close())]);
    },
    () => ({ config: { maxEntryBytes: 8000 } }),
    1,
  ),
);
