import type { Mutant } from "./mutant.js";

const APPLY = "consensus/apply-channel.ts";
const COMMANDS = "service/client/command-batcher.ts";
const CORE = "consensus/core/server-core.ts";
const DRIVER = "consensus/driver.ts";
const GROUP = "server/group/group.ts";
const RESIGNATION = "server/group/step-down.ts";
const SERVER = "service/server/server.ts";
const WATCH = "server/group/disk-watch.ts";
const WRITES = "consensus/core/disk-writes.ts";

const lost = ["test/server/simulated/lost-files.test.ts", "test/server/simulated/old-copies.test.ts"];
const load = ["test/server/simulated/load.test.ts"];
const watch = ["test/server/simulated/disk-watch.test.ts"];
const writes = ["test/raft/disk-writes.test.ts"];
const applied = ["test/consensus/apply-channel.test.ts"];
const shortages = ["test/storage/shortages.test.ts"];
const faults = ["test/consensus/driver-faults.test.ts"];

const largest = ["test/server/simulated/largest.test.ts"];

/** Bugs that show only if the simulation charges for bytes, CPU time and files. */
export const stressMutants: readonly Mutant[] = [
  // ---- missing files ----
  {
    name: "missing-log-begun-anew",
    bug: "a server whose log or log tail is missing continues with what is left",
    edits: [
      [
        "storage/open.ts",
        "const isMissing = (names.segments.at(-1) ?? 0) < witness.newest;",
        "const isMissing = witness.newest < 0;",
      ],
    ],
    scripts: lost,
  },
  {
    name: "noted-before-it-is-there",
    bug: "a node records a log file before it exists, so after a power loss it reports the file as lost",
    edits: [
      [
        "storage/wal.ts",
        "    const { segment, file } = await createSegment(this.#directory, this.#tools, sequence + 1, base);\n",
        "    await this.#tools.noteSegment(sequence + 1);\n" +
          "    const { segment, file } = await createSegment(this.#directory, this.#tools, sequence + 1, base);\n",
      ],
    ],
    scripts: ["test/server/simulated/power-loss.test.ts"],
  },
  {
    name: "votes-before-its-copy",
    bug: "a node whose log is replaced takes part as if it had forgotten nothing",
    edits: [["server/identity/identity.ts", "incarnation, admitted: false, groups: Object", "groups: Object"]],
    scripts: lost,
  },
  {
    name: "copy-starves-under-load",
    bug: "lost data are replaced only at a moment in which all others have everything",
    edits: [["server/identity/admission.ts", "matchIndex >= target.index", "matchIndex >= leader.commitIndex"]],
    scripts: lost,
  },
  {
    name: "lost-nodes-wait-for-each-other",
    bug: "of two nodes that have lost their data each waits until the other has all of it",
    edits: [["server/identity/admission.ts", "status?.isAdmitted !== false", "status !== undefined"]],
    scripts: lost,
  },
  {
    name: "amnesia-taken-for-an-old-answer",
    bug: "a leader trusts a follower's earlier acknowledgement, although the follower reports a shorter log",
    edits: [
      ["consensus/core/server-state.ts", "if (seq <= progress.matchSeq) return false;", "if (seq > 0) return false;"],
    ],
    scripts: ["test/raft/replication.test.ts", "test/paxos/restarts.test.ts"],
  },
  {
    name: "late-answer-taken-for-amnesia",
    bug: "a leader mistakes a reordered reply for data loss on the follower",
    edits: [["consensus/core/server-state.ts", "if (seq <= progress.matchSeq) return false;", ""]],
    scripts: ["test/raft/replication.test.ts", "test/paxos/restarts.test.ts"],
  },
  {
    name: "lost-votes-count",
    bug: "a Paxos leader counts votes that the acceptor has lost since",
    edits: [
      [
        "paxos/core/leader.ts",
        "if (isShort && state.detectDataLoss(acceptor, message.seq)) forgetVotes(state, acceptor);",
        "",
      ],
    ],
    scripts: ["test/paxos/restarts.test.ts"],
  },
  // ---- leadership ----
  {
    name: "busy-node-blames-its-disk",
    bug: "a busy node declares its disk hung before it has processed the disk's completions",
    edits: [
      [WATCH, '"syncs" | "waitingWrites" | "busyBytes"', '"syncs" | "waitingWrites" | "busyBytes" | "oldestWaitMs"'],
      [WATCH, "if (idlePolls * POLL_INTERVAL_MS > ", "if (idlePolls > 0 && stats().oldestWaitMs > "],
    ],
    scripts: watch,
  },
  {
    name: "slow-disk-taken-for-a-hanging-one",
    bug: "a disk that needs more than an election timeout for one write counts as hanging",
    edits: [[WATCH, "HANG_TIMEOUT_MS + busyBytes / MIN_BYTES_PER_MS", "1000"]],
    scripts: watch,
  },
  {
    name: "large-write-taken-for-a-hanging-disk",
    bug: "a disk gets no more time for a large write than for a small one",
    edits: [[WATCH, "HANG_TIMEOUT_MS + busyBytes / MIN_BYTES_PER_MS", "HANG_TIMEOUT_MS"]],
    scripts: watch,
  },
  {
    name: "heartbeats-wait-for-the-disk",
    bug: "followers answer no heartbeat while they store a large value, and the leader takes them for dead",
    edits: [
      [
        "consensus/core/server-state.ts",
        'this.effects.push({ type: "reply", after: this.#hardStateWrite, request, message });',
        "this.reply(request, message);",
      ],
    ],
    scripts: watch,
  },
  {
    name: "leads-no-more-though-nobody-else-can",
    bug: "a leader with a bad disk steps down although the others have no majority",
    edits: [
      [RESIGNATION, "this.#isResigning || !this.#isReplaceable()) return;", "this.#isResigning) return;"],
      [
        RESIGNATION,
        "if (this.#isReplaceable(this.#log.status().durableIndex)) this.#log.stepDown();",
        "this.#log.stepDown();",
      ],
    ],
    scripts: watch,
  },
  {
    name: "leadership-for-a-dead-node",
    bug: "leadership is transferred to the longest log, even if that server does not reply",
    edits: [[CORE, "      if (!this.state.isActive(follower)) continue;\n", ""]],
    scripts: watch,
  },
  {
    name: "cut-off-server-asks-without-a-pause",
    bug: "a partitioned server requests votes at the heartbeat rate, forever",
    edits: [[CORE, "    state.voteBackoffMs *= 2;\n", ""]],
    scripts: ["test/raft/prevote.test.ts"],
    quick: true,
  },
  // ---- load ----
  {
    name: "slow-taken-for-lost",
    bug: "messages without a reply yet are resent over TCP",
    edits: [[GROUP, "lossyNetwork: false", "lossyNetwork: true"]],
    scripts: load,
  },
  {
    name: "heartbeats-behind-bulk",
    bug: "heartbeats wait in a queue behind large appends",
    edits: [["server/peers/peers.ts", "/\\.(AppendEntries|InstallSnapshot|Accept|Learn)$/", "/\\.(\\w+)$/"]],
    scripts: load,
  },
  {
    name: "busy-socket-keeps-its-turn",
    bug: "a node reads all of a client's input before it runs its timers, so its heartbeats are late",
    edits: [["transport/channel.ts", "const YIELD_BYTES = 256 << 10;", "const YIELD_BYTES = Infinity;"]],
    scripts: load,
  },
  {
    name: "log-dropped-at-once",
    bug: "a leader retains no log before its snapshot, so a follower that was briefly down needs the whole state",
    edits: [[GROUP, "NETWORK, keptLogBytes,", "NETWORK, keptLogBytes: 0,"]],
    scripts: load,
  },
  {
    name: "repeated-request-logged-again",
    bug: "a request that is repeated while it waits becomes a second entry in the log",
    edits: [[SERVER, "    if (isRepeated && known.gaps === gaps) return known.reply;\n", ""]],
    scripts: ["test/kvraft/batching.test.ts"],
  },
  {
    name: "nobody-makes-room",
    bug: "if all sessions are in use, their owners keep them, and other clients wait until one is idle",
    edits: [
      [
        SERVER,
        "if (reply[0] !== Status.ok || !this.#queue.takeReleaseRequest()) return reply;",
        "if (reply.length > 0) return reply;",
      ],
    ],
    scripts: load,
  },
  {
    name: "large-answer-fails-its-neighbours",
    bug: "one result that exceeds the message size fails all calls in its batch",
    edits: [[COMMANDS, "      if (!isReplyTooLarge(error)) throw error;\n", "      throw error;\n"]],
    scripts: load,
  },
  {
    name: "all-answers-in-one-reply",
    bug: "results go into one reply, however large it gets",
    edits: [["service/results.ts", "i > 0 && bytes > MAX_REPLY_BYTES", "false"]],
    scripts: ["test/service/service.test.ts"],
  },
  {
    name: "each-write-looks-at-all",
    bug: "each new write scans all pending writes",
    edits: [[WRITES, "      if (pending.lastIndex < firstIndex) break;\n", ""]],
    scripts: writes,
  },
  {
    name: "each-write-moves-all",
    bug: "each completed write shifts all pending writes",
    edits: [
      ["runtime/queue.ts", "    this.#length--;\n", "    this.#length--;\n    this.#ring = this.#ring.slice();\n"],
    ],
    scripts: writes,
  },
  {
    name: "apply-without-a-pause",
    bug: "a slow state machine never yields to the event loop",
    edits: [[APPLY, "const TIME_SLICE_MS = 5;", "const TIME_SLICE_MS = 5000;"]],
    scripts: applied,
    quick: true,
  },
  {
    name: "commit-ends-the-pause",
    bug: "new entries cut short the state machine's yield to the event loop",
    edits: [[APPLY, "if (this.#waiter === null || this.#isYielding) return;", "if (this.#waiter === null) return;"]],
    scripts: applied,
    quick: true,
  },
  // ---- snapshots ----
  {
    name: "one-chunk-at-a-time",
    bug: "a snapshot's next chunk waits for the reply to the previous one, which leaves the link idle",
    edits: [["consensus/core/window.ts", "      this.#isPipelining = true;\n", ""]],
    scripts: load,
  },
  {
    name: "installed-snapshot-not-counted",
    bug: "a server that has installed a snapshot immediately takes another one",
    edits: [["service/server/rsm.ts", "    this.#snapshotBytes = data.length;\n", ""]],
    scripts: ["test/service/rsm-snapshots.test.ts"],
  },
  {
    name: "each-snapshot-begins-the-transfer-anew",
    bug: "a snapshot transfer restarts with each newer snapshot, and never completes under load",
    edits: [
      [
        "raft/core/leader.ts",
        "(progress.offset === 0 && progress.snapshot !== state.snapshot)",
        "progress.snapshot !== state.snapshot",
      ],
    ],
    scripts: ["test/tools/sweep/stress.test.ts"],
  },
  {
    name: "overtaken-snapshot-stays",
    bug: "a local snapshot that an installed one has superseded stays on the disk",
    edits: [["storage/snapshots.ts", "if (index <= (this.newest?.index ?? 0)) await", "if (index < 0) await"]],
    scripts: ["test/storage/storage.test.ts"],
  },
  {
    name: "entry-fits-into-no-message",
    bug: "a command that is larger than a message enters the leader's log, where it blocks everything behind it",
    edits: [[DRIVER, "if (bytes.length > this.#maxEntryBytes) {", "if (bytes.length > Infinity) {"]],
    scripts: largest,
  },
  {
    name: "refusal-leaves-a-doubt",
    bug: "a command that the leader's log cannot take fails as if it might have been applied",
    edits: [
      [
        "service/server/refusals.ts",
        "  if (error instanceof EncodeError) return [Status.refused, log.id, error.message];\n",
        "",
      ],
    ],
    scripts: largest,
  },
  // ---- the disk, and memory ----
  {
    name: "too-many-files-fail-the-disk",
    bug: "a process with too many open files takes its disk for a failed one",
    edits: [
      ["storage/errors.ts", '  EMFILE: "this process has too many open files; raise its limit (ulimit -n)",\n', ""],
    ],
    scripts: shortages,
  },
  {
    name: "no-space-to-remove-fails-the-disk",
    bug: "a full disk that cannot even remove a name counts as a failed one",
    edits: [
      [
        "storage/files.ts",
        "await this.retryable(() => this.disk.remove(this.pathOf(name)).catch(ignoreAbsence));",
        "await this.disk.remove(this.pathOf(name)).catch(ignoreAbsence);",
      ],
    ],
    scripts: shortages,
  },
  {
    name: "storage-fails-in-silence",
    bug: "a server without onFailure just ends when its storage fails",
    edits: [[DRIVER, "      if (this.#onFailure === undefined) void Promise.reject(failure);\n", ""]],
    scripts: faults,
  },
  {
    name: "log-keeps-whole-arenas",
    bug: "each entry retains the whole buffer in which it was encoded",
    edits: [[DRIVER, "this.#entryBytes.own(bytes)", "bytes"]],
    scripts: faults,
  },
];
