// Generates a program that makes each call of the kind "edge" in a random order, and awaits it. Programs take turns in
// leaving the store's limits at their defaults.

import { SeededRandom } from "../../../../runtime/index.js";
import { namesOf } from "../methods/index.js";
import type { Program } from "../program.js";
import { pick, shuffled } from "./pick.js";
import { ODD_KEYS, VALUES } from "./tour.js";

export function edges(seed: number, host: Program["host"]): Program {
  const random = new SeededRandom(seed);
  const keys = ["a", pick(random, ODD_KEYS)];
  const calls = shuffled(random, namesOf("edge")).flatMap((method) => {
    const key = pick(random, keys);
    return ["clerk.put", method].map((each) => ({ method: each, key, value: pick(random, VALUES) }));
  });
  const limits = seed % 2 === 0 ? {} : { maxValueBytes: random.int(1000, 100_000), maxKeys: random.int(30, 50) };
  const closing = { closeBefore: calls.length, closeBy: "clerk.close" };
  return { seed, host, servers: 1, limits, wrapper: "none", outage: "none", isTraced: false, calls, ...closing };
}
