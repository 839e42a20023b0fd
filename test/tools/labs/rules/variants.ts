// Correct solutions of many shapes. The rule tests must pass each of them, or skip it if they cannot use its messages.
import { makeService } from "../../../../tools/labs/index.js";
import type { Subject } from "../../../../tools/labs/subject.js";
import { RAFT } from "../../../../tools/labs/subjects.js";
import { compile, CORRECT, type Edit, edited, renamed, SNAPSHOT_AT_START, studentOf } from "../student-variants.js";

export const withEdits = (...edits: Edit[]): Subject => studentOf(compile(edited(edits)));

type Translate = (args: any, to: number) => object; // eslint-disable-line typescript/no-explicit-any -- any request

/** Changes each request on its way out, and again on its way in. */
function translated(makeOut: () => Translate, makeIn: () => Translate): Subject {
  const make = compile(edited([]));
  return studentOf((options) => {
    const out = makeOut();
    const into = makeIn();
    const peers = options.peers.map((peer, to) => ({
      call: <Reply>(method: string, args: unknown) => peer.call<Reply>(method, out(args, to)),
    }));
    const raft = make({ ...options, peers });
    const handlers = [...raft.service.handlers].map(([name, handle]) => [
      name,
      (args) => handle(into(args, options.me)),
    ]);
    return Object.assign(raft, { service: makeService("Raft", Object.fromEntries(handlers)) });
  });
}

function shifted(by: number, noTerm: [from: number, to: number]): Translate {
  const shift = ([name, value]) => {
    if (/Index$|leaderCommit/.test(name)) return [name, value + by];
    return [name, name.endsWith("LogTerm") && value === noTerm[0] ? noTerm[1] : value];
  };
  return (args) => Object.fromEntries(Object.entries(args).map(shift));
}

function timing(lowMs: number, highMs: number, heartbeatMs: number, tickMs: number): Subject {
  return withEdits(...timingEdits(lowMs, highMs, heartbeatMs, tickMs));
}

function timingEdits(lowMs: number, highMs: number, heartbeatMs: number, tickMs: number): Edit[] {
  return [
    ["int(300, 600)", `int(${lowMs}, ${highMs})`],
    ["HEARTBEAT_MS = 100", `HEARTBEAT_MS = ${heartbeatMs}`],
    ["clock.sleep(20)", `clock.sleep(${tickMs})`],
  ];
}

const VOTE_HANDLER = "RequestVoteReply {\n    this.observeTerm(args.term);";
const ENTRIES = "entries: this.log.slice(prevLogIndex + 1 - this.base),";
const BACK_UP = "this.nextIndex[peer] = reply.conflictIndex;\n      void this.replicate(peer);";

const STICKY: Edit[] = [
  ["  isKilled = false;", "isKilled = false; heardAt = 0;"],
  ["    void this.ticker();", "this.heardAt = runtime.clock.now(); void this.ticker();"],
  ["this.resetTimer();\n    return true;", "this.resetTimer(); this.heardAt = this.runtime.clock.now(); return true;"],
  [
    VOTE_HANDLER,
    `RequestVoteReply {
      if (this.role === "leader" || this.runtime.clock.now() < this.heardAt + 300) return { term: this.currentTerm, voteGranted: false };
      this.observeTerm(args.term);`,
  ],
];

const checkQuorum = (ms: number): Edit[] => [
  ['    this.role = "leader";', 'this.role = "leader"; this.ackedAt = this.peers.map(() => this.runtime.clock.now());'],
  ["    if (reply.success)", "this.ackedAt[peer] = this.runtime.clock.now(); if (reply.success)"],
  [
    "    while (!this.isKilled) {",
    `while (!this.isKilled) {
      const isRecent = (peer) => this.ackedAt[peer] > clock.now() - ${ms};
      if (this.role === "leader" && !this.isMajority(1 + this.others.filter(isRecent).length)) this.role = "follower";`,
  ],
];

const NO_OP: Edit = [
  "this.matchIndex = this.peers.map(() => 0);",
  "this.matchIndex = this.peers.map(() => 0); this.log.push({ term: this.currentTerm, command: null }); this.persist();",
];

