import { describe, expect, test } from "vitest";

import { forSeeds } from "../../harness/sim/seeds.js";
import { eventually } from "../../harness/waiting.js";
import { ENGINES, VirtualGroup } from "./virtual-group.js";

const names = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${prefix}${i}`);

describe.each(ENGINES)("exactly once, over $name", ({ engine }) => {
  test("across leader changes, every node applies every item once, in its client's order", () =>
    forSeeds(8, async (runtime) => {
      const group = new VirtualGroup(runtime, engine, { user: (journal) => journal, maxRaftState: 2000 });
      group.network.reliable(false);
      const clients = [0, 1, 2].map((c) => ({ prefix: `${c}:`, sender: group.sender({ bufferSize: 4 }) }));
      const load = Promise.all(
        clients.map(async ({ prefix, sender }) => {
          for (let k = 0; k < 25; k++) {
            await Promise.all(names(`${prefix}${k}/`, 4).map((item) => sender.submit(item)));
          }
        }),
      );
      for (let fault = 0; fault < 4; fault++) {
        await runtime.clock.sleep(runtime.random.int(100, 900));
        const leader = await group.leader();
        if (fault % 2 === 0) {
          group.shutdown(leader);
          await runtime.clock.sleep(400);
          group.start(leader);
        } else {
          group.isolate(leader);
          await runtime.clock.sleep(1200);
          group.heal();
        }
      }
      await load;
      await eventually(runtime, () => group.journals.every((journal) => journal.length >= 300), 20_000);
      const [first, ...others] = group.journals as [string[], ...string[][]];
      for (const other of others) expect(other).toEqual(first);
      for (const { prefix } of clients) {
        const own = first.filter((item) => item.startsWith(prefix));
        expect(own).toEqual(Array.from({ length: 25 }, (_, k) => names(`${prefix}${k}/`, 4)).flat());
      }
    }));

  test("two clients through two nodes at the same time, six rounds: all twelve values, once, on all nodes", () =>
    forSeeds(20, async (runtime) => {
      const group = new VirtualGroup(runtime, engine);
      group.network.reliable(false);
      const senders = [
        group.sender({ bufferSize: 1 }, group.clientEnds([0, 1, 2])),
        group.sender({ bufferSize: 1 }, group.clientEnds([1, 0, 2])),
      ];
      for (let round = 1; round <= 6; round++) {
        await Promise.all(senders.map((sender, i) => sender.submit(`${round}/${i}`)));
      }
      await eventually(runtime, () => group.journals.every((journal) => journal.length >= 12));
      const [first, ...others] = group.journals as [string[], string[], string[]];
      expect(new Set(first).size).toBe(12);
      expect(first.length).toBe(12);
      for (const other of others) expect(other).toEqual(first);
      expect(first.map((item) => item[0])).toEqual([1, 1, 2, 2, 3, 3, 4, 4, 5, 5, 6, 6].map(String));
    }));
});
