import type { Edit } from "./student-variants.js";

/** A usual mistake of students, as a change to examples/minimal/raft.ts. */
export interface Mistake {
  readonly name: string;
  /**
   * The first cluster test of its part that fails with the default seed. rules/mistakes.ts names the first rule test.
   */
  readonly test: string;
  /** The words with which the hint names the mistake. */
  readonly hint: string;
  readonly edits: readonly Edit[];
}

const mistake = (name: string, test: string, hint: string, ...edits: Edit[]): Mistake => ({ name, test, hint, edits });

const INITIAL = "initial election (2A)";
const NETWORK_FAILURE = "election after network failure (2A)";
const MULTIPLE = "multiple elections (2A)";
const STABLE = "extra: a leader stays until it is deposed (2A)";
const TWO_CANDIDATES = "extra: two candidates in one term (2A)";
const BASIC = "basic agreement (2B)";
const RECONNECT = "agreement after follower reconnects (2B)";
const REJOIN = "rejoin of partitioned leader (2B)";
const PERSISTENCE = "basic persistence (2C)";

const ASK_ALL = "for (const peer of this.others) void ask(peer);";
const STEP_DOWN = 'this.role = "follower";\n    this.votedFor = null;';
const MAJORITY = "count > this.peers.length / 2";
const UP_TO_DATE = "lastLogTerm > ownTerm || (lastLogTerm === ownTerm && lastLogIndex >= this.lastIndex())";
const BACK_UP = "this.nextIndex[peer] = reply.conflictIndex;\n      void this.replicate(peer);";

