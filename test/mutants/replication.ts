import type { Mutant } from "./mutant.js";

const FOLLOWER = "raft/core/follower.ts";
const LEADER = "raft/core/leader.ts";
const LOG = "raft/core/log.ts";
const QUORUM = "consensus/core/quorum.ts";
const STATE = "consensus/core/server-state.ts";
const CORE = "consensus/core/server-core.ts";
const WRITES = "consensus/core/disk-writes.ts";

const commits = ["test/raft/commit.test.ts", "test/stories/replication.test.ts", "test/stories/disk.test.ts"];
const replication = [
  "test/raft/replication.test.ts",
  "test/raft/reconcile.test.ts",
  "test/stories/replication.test.ts",
];

/** The log, what counts as stored, and what as committed. */
export const logMutants: readonly Mutant[] = [
  {
    name: "old-terms-commit-by-counting",
    bug: "figure 8: an entry of an earlier term is committed once a majority holds it",
    edits: [
      [
        LEADER,
        "if (index <= state.commitIndex || state.log.termAt(index) !== state.term) return;",
        "if (index <= state.commitIndex) return;",
      ],
    ],
    scripts: ["test/raft/transcripts/transcripts.test.ts"],
    sweep: 200,
  },
  {
    name: "old-terms-commit-by-counting-no-op-dropped",
    bug: "figure 8, and leaders begin without an entry of their own",
    edits: [
      [
        LEADER,
        "if (index <= state.commitIndex || state.log.termAt(index) !== state.term) return;",
        "if (index <= state.commitIndex) return;",
      ],
      ["service/server/server.ts", "noopOnElection: true", "noopOnElection: false"],
    ],
    scripts: commits,
    sweep: 200,
  },
  {
    name: "log-not-stored",
    bug: "entries are written nowhere",
    edits: [[STATE, "truncates ? firstIndex : 0, firstIndex, entries)", "0, 0, NO_ENTRIES)"]],
    scripts: commits,
    sweep: 200,
    blackBox: 200,
    quick: true,
  },
  {
    name: "append-told-before-stored",
    bug: "entries are acknowledged before they are durable",
    edits: [
      [
        STATE,
        "const after = this.lastWrite;",
        'const after = message.type === "appendEntriesReply" ? 0 : this.lastWrite;',
      ],
    ],
    scripts: commits,
    sweep: 200,
    quick: true,
  },
  {
    name: "duplicate-told-before-stored",
    bug: "an answer waits for the writes of its own message only: a duplicate or heartbeat speaks of entries too early",
    edits: [
      [
        STATE,
        "const after = this.lastWrite;",
        'const after = this.effects.some(({ type }) => type === "persist") ? this.lastWrite : 0;',
      ],
    ],
    scripts: commits,
    sweep: 200,
  },
  {
    name: "always-truncates",
    bug: "an append cuts off what follows its last entry: a late one takes away what was acknowledged since",
    edits: [
      [
        FOLLOWER,
        "if (skip === entries.length) return;",
        [
          "if (skip === entries.length) {",
          "    const cut = Math.max(prevLogIndex + skip, state.commitIndex) + 1;",
          "    if (cut > log.lastIndex) return;",
          "    log.truncateFrom(cut);",
          "    return state.persistEntries(cut, [], true);",
          "  }",
        ].join("\n"),
      ],
    ],
    scripts: replication,
    sweep: 200,
    blackBox: 200,
    quick: true,
  },
  {
    name: "previous-term-not-compared",
    bug: "an append fits wherever there is an entry before it, whatever its term",
    edits: [
      [
        FOLLOWER,
        "if (prevLogIndex >= log.lastIncludedIndex && log.termAt(prevLogIndex) !== prevLogTerm) {",
        "if (prevLogIndex > log.lastIndex) {",
      ],
    ],
    scripts: replication,
    sweep: 1500,
    blackBox: 1500,
  },
  {
    name: "conflict-keeps-tail",
    bug: "entries that differ are replaced one by one, what stands behind them stays",
    edits: [
      [
        FOLLOWER,
        "    log.truncateFrom(firstIndex);",
        [
          "    const behind = prevLogIndex + 1 + entries.length;",
          "    if (behind <= log.lastIndex) entries = [...entries, ...log.slice(behind, log.lastIndex, Infinity)];",
          "    log.truncateFrom(firstIndex);",
        ].join("\n"),
      ],
    ],
    scripts: replication,
    sweep: 1000,
  },
  {
    name: "commit-beyond-the-message",
    bug: "a follower commits what the leader has committed, also entries that it holds from another leader",
    edits: [
      [
        FOLLOWER,
        "state.advanceCommit(Math.min(message.leaderCommit, lastNew));",
        "state.advanceCommit(Math.min(message.leaderCommit, log.lastIndex));",
      ],
    ],
    scripts: commits,
    sweep: 1500,
    blackBox: 1500,
  },
  {
    name: "commit-by-a-minority",
    bug: "an entry counts as committed on one server too few",
    edits: [
      [
        QUORUM,
        "return values[values.length >>> 1] as number;",
        "return values[Math.max(0, (values.length >>> 1) - 1)] as number;",
      ],
    ],
    scripts: commits,
    sweep: 200,
    blackBox: 1000,
    quick: true,
  },
  {
    name: "deposed-leader-obeyed",
    bug: "messages of a leader of an earlier term are followed",
    edits: [
      [STATE, "    if (term < this.term) return false;\n", ""],
      [STATE, "    this.becomeFollower(term, leader);", "    this.becomeFollower(Math.max(term, this.term), leader);"],
    ],
    scripts: ["test/raft/election.test.ts", ...replication],
    sweep: 1000,
  },
  {
    name: "answers-count-for-everything-sent",
    bug: "an answer counts for all entries that the leader has by now",
    edits: [
      [
        LEADER,
        "if (message.success) onMatch(state, progress, message.index);",
        "if (message.success) onMatch(state, progress, state.log.lastIndex);",
      ],
    ],
    scripts: commits,
    sweep: 200,
    blackBox: 200,
    quick: true,
  },
  {
    name: "heartbeat-vouches-for-the-tail",
    bug: "a follower answers a heartbeat with the end of its log, which may be another leader's",
    edits: [[FOLLOWER, "    index,", "    index: log.lastIndex,"]],
    scripts: commits,
    sweep: 1500,
  },
  {
    name: "counts-kept-from-an-earlier-leadership",
    bug: "a server that leads again goes on with what its followers held when it led before",
    edits: [
      [
        STATE,
        "  seqBeforeLeading = 0;",
        "  seqBeforeLeading = 0;\n  readonly formerMatch = new Map<number, number>();",
      ],
      [
        STATE,
        "    this.followers = [];",
        "    for (const { id, matchIndex } of this.followers) this.formerMatch.set(id, matchIndex);\n    this.followers = [];",
      ],
      [
        STATE,
        "    this.resetProgress();\n  }\n\n",
        [
          "    this.resetProgress();",
          "    for (const progress of this.followers) {",
          "      progress.matchIndex = Math.min(this.formerMatch.get(progress.id) ?? 0, this.log.lastIndex);",
          "    }\n  }\n\n",
        ].join("\n"),
      ],
    ],
    scripts: commits,
    note: "needs a server that leads twice and a follower that was cut back in between; a script does that in a few steps",
  },
  {
    name: "answers-of-an-earlier-leadership",
    bug: "answers to what was sent in an earlier term are taken for answers of this one",
    edits: [
      [STATE, "if (!this.isLeader() || term < this.term) return undefined;", "if (!this.isLeader()) return undefined;"],
      [STATE, "    if (seq <= this.seqBeforeLeading) return undefined;\n", ""],
    ],
    scripts: [...commits, ...replication],
    note: "needs an answer that comes a whole leadership late, to the same server, of a follower that was cut back since",
  },
  {
    name: "stale-refusal-rewinds",
    bug: "a refusal that is out of date moves nextIndex back",
    edits: [
      [LEADER, '  if (progress.state === "snapshot") return;\n', ""],
      [
        LEADER,
        "      if (progress.isInflight(message.seq)) progress.retreat();\n      return;\n",
        "      return progress.becomeProbe(message.index + 1);\n",
      ],
      [LEADER, '  if (progress.state === "probe" && message.index !== progress.nextIndex - 1) return;\n', ""],
    ],
    scripts: replication,
    note: "harmless to the log: matchIndex holds nextIndex up, and nobody cuts off what is committed; it costs messages sent twice",
  },
  {
    name: "refused-append-stays-in-flight",
    bug: "an append that overtook another one is waited for although it was refused",
    edits: [[LEADER, "      if (progress.isInflight(message.seq)) progress.retreat();\n", ""]],
    scripts: ["test/raft/replication.test.ts"],
    sweep: 3000,
  },
  {
    name: "match-goes-back",
    bug: "matchIndex follows an answer that is out of date",
    edits: [
      [
        "raft/core/progress.ts",
        "if (index <= this.matchIndex) return false;",
        "if (index === this.matchIndex) return false;",
      ],
    ],
    scripts: [...replication],
    sweep: 200,
  },
  {
    name: "own-log-counts-before-stored",
    bug: "the leader counts its own entries before they are durable",
    edits: [[LEADER, "state.members.majority(state.durableIndex,", "state.members.majority(state.log.lastIndex,"]],
    scripts: commits,
    sweep: 200,
  },
  {
    name: "late-write-counts-for-its-successor",
    bug: "the end of a write makes durable what has replaced its entries since (ABA)",
    edits: [[WRITES, "      pending.lastIndex = firstIndex - 1;\n", ""]],
    scripts: commits,
    note: "needs a leader whose own entries were replaced while they were on their way to its disk, and that leads again before the replacement is on it",
  },
  {
    name: "durable-index-survives-truncation",
    bug: "what replaces durable entries counts as durable at once",
    edits: [[WRITES, "    if (this.index >= firstIndex) this.index = firstIndex - 1;\n", ""]],
    scripts: commits,
    note: "needs a server that leads right after it was cut back, before its disk has caught up",
  },
  {
    name: "ack-before-commit",
    bug: "the leader commits what it alone has stored",
    edits: [
      [
        LEADER,
        "const index = state.members.majority(state.durableIndex, state.followers, matchIndex);",
        "const index = state.durableIndex;",
      ],
    ],
    scripts: commits,
    sweep: 200,
    blackBox: 200,
    quick: true,
  },
  {
    name: "unsorted-majority",
    bug: "the quorum is read from an order that is no longer sorted",
    edits: [
      [
        QUORUM,
        "for (; j >= 0 && (values[j] as number) < value; j--)",
        "for (; j >= 1 && (values[j] as number) < value; j--)",
      ],
    ],
    scripts: ["test/properties/quorum.test.ts", ...commits],
    sweep: 200,
  },
  {
    name: "backs-off-one-by-one",
    bug: "after a refusal the leader steps back by a single entry",
    edits: [
      [
        LEADER,
        "progress.becomeProbe(Math.min(match, message.hintIndex, message.index - 1) + 1);",
        "progress.becomeProbe(message.index);",
      ],
    ],
    scripts: ["test/raft/transcripts/transcripts.test.ts"],
    note: "costs time only: a round trip for each entry that differs",
  },
  {
    name: "full-window-never-moves",
    bug: "a window of messages that were all lost is waited for",
    edits: [
      [
        CORE,
        "if ((isOverdue && state.config.lossyNetwork) || follower.hasLost) follower.retreat();",
        "if (follower.hasLost) follower.retreat();",
      ],
    ],
    scripts: replication,
    sweep: 100,
    scenario: "silent",
  },
  {
    name: "late-refusals-cause-copies",
    bug: "each late refusal makes the leader send the same large entries once more",
    edits: [[LEADER, 'progress.state === "replicate" && !progress.isInflight(message.seq)', "false"]],
    scripts: replication,
  },
  {
    name: "resends-without-progress",
    bug: "each answer is followed by another message, whether it told anything or not",
    edits: [
      [
        LEADER,
        "  else onMismatch(state, progress, message);\n  sendAppends(state, progress);",
        "  else onMismatch(state, progress, message);\n  if (!sendAppends(state, progress)) sendHeartbeat(state, progress);",
      ],
    ],
    scripts: replication,
    sweep: 200,
    quick: true,
  },
  {
    name: "dead-server-stormed",
    bug: "what goes unanswered is sent again at once, each time",
    edits: [[CORE, "if (follower.failures++ > 0) return;", "follower.failures++;"]],
    scripts: replication,
    note: "a silent server costs one message for each that the network gives up, which is far from a storm of events",
  },
  {
    name: "storage-shared-with-successor",
    bug: "copy() of the labs' storage returns the same storage, so a killed server still writes into its successor's",
    edits: [
      [
        "storage/persister.ts",
        "const copy = new Persister();",
        "const copy: Persister = this.stateSize() >= 0 ? this : new Persister();",
      ],
    ],
    scripts: ["test/repo/contract.test.ts", "test/properties/engines.test.ts"],
    note: "only the labs' storage in memory is copied",
  },
  {
    name: "message-shares-the-log",
    bug: "a message holds an array that the log reuses, so its entries change after it was sent",
    edits: [
      [LOG, "export class RaftLog {", "const SHARED: Entry[] = [];\n\nexport class RaftLog {"],
      [
        LOG,
        "return this.#entries.slice(from, end - 1) as Entry[];",
        "SHARED.splice(0, Infinity, ...(this.#entries.slice(from, end - 1) as Entry[]));\n    return SHARED;",
      ],
    ],
    scripts: [...commits, "test/raft/pure.test.ts"],
    note: "the driver encodes a message before the log changes; only who keeps messages, as the tests of the core do, sees it",
  },
];