const PRE_VOTE_RPC: Edit[] = [
  ["this.electionAt) {\n        this.startElection();", "this.electionAt) {\n        this.startPreVote();"],
  [
    "      RequestVote: (",
    "PreVote: (args) => ({ isWilling: args.term >= this.currentTerm && this.isUpToDate(args) }), RequestVote: (",
  ],
  [
    "  startElection(): void {",
    `startPreVote(): void {
      this.resetTimer();
      const round = this.electionAt;
      let votes = 1;
      this.others.forEach(async (peer) => {
        const reply = await this.peers[peer].call("Raft.PreVote", this.voteRequest());
        if (this.isKilled || this.electionAt !== round || this.role === "leader") return;
        if (reply?.isWilling && this.isMajority(++votes)) this.startElection();
      });
    }
    startElection(): void {`,
  ],
];

const OTHER_NAMES = {
  RequestVote: "Elect",
  AppendEntries: "Push",
  voteGranted: "yes",
  success: "ok",
  candidateId: "who",
};

const fromCorrect = (...names: string[]) => Object.fromEntries(names.map((name) => [name, CORRECT[name]!]));

// prettier-ignore
export const PASSING: Readonly<Record<string, () => Subject>> = {
  ...fromCorrect("pre-vote for the next term", "pre-vote in the current term", "votes counted on a timer",
    "timers in handlers and applier, one call in flight"),
  "pre-vote in an RPC of its own": () => withEdits(...PRE_VOTE_RPC),
  "sticky followers and leaders": () => withEdits(...STICKY),
  "check quorum": () => withEdits(...checkQuorum(300)),
  "check quorum with short timeouts": () => withEdits(...checkQuorum(60), ...timingEdits(60, 120, 20, 5)),
  "a no-op in each term": () => withEdits(NO_OP),
  "pre-vote, stickiness, check quorum and a no-op": () => withEdits(...PRE_VOTE_RPC, ...STICKY, ...checkQuorum(300), NO_OP),
  "no conflict hints, one step per heartbeat": () => withEdits([BACK_UP, "this.nextIndex[peer] = Math.max(1, prevLogIndex);"]),
  "two entries per request": () => withEdits([ENTRIES, ENTRIES.replace("),", ").slice(0, 2),")]),
  "entries only with heartbeats": () => withEdits(["void this.sendSoon();", ""]),
  "a request at each start()": () => withEdits(["void this.sendSoon();", "this.broadcast();"]),
  "empty heartbeats beside the entries": () => withEdits(
    ["async replicate(peer: number)", "async replicate(peer: number, isEmpty = false)"],
    [ENTRIES, ENTRIES.replace("entries:", "entries: isEmpty ? [] :")],
    ["of this.others) void this.replicate(peer);", `of this.others) {
      void this.replicate(peer, true);
      if (this.nextIndex[peer] <= this.lastIndex()) void this.replicate(peer);
    }`]),
  "a lost request is repeated at once": () => withEdits(
    ["if (reply === null || !this.stillLeads(", "if (reply === null) return args.entries.length > 0 && this.replicate(peer); if (!this.stillLeads("]),
  "an election as soon as it starts": () => withEdits(["    this.resetTimer();\n    void this.ticker();", "void this.ticker();"]),
  "a fixed timeout under the skeleton's random ticker": () => withEdits(
    ["this.runtime.random.int(300, 600)", "300"],
    ["clock.sleep(20)", "clock.sleep(this.runtime.random.int(50, 350))"],
    ["    this.broadcast();\n  }\n\n", `void (async (term) => {
      for (; this.currentTerm === term && !this.isKilled; await this.runtime.clock.sleep(HEARTBEAT_MS)) this.broadcast();
    })(this.currentTerm); }\n`]),
  "one call in flight, without a timeout": () => withEdits(
    ["for (const peer of this.others) void this.replicate(peer);", `const calls = (this.calls ??= []);
    for (const peer of this.others) calls[peer] ??= this.replicate(peer).then(() => (calls[peer] = null));`]),
  "timeouts of 60 to 120 ms": () => timing(60, 120, 20, 5),
  "timeouts of 1,500 to 3,000 ms": () => timing(1500, 3000, 150, 50),
  "a timer reset at each new term": () => withEdits(["this.votedFor = null;\n    this.persist();", "this.votedFor = null; this.persist(); this.resetTimer();"]),
  "a log cut at a failed consistency check": () => withEdits(
    ["!== args.prevLogTerm) return reject(this.firstOfTerm(prevLogIndex));", `!== args.prevLogTerm) {
      const first = this.firstOfTerm(prevLogIndex);
      this.log.length = prevLogIndex - this.base;
      this.persist();
      return reject(first);
    }`]),
  "entries below the snapshot are skipped": () => withEdits(
    ["if (prevLogIndex < this.base) return reject(this.base + 1);", `if (prevLogIndex < this.base) {
      const rest = { prevLogIndex: this.base, prevLogTerm: this.termAt(this.base), entries: entries.slice(this.base - prevLogIndex) };
      return this.appendEntries({ ...args, ...rest });
    }`]),
  "a matching snapshot commits instead of installing": () => withEdits(
    ["      this.compact(index, term, data);", `if (this.termAt(index) === term) {
      this.commit(index);
      return { term: this.currentTerm };
    }
    this.compact(index, term, data);`]),
  "the stored snapshot on applyCh at a restart": () => withEdits(SNAPSHOT_AT_START),
  "indexes from 0 in its messages": () => translated(() => shifted(-1, [0, -1]), () => shifted(1, [-1, 0])),
  "an index in each entry": () => withEdits(
    ["this.log.push({ term: this.currentTerm, command });", "this.log.push({ index: this.lastIndex() + 1, term: this.currentTerm, command });"],
    ["const { term, command } = this.log[++", "const { index: own, term, command } = this.log[++"],
    ["index: this.lastApplied, term", "index: own, term"]),
  "added fields": () => withEdits(
    ["      leaderId: this.me,", "leaderId: this.me, sentAt: this.runtime.clock.now(),"],
    ["data: this.persister.readSnapshot()!,", "data: this.persister.readSnapshot()!, offset: 0, done: true,"],
    [" && index > this.commitIndex) {", " && args.done && index > this.commitIndex) {"]),
  "mapped names": () => ({ ...CORRECT["other names"]!(), paperNames: OTHER_NAMES }),
  "a name mapped for one message": () => ({
    ...translated(() => ({ term, ...args }) => ({ ...args, ["entries" in args ? "epoch" : "term"]: term }), () => (args) => ({ term: args.epoch, ...args })),
    paperNames: { "AppendEntriesArgs.term": "epoch" },
  }),
};

