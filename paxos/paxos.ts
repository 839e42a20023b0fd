// `makePaxos`, the Multi-Paxos counterpart of `makeRaft`. It runs the pure core (core/) on the driver that both engines
// share, which performs the core's disk writes, messages and timers.

import {
  makeReplicatedLog,
  type Engine,
  type LogOptions,
  type ReplicatedLog,
  type ReplicaInput,
} from "../consensus/index.js";
import { PaxosCore, WIRE, type PaxosState, type Reply, type Request } from "./core/index.js";

/** An input to a Multi-Paxos server's core, as an observer sees it: an event, or a call from the service. */
export type PaxosInput = ReplicaInput<Request, Reply>;

const PAXOS: Engine<Request, Reply, PaxosState> = {
  name: "Paxos",
  wire: WIRE,
  makeCore: (options) => new PaxosCore(options),
  senderOf: (message) => message.sender,
  filled: (message, data) => {
    if (message.type !== "learnReply" || message.snapshot === null) return message;
    return { ...message, snapshot: { ...message.snapshot, data } };
  },
  entriesIn: (message) => {
    if (message.type === "accept" && message.entries.length > 0) {
      return { firstIndex: message.first, entries: message.entries };
    }
    if (message.type !== "learnReply" || message.chosen[0] === undefined) return null;
    return { firstIndex: message.chosen[0].instance, entries: message.chosen.map(({ entry }) => entry) };
  },
  withEntries: (message, entries) =>
    message.type === "learnReply"
      ? { ...message, chosen: message.chosen.map((vote, i) => ({ ...vote, entry: entries[i] })) }
      : { ...message, entries },
};

/**
 * Starts a Multi-Paxos server from the state in its storage. It runs until kill(). The interface and guarantees are
 * those of `makeRaft`, with the ballot, one number for (n, proposerId), as the term. The two engines cannot share
 * storage or messages.
 * @throws InvalidArgumentError for invalid settings; InvariantError if the stored state is not an acceptor's.
 */
export function makePaxos(options: LogOptions): ReplicatedLog {
  return makeReplicatedLog(PAXOS, options);
}
