import type { Edit } from "../student-variants.js";

/** A further mistake, with words from the title of the first rule test that it fails. */
export type RuleMistake = readonly [name: string, rule: string, ...edits: Edit[]];

/**
 * Words from the title of the first rule test that each of the usual mistakes in ../mistakes.ts fails. Null stands for
 * a mistake that breaks no rule, and only wastes time or messages.
 */
export const RULE_OF: Readonly<Record<string, string | null>> = {
  "no votedFor check": "votes for one candidate",
  "!votedFor takes server 0 for no vote": "votes for one candidate",
  "a heartbeat clears votedFor": "votes for one candidate",
  "a candidate's own vote not recorded": "votes for itself",
  "refusals counted as votes": "fewer votes than a majority",
  "stale votes counted": "a vote of an earlier term",
  "3 of 7 as a majority": "fewer votes than a majority",
  "2 of 4 as a majority": "fewer votes than a majority",
  "votedFor not reset in a new term": "the first candidate of a term",
  "votes requested one after the other": "starts an election",
  "votes counted after all replies": "the votes of a majority",
  "the own vote not counted": "the votes of a majority",
  "no stepping down": "newer term deposes a leader",
  "a leader ignores higher terms": "newer term deposes a leader",
  "call without await": "the votes of a majority",
  "no timer reset on a heartbeat": "a heartbeat resets",
  "heartbeats too rare": "sends heartbeats",
  "no randomized timeout": "after a random timeout",
  "the term not incremented": "starts an election",
  "a lower term adopted": "a RequestVote of an older term",
  "indices from 0": "once and in order",
  "followers do not apply": "once and in order",
  "entries applied twice": "once and in order",
  "a follower accepts commands": "only a leader accepts",
  "commit without a majority": "only a minority stores",
  "no up-to-date check": "with an up-to-date log",
  "up-to-date by length alone": "with an up-to-date log",
  "no consistency check": "do not follow its log",
  "the log always truncated": "a late request removes no entries",
  "a deposed leader's entries accepted": "an AppendEntries of an older term",
  "matchIndex set from the current log": "only the entries of its request",
  "nextIndex never lowered": "repairs logs",
  "the whole log in every request": null,
  "the term not restored": "the term of a request survives",
  "the vote not restored": "a vote survives",
  "the log not restored": "a follower's log survives",
  "a follower's entries not persisted": "a follower's log survives",
  "a leader's entries not persisted": "a leader's log survives",
  "entries of older terms committed": "entries of its own term",
  "nextIndex lowered by one entry per heartbeat": null,
  "the log not trimmed": "saves the snapshot and discards",
  "the snapshot not saved": "saves the snapshot and discards",
  "an old snapshot installed": "does not take the service back",
  "an installed snapshot not applied": "ahead of its log",
};

// prettier-ignore
export const MORE_MISTAKES: readonly RuleMistake[] = [
  ["a vote for an older term", "a RequestVote of an older term",
    ["args.term === this.currentTerm && isFree", "isFree"]],
  ["a refused candidate resets the timer", "a refused request does not reset",
    ["    return { term: this.currentTerm, voteGranted };", "this.resetTimer(); return { term: this.currentTerm, voteGranted };"]],
  ["a reply of an old term is used", "ignores replies of its earlier terms",
    [" && this.currentTerm === requestTerm;", ";"]],
  ["matchIndex sorted as text", "commits nothing that only a minority",
    ["if (this.isMajority(copies) && this.termAt(index) === this.currentTerm) this.commit(index);",
      `const median = this.matchIndex.with(this.me, this.lastIndex()).sort()[Math.floor((this.peers.length - 1) / 2)];
      if (this.termAt(median) === this.currentTerm) this.commit(median);`]],
  ["matchIndex kept from an earlier term", "forgets the progress",
    ["this.matchIndex = this.peers.map(() => 0);", "this.matchIndex = this.peers.map((_, peer) => this.matchIndex[peer] ?? 0);"]],
  ["a follower commits up to the end of its log", "no further than the request",
    ["Math.min(args.leaderCommit, prevLogIndex + entries.length)", "Math.min(args.leaderCommit, this.lastIndex())"]],
  ["the term of a message is not persisted", "the term of a request survives",
    ["this.votedFor = null;\n    this.persist();", "this.votedFor = null;"]],
  ["a restored vote for server 0 is lost", "a vote survives",
    ["this.votedFor = saved.votedFor;", "this.votedFor = saved.votedFor || null;"]],
  ["an installed snapshot is not saved", "an installed snapshot survives",
    ["this.compact(index, term, data);", "this.compact(index, term, undefined);"]],
  ["a snapshot discards the entries after it", "entries that follow a matching snapshot",
    ["this.compact(index, term, data);", "this.log = []; this.compact(index, term, data);"]],
  ["the reply to a snapshot confirms the whole log", "confirms only the snapshot",
    ["this.matched(peer, args.lastIncludedIndex);", "this.matched(peer, this.lastIndex());"]],
  ["a candidate also asks itself", "own vote counts once",
    ["for (const peer of this.others) void ask(peer);", "for (const peer of this.peers.keys()) void ask(peer);"]],
  ["a leader's election timer keeps running", "sends heartbeats",
    ["HEARTBEAT_MS;\n    this.resetTimer();", "HEARTBEAT_MS;"],
    ["} else if (clock.now() >= this.electionAt)", "} if (clock.now() >= this.electionAt)"]],
  ["a deposed leader's timer stays off", "has an election timer again",
    ["HEARTBEAT_MS;\n    this.resetTimer();", "HEARTBEAT_MS; this.electionAt = Infinity;"]],
  ["falsy commands are not applied", "a falsy command",
    ['this.applyCh.send({ type: "command"', 'if (command) this.applyCh.send({ type: "command"']],
  ["an installed snapshot is not passed on", "in place of discarded entries",
    ["    if (index > this.base) this.compact(", "this.cached = snapshot; if (index > this.base) this.compact("],
    ["    void this.ticker();", "this.cached = persister.readSnapshot() ?? new Uint8Array(); void this.ticker();"],
    ["data: this.persister.readSnapshot()!,", "data: this.cached,"]],
  ...[0, 1].map((pauseMs): RuleMistake => [`an applier pauses for ${pauseMs} ms inside its batch`, "does not overtake",
    ["    while (this.lastApplied < this.commitIndex) {",
      `} async applier() {
        while (!this.isKilled) {
          let index = this.lastApplied;
          const batch = this.log.slice(index + 1 - this.base, this.commitIndex + 1 - this.base);
          this.lastApplied += batch.length;
          for (const { term, command } of batch) {
            this.applyCh.send({ type: "command", index: ++index, term, command });
            await this.runtime.clock.sleep(${pauseMs});
          }
          await this.runtime.clock.sleep(10);
        }
        while (false) {`],
    ["    void this.ticker();", "void this.ticker(); void this.applier();"]]),
  ["a reply to a snapshot of an old term is used", "InstallSnapshot of its earlier term",
    ["reply !== null && this.stillLeads(args.term,", "reply !== null && this.stillLeads(this.currentTerm,"],
    ["this.nextIndex[peer] = reply.conflictIndex;\n      void this.replicate(peer);",
      `this.nextIndex[peer] = Math.max(reply.conflictIndex, this.matchIndex[peer] + 1);
      if (this.nextIndex[peer] <= prevLogIndex) void this.replicate(peer);`]],
];
