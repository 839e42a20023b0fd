import { describe, expect, test } from "vitest";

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
});
