// Raft as the paper has it, in Figures 2 and 13: labs 2A to 2D. Read it beside the paper, and then read kv.ts.
// It needs no locks, because code runs alone between two awaits. So after each await, it checks that its term and role
// still hold.
import { Channel, makeService } from "kvraft/labs";
import type { ApplyMsg, ClientEnd, Persister, Raft, RaftOptions, Runtime, Service } from "kvraft/labs";

const HEARTBEAT_MS = 100;

interface LogEntry {
  term: number;
  command: unknown;
}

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
  /** After a rejection, the index from which the leader should send. */
  conflictIndex: number;
}

interface InstallSnapshotArgs {
  term: number;
  lastIncludedIndex: number;
  lastIncludedTerm: number;
  data: Uint8Array;
}

interface Saved {
  currentTerm: number;
  votedFor: number | null;
  log: LogEntry[];
  base: number;
}

class RaftServer implements Raft {
  readonly peers: readonly ClientEnd[];
  readonly me: number;
  readonly others: number[];
  readonly persister: Persister;
  readonly runtime: Runtime;
  readonly applyCh = new Channel<ApplyMsg>();
  readonly service: Service;
  isKilled = false;

  // Persistent state: `persist` saves it before any message depends on it.
  currentTerm = 0;
  votedFor: number | null = null;
  /** `log[0]` stands for the snapshot's last entry, whose index is `base`. */
  log: LogEntry[] = [{ term: 0, command: null }];
  base = 0;

  // Volatile state. Only a leader uses nextIndex and matchIndex.
  role: "follower" | "candidate" | "leader" = "follower";
  electionAt = 0;
  heartbeatAt = 0;
  commitIndex = 0;
  lastApplied = 0;
  nextIndex: number[] = [];
  matchIndex: number[] = [];
  isSendQueued = false;

  constructor({ peers, me, persister, runtime }: RaftOptions) {
    this.peers = peers;
    this.me = me;
    this.others = [...peers.keys()].filter((peer) => peer !== me);
    this.persister = persister;
    this.runtime = runtime;
    this.service = makeService("Raft", {
      RequestVote: (args: RequestVoteArgs) => this.requestVote(args),
      AppendEntries: (args: AppendEntriesArgs) => this.appendEntries(args),
      InstallSnapshot: (args: InstallSnapshotArgs) => this.installSnapshot(args),
    });
    const saved = persister.readState() as Saved | null;
    if (saved !== null) {
      this.currentTerm = saved.currentTerm;
      this.votedFor = saved.votedFor;
      this.log = saved.log;
      this.base = saved.base;
      this.commitIndex = this.lastApplied = saved.base;
    }
    this.resetTimer();
    void this.ticker();
  }

  getState(): { term: number; isLeader: boolean } {
    return { term: this.currentTerm, isLeader: this.role === "leader" };
  }

  kill(): void {
    this.isKilled = true;
    this.applyCh.close();
  }

  lastIndex(): number {
    return this.base + this.log.length - 1;
  }

  termAt(index: number): number {
    return this.log[index - this.base]?.term ?? -1;
  }

  isMajority(count: number): boolean {
    return count > this.peers.length / 2;
  }

  /** The timeout is random, so that split votes are rare (§5.2). */
  resetTimer(): void {
    this.electionAt = this.runtime.clock.now() + this.runtime.random.int(300, 600);
  }

  /** The rule for all servers: a higher term in any request or reply makes this one a follower (§5.1). */
  observeTerm(term: number): void {
    if (term <= this.currentTerm) return;
    this.currentTerm = term;
    this.role = "follower";
    this.votedFor = null;
    this.persist();
  }

  // ---- Leader election (§5.2, lab 2A) ----

  async ticker(): Promise<void> {
    const { clock } = this.runtime;
    while (!this.isKilled) {
      if (this.role === "leader") {
        if (clock.now() >= this.heartbeatAt) this.broadcast();
      } else if (clock.now() >= this.electionAt) {
        this.startElection();
      }
      await clock.sleep(20);
    }
  }

  startElection(): void {
    this.role = "candidate";
    this.currentTerm++;
    this.votedFor = this.me;
    this.persist();
    this.resetTimer();
    const args = this.voteRequest();
    let votes = 1;
    // A lone server is its own majority.
    if (this.others.length === 0) this.becomeLeader();
    const ask = async (peer: number): Promise<void> => {
      const reply = await this.peers[peer]!.call<RequestVoteReply>("Raft.RequestVote", args);
      if (reply === null || this.isKilled) return;
      this.observeTerm(reply.term);
      if (this.role !== "candidate" || this.currentTerm !== args.term) return;
      if (reply.voteGranted && this.isMajority(++votes)) this.becomeLeader();
    };
    for (const peer of this.others) void ask(peer);
  }

