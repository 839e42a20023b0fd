// The subject of the labs 2A to 2D: kvraft's Raft, set up as Figure 2 has it.
//
// Pre-vote, check-quorum and leader stickiness keep rival candidates away. They thus hide a wrong vote rule from MIT's
// tests, which would pass even without the election restriction. test/mutants/course-checks.ts lists what must fail.

import type { LogOptions, ReplicatedLog } from "../../../consensus/index.js";
import { makeService, type Service } from "../../../labrpc/internal.js";
import { makeRaft, WIRE, type Request } from "../../../raft/internal.js";
import { forkRandom, type Random } from "../../../runtime/index.js";
import { shippedLog } from "./log.js";

/** The number of different election timeouts. etcd has ten by default. */
const TICKS = 10;

export const PAPER_RAFT = shippedLog("Raft", makePaperRaft);

function makePaperRaft(options: LogOptions): ReplicatedLog {
  const runtime = { ...options.runtime, random: inTicks(options.runtime.random) };
  const raft = makeRaft({ ...options, runtime, config: { preVote: false, checkQuorum: false } });
  return Object.assign(raft, { service: withoutStickiness(raft.service) });
}

/** Leader stickiness has no setting, so this flags each vote request as part of a transfer, which is exempt from it. */
function withoutStickiness({ name, handlers }: Service): Service {
  const requestVote = handlers.get("RequestVote")!;
  const RequestVote = (args: unknown): unknown =>
    requestVote(WIRE.encode({ ...WIRE.decodeRequest("requestVote", args), transfer: true } as Request));
  return makeService(name, { ...Object.fromEntries(handlers), RequestVote });
}

/**
 * Rounds random fractions down to whole ticks. A message on the reliable network takes no time, so two candidates only
 * compete if their timeouts are equal.
 */
function inTicks(random: Random): Random {
  return {
    next: () => Math.floor(random.next() * TICKS) / TICKS,
    int: (lo, hi) => random.int(lo, hi),
    fork: (name) => inTicks(forkRandom(random, name)),
  };
}
