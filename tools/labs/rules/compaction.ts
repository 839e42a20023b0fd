// The lab tester's rule tests (see rule.ts) of lab 2D for a server that takes a snapshot of its own log. They need no
// InstallSnapshot.
import { APPLY_MS } from "./calibrate.js";
import { expectVotesByLog } from "./follower-log.js";
import { elect, only } from "./leadership.js";
import { indexOfSnapshot, repeat, snapshotAt, type Terms } from "./messages.js";
import { ELECTION_LIMIT_MS } from "./replica.js";
import type { Rule } from "./rule.js";
import type { Script } from "./script.js";
import { append, expectApplied, expectAppliedAtMost, expectLog, load, loadTwin, newTerm } from "./steps.js";

/** The rules run in the order in which this file adds them. */
export const COMPACTION_RULES: Rule[] = [];

export const SNAPSHOT_INDEX = 30;
/**
 * A log, written as the term of each entry. The term changes just before and just after the snapshot's index, so that a
 * lookup which is off by one shows.
 */
export const LONG_LOG: Terms = [...repeat(1, SNAPSHOT_INDEX - 1), 2, 3, 3, 3];

/** Takes a snapshot as the service does. */
export function takeSnapshot(script: Script, index: number): void {
  script.transcript.note(`the service calls snapshot() on ${script.name} with index ${index}`);
  script.server.raft.snapshot(index, snapshotAt(index));
}

/** Gives a new server `log`, and lets it apply the entries up to SNAPSHOT_INDEX. */
async function loadAndApply(script: Script, log: Terms): Promise<void> {
  await load(script, 5, log, { commit: SNAPSHOT_INDEX });
  const isApplied = await script.until(ELECTION_LIMIT_MS, () => script.server.appliedIndex >= SNAPSHOT_INDEX);
  script.require(isApplied, `${script.name} did not apply its committed entries`);
}

/** Gives a new server `log`, with a snapshot at SNAPSHOT_INDEX. */
export async function loadAndCompact(script: Script, log = LONG_LOG): Promise<void> {
  await loadAndApply(script, log);
  takeSnapshot(script, SNAPSHOT_INDEX);
  await script.until(APPLY_MS, () => script.server.persister.readSnapshot() !== null);
}

/** Checks that the persister holds the snapshot at `index`. */
export function checkStoredSnapshot(script: Script, index: number): void {
  const bytes = script.server.persister.readSnapshot();
  const stored = indexOfSnapshot(bytes);
  const found = bytes === null ? "none" : stored === null ? "other bytes" : `the one at index ${stored}`;
  script.check(
    stored === index,
    `${script.name}'s persister should hold the snapshot at index ${index}, but holds ${found}`,
  );
}

COMPACTION_RULES.push({
  title: "snapshot() saves the snapshot and discards the entries in it",
  place: "§7, Figure 12",
  says: "A server drops its log up to the snapshot's index, and saves the shorter state together with the snapshot.",
  async play(begin) {
    const script = begin();
    const { persister } = script.server;
    await loadAndApply(script, LONG_LOG);
    const before = persister.raftStateSize();
    takeSnapshot(script, SNAPSHOT_INDEX);
    const hasShrunk = await script.until(APPLY_MS, () => persister.raftStateSize() < before);
    const sizes = `${before} bytes before the snapshot, and ${persister.raftStateSize()} after it`;
    script.check(hasShrunk, `${script.name}'s saved state took ${sizes}`);
    checkStoredSnapshot(script, SNAPSHOT_INDEX);
  },
});

