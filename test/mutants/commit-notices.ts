import type { Edit, Mutant } from "./mutant.js";

const NOTICES = "consensus/core/commit-notices.ts";

const mutant = (name: string, bug: string, edit: Edit): Mutant => ({
  name,
  bug,
  edits: [edit],
  scripts: ["test/raft/commit-notices.test.ts"],
});

/** Bugs in the commit notices, which keep followers current while they serve reads and watches. */
export const commitNoticeMutants: readonly Mutant[] = [
  mutant("read-index-starts-no-notices", "watchers on followers hear of a commit only with the next heartbeat", [
    "kvraft/server/server.ts",
    "this.raft.announceCommits?.(ANNOUNCE_COMMITS_MS);",
    "",
  ]),
  mutant("notice-has-no-timer", "a busy leader does not announce its last commit", [
    "consensus/core/server-core.ts",
    ", state.notices.dueAt);",
    ");",
  ]),
  mutant("notices-never-linger", "a busy leader follows every append with an empty one", [
    NOTICES,
    "BUSY_MS = 20",
    "BUSY_MS = 0",
  ]),
  mutant("notices-never-end", "one ReadIndex query turns commit notices on forever", [
    NOTICES,
    "Math.max(this.until, until)",
    "until + Infinity",
  ]),
  mutant("notices-with-deferral", "the leader batches entries for a follower that serves watches", [
    "consensus/core/deferred-replication.ts",
    "  if (leader.now < leader.notices.until) return;\n",
    "",
  ]),
  mutant("skipped-acceptor-gets-no-notice", "an acceptor waits for a heartbeat to fetch the values that it missed", [
    "paxos/core/leader.ts",
    "acceptor.sentCommit >= acceptor.skippedTo",
    "acceptor.sentCommit >= 0",
  ]),
];
