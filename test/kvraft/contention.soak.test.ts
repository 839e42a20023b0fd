import { describe, expect, test } from "vitest";

import { touchedByQuery, touchedByWrite } from "../../kvraft/internal.js";
import { oneServer } from "../harness/sim/distant-clerks.js";
import { forSeeds } from "../harness/sim/seeds.js";
import { contend } from "./contention.shared.js";

describe("transactions that contend for a key", () => {
  test.each([
    ["ten equal clerks", Array<number>(10).fill(2)],
    ["a near and a distant clerk", [2, 10]],
    ["two near clerks and a distant one", [2, 2, 10]],
  ])("wait their fair share among %s", (_, delays) =>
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

  test("wait their fair share if one of them needs the keys of all others", () =>
    forSeeds(1, async (runtime) => {
      const server = oneServer(runtime);
      const keySets = [["a", "b", "c"], ["a"], ["b"], ["c"]];
      const { fairWaits } = await contend(
        keySets.map((keys) => ({ clerk: server.clerk(), keys })),
        400,
      );
      expect(fairWaits).toBeLessThan(20);
    }));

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
