import type { Mutant } from "./mutant.js";

const RESTORE = "server/backup/restore.ts";
const GROUPS = "server/backup/restore-groups.ts";
const DIRECTORIES = "server/backup/restore-directories.ts";
const REBASE = "kvraft/store/rebase.ts";
const stories = ["test/server/simulated/restore.test.ts"];
const files = ["test/server/restore-files.test.ts"];
const following = ["test/server/simulated/following-members.test.ts"];
const note = "the sweep of the mutants has neither restores nor remote clients";

/** Bugs in a restore, and in how a client follows its cluster. */
export const restoreMutants: readonly Mutant[] = [
  {
    name: "restore-fixed-step",
    bug: "a restore begins a fixed step above the backup, so a second one repeats revisions",
    edits: [[RESTORE, "Math.max(known + 1, nowMs * REVISIONS_PER_MS)", "known + 2e15"]],
    scripts: stories,
    note,
  },
  {
    name: "restore-floor-below-versions",
    bug: "the floor ignores versions that are above the revision",
    edits: [[REBASE, "highest = Math.max(highest, version);", "highest = Math.max(highest, version * 0);"]],
    scripts: files,
    note,
  },
  {
    name: "restore-keeps-versions",
    bug: "restored keys keep their versions",
    edits: [[REBASE, "version: floor, base: floor - (item.version - item.base)", ""]],
    scripts: stories,
    note,
  },
  {
    name: "restore-reuses-versions",
    bug: "new keys of a restored store begin at version 1",
    edits: [[REBASE, "[FORMAT, floor, floor, 0]", "[FORMAT, floor, 0, 0]"]],
    scripts: stories,
    note,
  },
  {
    name: "restore-claims-history",
    bug: "a restored store claims to have all history, so an old watch misses changes",
    edits: [[REBASE, "[FORMAT, floor, floor, 0]", "[FORMAT, floor, floor, floor]"]],
    scripts: stories,
    note,
  },
  {
    name: "restore-keeps-lease-term",
    bug: "a restored store keeps the old lease term, and ignores expiries",
    edits: [[REBASE, "leaseClockMs, 0, floor]", "leaseClockMs, store.leases.term, floor]"]],
    scripts: stories,
    note,
  },
  {
    name: "restore-commits-lost-reads",
    bug: "a transaction commits a range that it read before the restore",
    edits: [["kvraft/store/transactions.ts", "revision < keys.floor", "revision < -keys.floor"]],
    scripts: stories,
    note,
  },
  {
    name: "restore-keeps-sessions",
    bug: "a restored store keeps the sessions of the backup",
    edits: [
      [GROUPS, "const { header } = splitSessions(snapshot);", "const all = [...snapshot];"],
      [GROUPS, "yield header;", "yield* all.slice(0, splitSessions(all).ids.length > 0 ? 2 : 1);"],
    ],
    scripts: stories,
    note,
  },
  {
    name: "restore-keeps-custom-sessions",
    bug: "a program's group keeps the sessions of the backup",
    edits: [[GROUPS, "[EntryKind.end, id, null]", "[EntryKind.end, -id, null]"]],
    scripts: stories,
    note,
  },
  {
    name: "restore-keeps-members",
    bug: "a program's log keeps its entries of members",
    edits: [[GROUPS, "type === EntryType.members ?", "type < 0 ?"]],
    scripts: files,
    note,
  },
  {
    name: "restore-terms-fall",
    bug: "a program's log keeps the falling terms of Paxos",
    edits: [[GROUPS, "term = Math.max(term, written);", "term = written;"]],
    scripts: files,
    note,
  },
  {
    name: "restore-repeats-jobs",
    bug: "skipMissedJobs keeps the progress of jobs",
    edits: [[REBASE, "!dropped.has(fromByteString(item.key))", '!dropped.has("")']],
    scripts: stories,
    note,
  },
  {
    name: "restore-hides-users",
    bug: "the report omits the users",
    edits: [[RESTORE, "users: replayed.users,", "users: [],"]],
    scripts: stories,
    note,
  },
  {
    name: "restore-overwrites",
    bug: "a restore overwrites a directory with data",
    edits: [[DIRECTORIES, "format === UNFINISHED", "format !== undefined"]],
    scripts: files,
    note,
  },
  {
    name: "restore-leaves-remains",
    bug: "a restore that fails leaves its files",
    edits: [[DIRECTORIES, "await undo(directories).catch(() => {});", "await undo([]);"]],
    scripts: files,
    note,
  },
  {
    name: "restore-unmarked",
    bug: "a restore does not mark its directories as unfinished",
    edits: [[DIRECTORIES, "directory.create(IDENTITY,", "directory.create(`${IDENTITY}.x`,"]],
    scripts: files,
    note,
  },
  {
    name: "restore-holders-not-told",
    bug: "a client keeps its locks and leases in a restored cluster",
    edits: [["kvraft/client/renewed-leases.ts", "Array.from(this.#live))", "Array.from(this.#live).slice(0, 0))"]],
    scripts: stories,
    note,
  },
  {
    name: "restore-client-keeps-session",
    bug: "a client's first write after a restore goes to its old session",
    edits: [["kvraft/client/clerks.ts", "this.#batchers.retireSessions();", ""]],
    scripts: stories,
    note,
  },
  {
    name: "restore-client-goes-back",
    bug: "a client returns to the cluster as it was before a restore",
    edits: [
      [
        "server/protocol/instance.ts",
        "before === id || this.#left.has(id) || floorOf(id) < floorOf(before ?? null)",
        "before === id || floorOf(id) < 0",
      ],
    ],
    scripts: stories,
    note,
  },
  {
    name: "idle-client-left-behind",
    bug: "an idle client does not poll for the members",
    edits: [
      ["server/client/discovery.ts", "    this.#recheckLater();\n    this.#poll();\n", "    this.#recheckLater();\n"],
    ],
    scripts: following,
    note,
  },
];
