// The lab tester's subject for the labs 2A to 2D: a consensus engine that ships, without any store.

import type { LogOptions, ReplicatedLog } from "../../../consensus/index.js";
import { makeRaft } from "../../../raft/internal.js";
import type { LogSubject, Sizes } from "../subject.js";

/**
 * The engines that ship write an entry of one random integer in 14 bytes. In the tests of 2D, a log may hold up to nine
 * entries that no snapshot covers yet, a batch of fourteen, and one or two that the test waits for: 25 x 14 = 350
 * bytes. In half of the tests of 3B a log that is never trimmed would stay below the labs' limit (5,000 to 7,000 bytes
 * where 8,000 are allowed). A server that trims keeps to maxRaftState, except for entries that it cannot commit while
 * it is cut off, so the limit is twice that.
 */
const TIGHT_SIZES: Sizes = { logBytes: 500, logMargin: 2 };

/** A consensus engine that ships. */
export interface ShippedLog extends LogSubject {
  readonly name: "Raft" | "Paxos";
  make(this: void, options: LogOptions): ReplicatedLog;
}

export function shippedLog(name: ShippedLog["name"], make: ShippedLog["make"]): ShippedLog {
  const isRaft = name === "Raft";
  return { name, isRaft, fillsHoles: !isRaft, sizes: TIGHT_SIZES, make };
}

/** Raft with its default settings, on which every store runs. */
export const DEFAULT_RAFT = shippedLog("Raft", makeRaft);