/** A solution of 2A alone, whose messages say nothing about a log. */
export const ONLY_2A = (): Subject =>
  translated(
    () => (args) => Object.fromEntries(Object.entries(args).filter(([name]) => /^term$|Id$/.test(name))),
    () => (args) => ({
      lastLogIndex: 0,
      lastLogTerm: 0,
      prevLogIndex: 0,
      prevLogTerm: 0,
      entries: [],
      leaderCommit: 0,
      ...args,
    }),
  );

/** A solution of 2A and 2B alone. */
export const ONLY_2B = (): Subject =>
  withEdits(
    ["this.persister.save({ currentTerm, votedFor, log, base } satisfies Saved, snapshot);", ""],
    ["      InstallSnapshot: (args: InstallSnapshotArgs) => this.installSnapshot(args),", ""],
  );

const withName = (from: string, to: string): Subject => studentOf(compile(edited([]).replaceAll(from, to)));

function numbered(): Subject {
  const makeOut = (): Translate => {
    let sequence = 0;
    return (args) => ({ ...args, sequence: ++sequence });
  };
  const makeIn = (): Translate => {
    let last = 0;
    return (args) => (args.sequence > last ? ((last = args.sequence), args) : { ...args, term: -1 });
  };
  return translated(makeOut, makeIn);
}

/** Solutions that the last rule test skips, with the words of the notice. */
// prettier-ignore
export const SKIPPED: readonly (readonly [name: string, subject: () => Subject, notice: string])[] = [
  ["other names", () => studentOf(compile(renamed(edited([])))), 'paperNames = { RequestVote: "yourName" }'],
  ["another name in a request", () => withName("prevLogTerm", "before"), "AppendEntriesArgs has no number named prevLogTerm"],
  ["another name in a reply", () => withName("voteGranted", "yes"), "RequestVoteReply has no boolean named voteGranted"],
  ["another name for the leader", () => withName("leaderId", "from"), "no number named leaderId"],
  ["another name in a snapshot", () => withName("data", "bytes"), "InstallSnapshotArgs has no Uint8Array named data"],
  ["an unused handler of the skeleton", () => withEdits(["      RequestVote: (", "RequestVote: () => ({}), Vote: ("], ["Raft.RequestVote", "Raft.Vote"]), "call Raft.Vote in place of"],
  ["sequence numbers in requests", numbered, "the added field sequence"],
  ["one RPC with opaque messages", CORRECT["one RPC with opaque messages"]!, "no RPC RequestVote (it has Step)"],
  ["one-way messages", CORRECT["one-way messages"]!, "no RPC RequestVote (it has Post)"],
  ["the shipped Raft", () => RAFT, "The rule tests cannot use your messages"],
];
