import { describe, expect, test } from "vitest";

import { simulate } from "../../sim/index.js";
import { busySimulation } from "./sim.shared.js";

describe("sim: the same seed is the same run", () => {
  /** Changes when the simulation or the network behaves differently, and for no other reason: not by pool, nor by machine. */
  const HASH_OF_SEED_7 = "727b5e2c53e0c7f4";

  test("20 times, one after the other", async () => {
    for (let i = 0; i < 20; i++) expect(await simulate({ seed: 7 }, busySimulation)).toBe(HASH_OF_SEED_7);
  });

  test("another seed gives another run, and a note changes the hash", async () => {
    const hashes = await Promise.all(Array.from({ length: 30 }, (_, seed) => simulate({ seed }, busySimulation)));
    expect(new Set(hashes).size).toBe(30);
    const noted = [1, 1, 2].map((note) =>
      simulate({ seed: 1 }, async (runtime) => {
        runtime.note(note);
        return runtime.trace.hash();
      }),
    );
    const [first, second, third] = await Promise.all(noted);
    expect(second).toBe(first);
    expect(third).not.toBe(first);
  });
});
