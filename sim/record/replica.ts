// Connects a simulated Raft or Paxos server to a `RunRecorder`, so that the run's HTML page shows its role and log.

import { OBSERVER_SOURCE, type ObserverSource, type ReplicaObserver } from "../../consensus/index.js";
import type { Entry, Message, ReplicaState, RequestMessage } from "../../consensus/index.js";
import { HOLE, logChanges } from "./logs.js";
import type { LogChange, RunRecorder, ServerFigures } from "./recorder.js";

/** What the page shows of the state of a Raft or Paxos server. */
interface ShownState extends Omit<ServerFigures, "votes"> {
  readonly votes: ReadonlyMap<number, boolean>;
  readonly snapshot: LogChange["snapshot"];
  readonly log: { readonly lastIndex: number; entryAt(index: number): Entry; voteAt?(index: number): unknown };
}

/**
 * Returns the part of a runtime that records the role and log of a Raft or Paxos server, while `isAlive` is true. The
 * page has one lane for a machine, so only the first server that starts on the runtime is recorded.
 */
export function replicaRecording(recorder: RunRecorder, server: number, isAlive: () => boolean): ObserverSource {
  const observer: ReplicaObserver<RequestMessage, Message, ReplicaState> = {
    begins: (begun) => {
      const state = begun as unknown as ShownState;
      const firstIndex = begun.snapshotIndex + 1;
      const length = state.log.lastIndex - begun.snapshotIndex;
      const entries = Array.from({ length }, (_, i) => entryAt(state, firstIndex + i));
      const recovered = { snapshot: state.snapshot, discardLog: true, firstIndex, entries };
      if (isAlive()) recorder.step(server, figuresOf(state), state.log.lastIndex > 0 ? [recovered] : []);
    },
    stepped: (input, effects, stepped) => {
      const state = stepped as unknown as ShownState;
      const changes = logChanges(effects, state.log.lastIndex, (index) => entryAt(state, index));
      if (isAlive()) recorder.step(server, figuresOf(state), changes, input.type);
    },
    released: () => {},
  };
  const unused = [observer];
  return { [OBSERVER_SOURCE]: () => unused.pop() };
}

/** A Paxos log may have instances without a vote. */
function entryAt({ log }: ShownState, index: number): Entry {
  return log.voteAt !== undefined && log.voteAt(index) === undefined ? HOLE : log.entryAt(index);
}

function figuresOf(state: ShownState): ServerFigures {
  const { role, term, votedFor, leader, commitIndex, durableIndex } = state;
  const votes = [...state.votes].filter(([, granted]) => granted).map(([id]) => id);
  return { role, term, votedFor, leader, commitIndex, durableIndex, votes };
}
