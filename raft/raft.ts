import {
  makeReplicatedLog,
  type Engine,
  type ReplicatedLog,
  type ReplicaInput,
  type ReplicaObserver,
  type ReplicaOptions,
} from "../consensus/index.js";
import { replicaArguments, withArguments } from "../runtime/index.js";
import { RaftCore, WIRE, type RaftState, type Reply, type Request } from "./core/index.js";

/** The options of `makeRaft`: the server's peers, storage and settings. */
export type RaftOptions = ReplicaOptions<Request, Reply, RaftState>;
/** An input to a Raft server's core, as an observer sees it: an event, or a call from the service. */
export type RaftInput = ReplicaInput<Request, Reply>;
/** Observes the inputs and effects of a Raft server's core, for tests and tools. */
export type RaftObserver = ReplicaObserver<Request, Reply, RaftState>;

const RAFT: Engine<Request, Reply, RaftState> = {
  name: "Raft",
  wire: WIRE,
  makeCore: (options) => new RaftCore(options),
  senderOf: (message) => (message.type === "requestVote" ? message.candidate : message.leader),
  filled: (message, data) => ({ ...message, data }),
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
export function makeRaft(options: RaftOptions): ReplicatedLog {
  const usage = "makeRaft({ peers, me, persister, runtime })";
  return withArguments(usage, replicaArguments(options, "peers"), () => makeReplicatedLog(RAFT, options));
}