  voteRequest(): RequestVoteArgs {
    const lastLogIndex = this.lastIndex();
    return { term: this.currentTerm, candidateId: this.me, lastLogIndex, lastLogTerm: this.termAt(lastLogIndex) };
  }

  /** The election restriction (§5.4.1): only a server that has all committed entries can win. */
  isUpToDate({ lastLogIndex, lastLogTerm }: RequestVoteArgs): boolean {
    const ownTerm = this.termAt(this.lastIndex());
    return lastLogTerm > ownTerm || (lastLogTerm === ownTerm && lastLogIndex >= this.lastIndex());
  }

  requestVote(args: RequestVoteArgs): RequestVoteReply {
    this.observeTerm(args.term);
    const isFree = this.votedFor === null || this.votedFor === args.candidateId;
    const voteGranted = args.term === this.currentTerm && isFree && this.isUpToDate(args);
    if (voteGranted) {
      this.votedFor = args.candidateId;
      this.persist();
      this.resetTimer();
    }
    return { term: this.currentTerm, voteGranted };
  }

  becomeLeader(): void {
    this.role = "leader";
    this.nextIndex = this.peers.map(() => this.lastIndex() + 1);
    this.matchIndex = this.peers.map(() => 0);
    this.broadcast();
  }

  // ---- Log replication (§5.3, lab 2B) ----

  /** Returns at once. The command is committed if it later appears on applyCh at this index. */
  start(command: unknown): { index: number; term: number; isLeader: boolean } {
    if (this.role !== "leader") return { index: -1, term: this.currentTerm, isLeader: false };
    this.log.push({ term: this.currentTerm, command });
    this.persist();
    void this.sendSoon();
    return { index: this.lastIndex(), term: this.currentTerm, isLeader: true };
  }

  /** Commands that arrive together share one request to each follower. */
  async sendSoon(): Promise<void> {
    if (this.isSendQueued) return;
    this.isSendQueued = true;
    await this.runtime.clock.sleep(1);
    this.isSendQueued = false;
    if (this.role === "leader") this.broadcast();
  }

  /** It resets the election timer too, so that a leader that is deposed has a fresh timeout. */
  broadcast(): void {
    this.heartbeatAt = this.runtime.clock.now() + HEARTBEAT_MS;
    this.resetTimer();
    for (const peer of this.others) void this.replicate(peer);
    // A lone server gets no reply that could commit its entries.
    if (this.others.length === 0) this.commit(this.lastIndex());
  }

  /** Sends a follower the entries that it lacks. Without any, the request is a heartbeat. */
  async replicate(peer: number): Promise<void> {
    if (this.role !== "leader" || this.isKilled) return;
    const prevLogIndex = this.nextIndex[peer]! - 1;
    if (prevLogIndex < this.base) return this.sendSnapshot(peer);
    const args: AppendEntriesArgs = {
      term: this.currentTerm,
      leaderId: this.me,
      prevLogIndex,
      prevLogTerm: this.termAt(prevLogIndex),
      entries: this.log.slice(prevLogIndex + 1 - this.base),
      leaderCommit: this.commitIndex,
    };
    const reply = await this.peers[peer]!.call<AppendEntriesReply>("Raft.AppendEntries", args);
    if (reply === null || !this.stillLeads(args.term, reply.term)) return;
    if (reply.success) {
      this.matched(peer, prevLogIndex + args.entries.length);
    } else if (this.nextIndex[peer] === prevLogIndex + 1) {
      this.nextIndex[peer] = reply.conflictIndex;
      void this.replicate(peer);
    }
  }

  /** A reply may arrive many terms late, and then says nothing about the present log. */
  stillLeads(requestTerm: number, replyTerm: number): boolean {
    if (this.isKilled) return false;
    this.observeTerm(replyTerm);
    return this.role === "leader" && this.currentTerm === requestTerm;
  }