// prettier-ignore
export const MISTAKES: readonly Mistake[] = [
  mistake("no votedFor check", MULTIPLE, "only if votedFor is null or that candidate",
    [" && isFree", ""]),
  mistake("!votedFor takes server 0 for no vote", TWO_CANDIDATES, "`!votedFor`",
    ["this.votedFor === null ||", "!this.votedFor ||"]),
  mistake("a heartbeat clears votedFor", MULTIPLE, "clear it only when the term rises",
    ['if (this.role === "candidate") this.role = "follower";', 'this.role = "follower"; this.votedFor = null;']),
  mistake("a candidate's own vote not recorded", MULTIPLE, "set votedFor to itself",
    ["this.votedFor = this.me;", "this.votedFor = null;"]),
  mistake("refusals counted as votes", MULTIPLE, "Count only the replies that grant a vote",
    ["reply.voteGranted && ", ""]),
  mistake("stale votes counted", "extra: votes that arrive a term late (2A)", "stale vote",
    [" || this.currentTerm !== args.term) return;", ") return;"]),
  mistake("3 of 7 as a majority", MULTIPLE, "A majority of 7 servers is 4",
    [MAJORITY, "count >= Math.floor(this.peers.length / 2)"]),
  mistake("2 of 4 as a majority", "extra: a bare majority elects, one server fewer does not (2A)", "A majority of 4 servers is 3",
    [MAJORITY, "count >= this.peers.length / 2"]),
  mistake("votedFor not reset in a new term", NETWORK_FAILURE, "Reset votedFor",
    [STEP_DOWN, 'this.role = "follower";']),
  mistake("votes requested one after the other", MULTIPLE, "not one after the other",
    [ASK_ALL, "void (async () => { for (const peer of this.others) await ask(peer); })();"]),
  mistake("votes counted after all replies", NETWORK_FAILURE, "instead of waiting for all",
    ["if (reply.voteGranted && this.isMajority(++votes)) this.becomeLeader();", "if (reply.voteGranted) votes++;"],
    [ASK_ALL, `void Promise.all(this.others.map(ask)).then(() => {
      if (this.role === "candidate" && this.currentTerm === args.term && this.isMajority(votes)) this.becomeLeader();
    });`]),
  mistake("the own vote not counted", NETWORK_FAILURE, "Count the candidate's own vote",
    ["let votes = 1;", "let votes = 0;"]),
  mistake("no stepping down", NETWORK_FAILURE, "did not step down",
    [STEP_DOWN, "this.votedFor = null;"]),
  mistake("a leader ignores higher terms", NETWORK_FAILURE, "adopt the term and step down",
    ["if (term <= this.currentTerm) return;", 'if (term <= this.currentTerm || this.role === "leader") return;']),
  mistake("call without await", INITIAL, "Without `await`",
    ["await this.peers[peer]!.call<RequestVoteReply>", "this.peers[peer]!.call<RequestVoteReply>"],
    ["if (term <= this.currentTerm) return;", "if (!(term > this.currentTerm)) return;"]),
  mistake("no timer reset on a heartbeat", STABLE, "Reset the election timer",
    ["this.resetTimer();\n    return true;", "return true;"]),
  mistake("heartbeats too rare", STABLE, "Send heartbeats",
    ["HEARTBEAT_MS = 100", "HEARTBEAT_MS = 1000"]),
  mistake("no randomized timeout", INITIAL, "random election timeout",
    ["this.runtime.random.int(300, 600)", "400"]),
  mistake("the term not incremented", INITIAL, "increments currentTerm",
    ["this.currentTerm++;", ""]),
  mistake("a lower term adopted", NETWORK_FAILURE, "only if it is higher",
    ["if (term <= this.currentTerm) return;", "if (term === this.currentTerm) return;"]),

  mistake("indices from 0", BASIC, "start at 1, not 0",
    ["index: this.lastApplied, term", "index: this.lastApplied - 1, term"],
    ["{ index: this.lastIndex(), term", "{ index: this.lastIndex() - 1, term"]),
  mistake("followers do not apply", BASIC, "Followers must apply too",
    ["this.commit(Math.min(args.leaderCommit, prevLogIndex + entries.length));", ""]),
  mistake("entries applied twice", BASIC, "applies entries twice",
    ["this.commitIndex = Math.max(this.commitIndex, index);", "if (index > this.commitIndex) [this.commitIndex, this.lastApplied] = [index, 0];"]),
  mistake("a follower accepts commands", BASIC, "return isLeader: false",
    ['if (this.role !== "leader") return { index: -1, term: this.currentTerm, isLeader: false };', ""]),
  mistake("commit without a majority", "test progressive failure of followers (2B)", "that a majority has stored",
    ["void this.sendSoon();", "void this.sendSoon(); this.commit(this.lastIndex());"]),
  mistake("no up-to-date check", RECONNECT, "log is up-to-date",
    [" && this.isUpToDate(args)", ""]),
  mistake("up-to-date by length alone", REJOIN, "compare the terms of the last entries",
    [UP_TO_DATE, "lastLogIndex >= this.lastIndex()"]),
  mistake("no consistency check", REJOIN, "consistency check",
    ["if (this.termAt(prevLogIndex) !== args.prevLogTerm) return reject(this.firstOfTerm(prevLogIndex));", ""]),
  mistake("the log always truncated", "extra: appends that arrive out of order (2B)", "truncated its log",
    ["entries.findIndex(({ term }, i) => this.termAt(prevLogIndex + 1 + i) !== term)", "0"]),
  mistake("a deposed leader's entries accepted", REJOIN, "Reject a request whose term is lower",
    ["if (term < this.currentTerm) return false;", ""]),
  mistake("matchIndex set from the current log", "extra: a reply that arrives after the log has grown (2B)", "prevLogIndex + entries.length",
    ["this.matched(peer, prevLogIndex + args.entries.length)", "this.matched(peer, this.lastIndex())"]),
  mistake("nextIndex never lowered", RECONNECT, "lower nextIndex",
    [BACK_UP, ""]),
  mistake("the whole log in every request", "RPC byte count (2B)", "only the entries from its nextIndex",
    ["const prevLogIndex = this.nextIndex[peer]! - 1;", "const prevLogIndex = 0;"]),

  mistake("the term not restored", PERSISTENCE, "Persist currentTerm",
    ["this.currentTerm = saved.currentTerm;", ""]),
  mistake("the vote not restored", "extra: a voter restarts between two candidates (2C)", "Persist votedFor",
    ["this.votedFor = saved.votedFor;", ""]),
  mistake("the log not restored", PERSISTENCE, "Persist the log",
    ["this.log = saved.log;", ""]),
  mistake("a follower's entries not persisted", PERSISTENCE, "Persist the log",
    ["...entries.slice(firstNew)];\n      this.persist();", "...entries.slice(firstNew)];"]),
  mistake("a leader's entries not persisted", "partitioned leader and one follower crash, leader restarts (2C)", "Persist the log",
    ["this.persist();\n    void this.sendSoon();", "void this.sendSoon();"]),
  mistake("entries of older terms committed", "extra: Figure 8, directed (2C)", "an older term",
    [" && this.termAt(index) === this.currentTerm", ""]),
  mistake("nextIndex lowered by one entry per heartbeat", "Figure 8 (unreliable) (2C)", "by a whole term per step",
    [BACK_UP, "this.nextIndex[peer]--;"]),

  mistake("the log not trimmed", "snapshots basic (2D)", "must discard the log entries",
    ["if (index > this.base) this.compact(index, this.termAt(index), snapshot);", ""]),
  mistake("the snapshot not saved", "install snapshots (disconnect) (2D)", "persister.save(state, snapshot)",
    ["this.persist(snapshot);", "this.persist();"]),
  mistake("an old snapshot installed", "install snapshots (disconnect+unreliable) (2D)", "Ignore a snapshot",
    [" && index > this.commitIndex) {", ") {"]),
  mistake("an installed snapshot not applied", "install snapshots (disconnect) (2D)", "send an installed snapshot to applyCh",
    ['this.applyCh.send({ type: "snapshot", index, term, snapshot: data });', ""]),
];
