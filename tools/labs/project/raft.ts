import {
  Channel,
  makeService,
  type ApplyMsg,
  type ClientEnd,
  type Persister,
  type Raft,
  type RaftOptions,
  type Runtime,
  type Service,
} from "../index.js";

// Keep the Raft paper beside you (https://raft.github.io/raft.pdf): Figure 2 is the specification of everything here.
// Parts: 2A elections, 2B the log, 2C persistence, 2D snapshots. Run `npx kvraft lab 2A` after each change.
//
// Keep the paper's names of the RPCs and their fields, because the rule tests send and read these messages themselves.
// You may add fields and RPCs. If you do rename something, export your names, or the rule tests are skipped:
//   export const paperNames = { RequestVote: "Vote", voteGranted: "yes", "LogEntry.term": "createdIn" };

/** One entry of the log. */
interface LogEntry {
  term: number;
  command: unknown;
}

// The messages, as in Figures 2 and 13. They travel as copies: plain values only, no classes and no undefined.
// In 2A the log is empty, so send 0 for its indexes and terms, and no entries.

interface RequestVoteArgs {
  term: number;
  candidateId: number;
  lastLogIndex: number;
  lastLogTerm: number;
}

interface RequestVoteReply {
  term: number;
  voteGranted: boolean;
}

interface AppendEntriesArgs {
  term: number;
  leaderId: number;
  prevLogIndex: number;
  prevLogTerm: number;
  entries: LogEntry[];
  leaderCommit: number;
}

interface AppendEntriesReply {
  term: number;
  success: boolean;
  // TODO 2C: where the logs differ, so that the leader need not go back entry by entry (end of §5.3)
}

/** The snapshot travels whole, so Figure 13's `offset` and `done` are not needed. */
interface InstallSnapshotArgs {
  term: number;
  leaderId: number;
  lastIncludedIndex: number;
  lastIncludedTerm: number;
  data: Uint8Array;
}

interface InstallSnapshotReply {
  term: number;
}

class RaftServer implements Raft {
  readonly peers: readonly ClientEnd[];
  readonly me: number;
  readonly persister: Persister;
  /** `clock.now()`, `clock.sleep(ms)` and `random.int(lo, hi)`: the tests run in simulated time. */
  readonly runtime: Runtime;
  readonly applyCh = new Channel<ApplyMsg>();
  readonly service: Service;
  isKilled = false;

  // Persistent state (Figure 2)
  currentTerm = 0;
  votedFor: number | null = null;
  log: LogEntry[] = [];

  // TODO 2A: the role (follower, candidate or leader), and when this server last heard from a leader
  // TODO 2B: commitIndex, lastApplied; on leaders nextIndex and matchIndex

  constructor({ peers, me, persister, runtime }: RaftOptions) {
    this.peers = peers;
    this.me = me;
    this.persister = persister;
    this.runtime = runtime;
    this.service = makeService("Raft", {
      RequestVote: (args: RequestVoteArgs) => this.requestVote(args),
      AppendEntries: (args: AppendEntriesArgs) => this.appendEntries(args),
      InstallSnapshot: (args: InstallSnapshotArgs) => this.installSnapshot(args),
    });
    // TODO 2C: go on with what `persister.readState()` returns; null on the first start
    void this.ticker();
  }

  getState(): { term: number; isLeader: boolean } {
    // TODO 2A
    return { term: this.currentTerm, isLeader: false };
  }

  /** Elects a new leader when there is none. Runs as long as the server does. */
  async ticker(): Promise<void> {
    const { clock, random } = this.runtime;
    while (!this.isKilled) {
      // TODO 2A: no word from a leader for an election timeout? Then start an election (§5.2). Ask all peers at once:
      //   const reply = await this.peers[i].call<RequestVoteReply>("Raft.RequestVote", args);
      // `reply` is null if none arrived. The term may change during any `await`, so check it before you go on.
      await clock.sleep(random.int(50, 350));
    }
  }

  /** "RequestVote RPC, receiver implementation" in Figure 2. */
  requestVote(_args: RequestVoteArgs): RequestVoteReply {
    // TODO 2A, and the log's part in 2B (§5.4.1)
    return { term: this.currentTerm, voteGranted: false };
  }

  /** "AppendEntries RPC, receiver implementation" in Figure 2. Without entries it is a heartbeat. */
  appendEntries(_args: AppendEntriesArgs): AppendEntriesReply {
    // TODO 2A: heartbeats. The tests allow about 20 messages a second for each follower.
    // TODO 2B: entries
    return { term: this.currentTerm, success: false };
  }

  start(_command: unknown): { index: number; term: number; isLeader: boolean } {
    // TODO 2B: a leader appends the command to its log and returns its index; the first is 1. Do not wait here.
    // Once it is committed, every server sends it on:
    //   this.applyCh.send({ type: "command", index, term, command });
    return { index: -1, term: this.currentTerm, isLeader: false };
  }

  /** Call it whenever the persistent state has changed, before you answer. */
  persist(): void {
    // TODO 2C: this.persister.save({ ... });
  }

  snapshot(_index: number, _snapshot: Uint8Array): void {
    // TODO 2D: drop the log up to `index`, and save the snapshot with the state: persister.save(state, snapshot)
    // The leader sends the snapshot to a follower that needs dropped entries (§7).
  }

  /** "InstallSnapshot RPC, receiver implementation" in Figure 13. */
  installSnapshot(_args: InstallSnapshotArgs): InstallSnapshotReply {
    // TODO 2D: save the snapshot, and hand it to the service:
    //   this.applyCh.send({ type: "snapshot", index, term, snapshot });
    return { term: this.currentTerm };
  }

  kill(): void {
    this.isKilled = true;
    this.applyCh.close();
  }
}

export function makeRaft(options: RaftOptions): Raft {
  return new RaftServer(options);
}