COMPACTION_RULES.push({
  title: "entries keep their indexes after a snapshot",
  place: "§7, Figure 12",
  says: "The entries after a snapshot stay in the log. The index and term of its last entry remain for the consistency check.",
  async play(begin) {
    const replaced = [...LONG_LOG.slice(0, SNAPSHOT_INDEX), 4, 4];
    const cases: readonly (readonly [log: Terms, after: number])[] = [
      [LONG_LOG, LONG_LOG.length],
      [[...LONG_LOG, 4], SNAPSHOT_INDEX],
      [replaced, SNAPSHOT_INDEX],
    ];
    for (const [log, after] of cases) {
      const script = begin();
      await loadAndCompact(script);
      const { isAccepted } = await append(script, newTerm(script), log, { after, commit: SNAPSHOT_INDEX + 1 });
      script.check(isAccepted, `${script.name} refused a request that follows index ${after}, which it has`);
      await expectApplied(script, log, SNAPSHOT_INDEX + 1);
      takeSnapshot(script, SNAPSHOT_INDEX + 1);
      await expectLog(script, log);
      checkStoredSnapshot(script, SNAPSHOT_INDEX + 1);
    }
    const script = begin();
    await loadAndCompact(script);
    const { isAccepted } = await append(script, newTerm(script), replaced, { after: replaced.length });
    script.check(!isAccepted, `${script.name} accepted a request that follows an entry which it does not have`);
  },
});

COMPACTION_RULES.push({
  title: "a request that starts inside the snapshot does no harm",
  place: "Figure 2, AppendEntries RPC; §7",
  says: "A late request can have a prevLogIndex below the snapshot's index. The follower refuses it, or skips the entries that the snapshot covers.",
  async play(begin) {
    const longer = [...LONG_LOG, 4];
    for (const [after, upTo] of [
      [0, 2],
      [10, 10],
      [SNAPSHOT_INDEX - 1, longer.length],
      [5, longer.length],
    ] as const) {
      const script = begin();
      await loadAndCompact(script);
      const { isAccepted } = await append(script, newTerm(script), longer, { after, upTo });
      const log = isAccepted && upTo === longer.length ? longer : LONG_LOG;
      await expectLog(script, log);
      await load(script, newTerm(script), log, { after: log.length, commit: log.length });
      await expectApplied(script, log, log.length);
    }
  },
});

COMPACTION_RULES.push({
  title: "a snapshot of the whole log still counts in elections",
  place: "§5.4.1, §7",
  says: "If no entry follows the snapshot, its last index and term stand for the end of the log, for a candidate and for a voter.",
  async play(begin) {
    const log = LONG_LOG.slice(0, SNAPSHOT_INDEX);
    const script = begin();
    await loadAndCompact(script, log);
    await expectLog(script, log);
    await expectVotesByLog(begin, log, (voter) => loadAndCompact(voter, log));
  },
});

COMPACTION_RULES.push({
  title: "a server restarts from its snapshot",
  place: "§7",
  says: "The snapshot's last index and term are persistent state. The service reads the snapshot itself, so applying resumes after that index.",
  async play(begin) {
    for (const log of [LONG_LOG, LONG_LOG.slice(0, SNAPSHOT_INDEX)]) {
      const script = begin();
      await loadAndCompact(script, log);
      script.restart();
      await expectLog(script, log);
      // The server has saved its state again by now.
      script.restart();
      checkStoredSnapshot(script, SNAPSHOT_INDEX);
      await expectAppliedAtMost(script, log, SNAPSHOT_INDEX);
      const longer = [...log, 4];
      await load(script, newTerm(script), longer, { after: log.length, commit: longer.length });
      await expectApplied(script, longer, longer.length);
    }
  },
});

COMPACTION_RULES.push({
  title: "a leader goes on after a snapshot",
  place: "Figure 2, rules for leaders; §7",
  says: "start(), nextIndex and commitIndex count from the first entry ever, not from the first one that the log still holds.",
  async play(begin) {
    const script = begin();
    await loadAndCompact(script);
    // A twin is another instance of the student's Raft, which answers for a peer. `only` names the peers that answer.
    for (const peer of script.peers) await loadTwin(script, peer, LONG_LOG);
    const leader = await elect(script, only(0, 2), LONG_LOG);
    const index = leader.startCommands(1);
    script.check(
      index > LONG_LOG.length,
      `${script.name} has ${LONG_LOG.length} entries, but start() returned index ${index}`,
    );
    await leader.expectReplicated(index);
    await leader.expectCommit(index);
    takeSnapshot(script, index);
    await leader.expectFollowersToApply(leader.startCommands(2));
  },
});
