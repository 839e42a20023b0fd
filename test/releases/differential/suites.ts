// The programs that the differential test runs: which generator, on which host, and how many.

import { byDepth } from "../../harness/runner/depth.js";
import { bursts } from "./generators/bursts.js";
import { busyKeys } from "./generators/busy-keys.js";
import { edges } from "./generators/edges.js";
import { popularKeys } from "./generators/popular-keys.js";
import { tour } from "./generators/tour.js";
import type { Program } from "./program.js";

export interface Suite {
  readonly name: string;
  readonly generator: string;
  readonly count: number;
  readonly programOf: (seed: number) => Program;
}

function suite(generate: typeof tour, host: Program["host"], count: number): Suite {
  return {
    name: `${generate.name} on ${host}`,
    generator: generate.name,
    count,
    programOf: (seed) => generate(seed, host),
  };
}

export const TOURS = suite(tour, "makeClerk", byDepth(20, 125));
export const BURSTS = suite(bursts, "makeClerk", byDepth(200, 500));
export const POPULAR_KEYS = suite(popularKeys, "makeClerk", byDepth(20, 100));
export const BUSY_KEYS = suite(busyKeys, "makeClerk", byDepth(4, 20));
export const REAL_TOURS = suite(tour, "openStore", byDepth(6, 50));
export const IMPATIENT_TOURS = suite(tour, "simulated openStore", byDepth(4, 20));

const edgesOn = (host: Program["host"]): Suite => suite(edges, host, byDepth(2, 10));

export const EDGES = edgesOn("connect");

export const SUITES: readonly Suite[] = [
  TOURS,
  BURSTS,
  POPULAR_KEYS,
  BUSY_KEYS,
  REAL_TOURS,
  IMPATIENT_TOURS,
  EDGES,
  edgesOn("startNode"),
  edgesOn("simulated openStore"),
  suite(tour, "connect", byDepth(3, 20)),
  suite(tour, "startNode", byDepth(3, 20)),
  suite(bursts, "openStore", byDepth(30, 150)),
  suite(popularKeys, "openStore", byDepth(5, 25)),
  suite(tour, "simulateStore", byDepth(6, 30)),
  suite(bursts, "simulateStore", byDepth(20, 100)),
  suite(popularKeys, "simulateStore", byDepth(3, 15)),
];
