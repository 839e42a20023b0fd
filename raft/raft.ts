// Raft's entry point, Make() in lab 2. It joins two halves:
//
//     raft/core/    decides: the rules of Figure 2, with no clock, disk or network
//     consensus/    acts: timers, RPCs, writes and applyCh, which Multi-Paxos shares
//
// The core never awaits, so no state changes in the middle of a rule, and a test can feed it one message at a time.
// Together they promise that all servers apply the same commands in the same order, and that a committed command
// survives the failure of any minority. `start` promises nothing yet: its entry may be lost if the leader is deposed
// before it is committed.
//
// For the rules, read core/election.ts, core/leader.ts and core/follower.ts. To follow a command, read `start` in
// consensus/driver.ts.

import {
  makeReplicatedLog,
  type Engine,
  type LogOptions,
  type ReplicatedLog,
  type ReplicaInput,
} from "../consensus/index.js";
import { replicaArguments, withArguments } from "../runtime/index.js";
import { RaftCore, WIRE, type RaftState, type Reply, type Request } from "./core/index.js";

/** An input to a Raft server's core, as an observer sees it: an event, or a call from the service. */
export type RaftInput = ReplicaInput<Request, Reply>;

const RAFT: Engine<Request, Reply, RaftState> = {
  name: "Raft",
  wire: WIRE,
  makeCore: (options) => new RaftCore(options),
  senderOf: (message) => (message.type === "requestVote" ? message.candidate : message.leader),

  // The core may ask to send a message whose payload is still on disk. The driver then reads the payload, and completes
  // the message. This function puts a snapshot chunk's bytes into an InstallSnapshot.
  filled: (message, data) => ({ ...message, data }),
  // These two take the entries out of an AppendEntries, and put them back with their data.
  entriesIn: (message) =>
    message.type === "appendEntries" && message.entries.length > 0
      ? { firstIndex: message.prevLogIndex + 1, entries: message.entries }
      : null,
  withEntries: (message, entries) => ({ ...message, entries }),
};

/**
 * Starts a Raft server from its stored state. It runs until kill().
 * @throws InvalidArgumentError if a setting is invalid; InvariantError if the stored state is inconsistent.
 */
export function makeRaft(options: LogOptions): ReplicatedLog {
  const usage = "makeRaft({ peers, me, persister, runtime })";
  // `args` describes the required options, with the endpoints under "peers". `withArguments` reports a wrong one.
  const args = replicaArguments(options, "peers");
  return withArguments(usage, args, () => makeReplicatedLog(RAFT, options));
}