  /**
   * Only an entry of the current term is committed by counting copies. Figure 8 shows why (§5.4.2).
   * Testing `index` alone is enough: each request carries the log up to its end, so the replies to the next heartbeat
   * all name one index, and committing that commits all before it.
   */
  matched(peer: number, index: number): void {
    this.matchIndex[peer] = Math.max(this.matchIndex[peer]!, index);
    this.nextIndex[peer] = this.matchIndex[peer] + 1;
    const copies = 1 + this.others.filter((other) => this.matchIndex[other]! >= index).length;
    if (this.isMajority(copies) && this.termAt(index) === this.currentTerm) this.commit(index);
  }

  /** Hands the committed entries to the service, in order and once each. */
  commit(index: number): void {
    this.commitIndex = Math.max(this.commitIndex, index);
    while (this.lastApplied < this.commitIndex) {
      const { term, command } = this.log[++this.lastApplied - this.base]!;
      this.applyCh.send({ type: "command", index: this.lastApplied, term, command });
    }
  }

  /** Returns false if the sender's term is over. */
  followLeader(term: number): boolean {
    this.observeTerm(term);
    if (term < this.currentTerm) return false;
    if (this.role === "candidate") this.role = "follower";
    this.resetTimer();
    return true;
  }

  /** Only a conflict truncates the log, because a late request must not remove entries that a newer one has added. */
  appendEntries(args: AppendEntriesArgs): AppendEntriesReply {
    const { prevLogIndex, entries } = args;
    const reject = (conflictIndex: number) => ({ term: this.currentTerm, success: false, conflictIndex });
    if (!this.followLeader(args.term)) return reject(1);
    if (prevLogIndex < this.base) return reject(this.base + 1);
    if (prevLogIndex > this.lastIndex()) return reject(this.lastIndex() + 1);
    if (this.termAt(prevLogIndex) !== args.prevLogTerm) return reject(this.firstOfTerm(prevLogIndex));
    const firstNew = entries.findIndex(({ term }, i) => this.termAt(prevLogIndex + 1 + i) !== term);
    if (firstNew >= 0) {
      this.log = [...this.log.slice(0, prevLogIndex + 1 + firstNew - this.base), ...entries.slice(firstNew)];
      this.persist();
    }
    this.commit(Math.min(args.leaderCommit, prevLogIndex + entries.length));
    return { term: this.currentTerm, success: true, conflictIndex: 0 };
  }

  /** Lets the leader skip a whole conflicting term with one rejection (end of §5.3). */
  firstOfTerm(index: number): number {
    let first = index;
    while (first > this.base + 1 && this.termAt(first - 1) === this.termAt(index)) first--;
    return first;
  }

  // ---- Persistence (Figure 2, lab 2C) ----

  persist(snapshot?: Uint8Array): void {
    const { currentTerm, votedFor, log, base } = this;
    this.persister.save({ currentTerm, votedFor, log, base } satisfies Saved, snapshot);
  }

  // ---- Snapshots (§7, lab 2D) ----

  /** The service has saved its state up to `index`, so the log may forget those entries. */
  snapshot(index: number, snapshot: Uint8Array): void {
    if (index > this.base) this.compact(index, this.termAt(index), snapshot);
  }

  compact(index: number, term: number, snapshot: Uint8Array): void {
    const kept = this.termAt(index) === term ? this.log.slice(index + 1 - this.base) : [];
    this.log = [{ term, command: null }, ...kept];
    this.base = index;
    this.persist(snapshot);
  }

  async sendSnapshot(peer: number): Promise<void> {
    const args: InstallSnapshotArgs = {
      term: this.currentTerm,
      lastIncludedIndex: this.base,
      lastIncludedTerm: this.termAt(this.base),
      data: this.persister.readSnapshot()!,
    };
    const reply = await this.peers[peer]!.call<{ term: number }>("Raft.InstallSnapshot", args);
    if (reply !== null && this.stillLeads(args.term, reply.term)) this.matched(peer, args.lastIncludedIndex);
  }

  /** Figure 13. A late snapshot must not take the service back. */
  installSnapshot(args: InstallSnapshotArgs): { term: number } {
    const { lastIncludedIndex: index, lastIncludedTerm: term, data } = args;
    if (this.followLeader(args.term) && index > this.commitIndex) {
      this.compact(index, term, data);
      this.commitIndex = this.lastApplied = index;
      this.applyCh.send({ type: "snapshot", index, term, snapshot: data });
    }
    return { term: this.currentTerm };
  }
}

export function makeRaft(options: RaftOptions): Raft {
  return new RaftServer(options);
}
