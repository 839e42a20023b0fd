import type * as fc from "fast-check";

import type { Engine, ReplicatedLog } from "../../consensus/index.js";
import type { Message, RequestMessage } from "../../consensus/core/index.js";
import { votesIn, WIRE as PAXOS_WIRE, type Request as PaxosRequest } from "../../paxos/core/index.js";
import { makePaxos } from "../../paxos/index.js";
import { WIRE as RAFT_WIRE, type Request as RaftRequest } from "../../raft/core/index.js";
import { makeRaft, type RaftOptions } from "../../raft/index.js";
import { SnapshotBlob, encode } from "../../runtime/index.js";
import { NO_CHANGE, Persister, type Storage, type StorageWrite, type StoredState } from "../../storage/index.js";
import * as ofPaxos from "./paxos-messages.js";
import * as ofRaft from "./raft-messages.js";

/** The engine-specific inputs of the server properties. */
export interface Subject {
  readonly name: string;
  readonly wire: Engine<RequestMessage, Message, never>["wire"];
  anyRequest(senders: readonly number[]): fc.Arbitrary<RequestMessage>;
  readonly anyReply: fc.Arbitrary<Message>;
  /** Replies whose numbers are close to the server's state. */
  readonly nearReply: fc.Arbitrary<Message>;
  make(options: Omit<RaftOptions, "observer">): ReplicatedLog;
  /** The initial content of the disk. */
  readonly first?: StorageWrite;
  /** @throws if no server of this engine may make this write, whatever messages it received. */
  check(stored: StoredState, write: StorageWrite): void;
  /** Grants every vote and takes every entry. */
  obey(request: RequestMessage): Message;
}

const RAFT: Subject = {
  name: "Raft",
  wire: RAFT_WIRE,
  ...ofRaft,
  nearReply: ofRaft.anyReply,
  make: makeRaft,
  // A snapshot up to 3, of term 2, a log of two entries beyond, and a vote in term 4.
  first: {
    ...NO_CHANGE,
    hardState: [4, 1],
    snapshot: { index: 3, metadata: [2], data: new SnapshotBlob([Uint8Array.of(9)]) },
    isInstalled: true,
    firstIndex: 4,
    entries: [2, 3].map((term) => [term, 0, encode(`of term ${term}`)]),
  },
  check(stored, write) {
    const before = (stored.hardState ?? [0, null]) as [number, number | null];
    const [term, votedFor] = (write.hardState ?? before) as typeof before;
    if (term < before[0]) throw new Error(`the term goes back from ${before[0]} to ${term}`);
    if (term === before[0] && before[1] !== null && votedFor !== before[1]) {
      throw new Error(`a second vote in term ${term}: ${before[1]}, then ${votedFor}`);
    }
  },
  obey(request) {
    const m = request as RaftRequest;
    const { seq, term } = m;
    switch (m.type) {
      case "requestVote": {
        const { preVote } = m;
        const reply = { requestTerm: term, preVote, granted: true };
        return { type: "requestVoteReply", term: preVote ? term - 1 : term, ...reply };
      }
      case "appendEntries": {
        const index = m.prevLogIndex + m.entries.length;
        const reply = { readContext: m.readContext, success: true, index, hintIndex: 0, hintTerm: 0 };
        return { type: "appendEntriesReply", term, seq, ...reply };
      }
      case "installSnapshot":
        return { type: "installSnapshotReply", term, seq, lastIncludedIndex: 0, offset: 0, done: false };
      case "timeoutNow":
        return { type: "timeoutNowReply", term };
    }
  },
};

const PAXOS: Subject = {
  name: "Paxos",
  wire: PAXOS_WIRE,
  ...ofPaxos,
  make: makePaxos,
  check(stored, write) {
    const ballot = (stored.hardState?.[0] as number | undefined) ?? 0;
    const promised = (write.hardState?.[0] as number | undefined) ?? ballot;
    if (promised < ballot) throw new Error(`the promise goes back from ${ballot} to ${promised}`);
    for (const vote of votesIn(write.firstIndex, write.entries)) {
      if (vote.ballot > promised) throw new Error(`a vote in ${vote.ballot} under the promise of ${promised}`);
    }
  },
  obey(request) {
    const m = request as PaxosRequest;
    const { seq } = m;
    switch (m.type) {
      case "prepare": {
        const { ballot, probe } = m;
        const reply = { requestBallot: ballot, probe, granted: true, commitIndex: 0, votes: [], next: 0 };
        return { type: "prepareReply", ballot: probe ? 0 : ballot, ...reply };
      }
      case "accept": {
        const { ballot, entries, first, readContext } = m;
        const reply = {
          readContext,
          first,
          count: entries.length,
          commitIndex: 0,
          wholeTo: first + entries.length - 1,
        };
        return { type: "acceptReply", ballot, seq, ...reply };
      }
      case "learn":
        return { type: "learnReply", seq, commitIndex: 0, chosen: [], snapshot: null };
      case "takeOver":
        return { type: "takeOverReply", ballot: m.ballot };
    }
  },
};

export const SUBJECTS = [RAFT, PAXOS];

/** A disk that takes only what a server of the engine may write. */
export class StrictStorage implements Storage {
  readonly persister = new Persister();
  readonly #subject: Subject;

  constructor(subject: Subject) {
    this.#subject = subject;
    if (subject.first !== undefined) this.write(subject.first, () => {});
  }

  load(): StoredState {
    return this.persister.load();
  }

  stateSize(): number {
    return this.persister.stateSize();
  }

  write(write: StorageWrite, done: (error: Error | null) => void): void {
    this.#subject.check(this.load(), write);
    // The persister refuses snapshots that go back.
    this.persister.write(write, done);
  }
}
