// The lab tester's rule tests (see rule.ts) of lab 2D for the receiver of InstallSnapshot (Figure 13). A log is written
// as the terms of its entries. `load` gives the server under test a log, and `install` sends it a snapshot.
import { checkStoredSnapshot, takeSnapshot } from "./compaction.js";
import { elect, only } from "./leadership.js";
import { repeat, type Terms } from "./messages.js";
import { ELECTION_LIMIT_MS } from "./replica.js";
import type { Rule } from "./rule.js";
import type { Answer, Script } from "./script.js";
import {
  append,
  expectApplied,
  expectAppliedAtMost,
  expectFollower,
  expectLog,
  expectNoTimerReset,
  expectTermAfterRestart,
  expectTimerReset,
  expectToYield,
  FAR_AHEAD,
  load,
  newTerm,
  snapshotRequest,
} from "./steps.js";

/** The rules run in the order in which this file adds them. */
export const INSTALL_RULES: Rule[] = [];

/** The leader's log. */
const LOG: Terms = [1, 1, 2, 3, 4, 4];
const LAST_LOG_TERM = 4;
const LEADER_TERM = LAST_LOG_TERM + 1;
/** The leader's snapshot ends at this index, unless a test names another. */
const INSTALL_INDEX = 4;
const LOG_IN_SNAPSHOT = LOG.slice(0, INSTALL_INDEX);

/** Sends the server a snapshot of LOG, in a term that is newer than its own and than every term in LOG. */
function install(script: Script, index = INSTALL_INDEX): Promise<Answer> {
  return script.send(snapshotRequest(script, Math.max(LEADER_TERM, newTerm(script)), LOG, index));
}

/** Checks that the server accepts and applies the rest of LOG. */
async function expectToGoOn(script: Script, after: number): Promise<void> {
  const { isAccepted } = await append(script, newTerm(script), LOG, { after, commit: LOG.length });
  script.check(isAccepted, `${script.name} refused a request that follows index ${after}, which it has`);
  await expectApplied(script, LOG, LOG.length);
}

INSTALL_RULES.push({
  title: "a follower installs a snapshot that is ahead of its log",
  place: "Figure 13, steps 7 and 8",
  says: "The follower discards its log and sends the snapshot to applyCh. Its log and the entries that it applies continue after lastIncludedIndex.",
  async play(begin) {
    for (const { own, commit } of [
      { own: [], commit: 0 },
      { own: [1, 1], commit: 1 },
    ]) {
      const script = begin();
      await load(script, 1, own, { commit });
      await install(script);
      await expectApplied(script, LOG, INSTALL_INDEX);
      await expectLog(script, LOG_IN_SNAPSHOT);
      await expectToGoOn(script, INSTALL_INDEX);
    }
  },
});

INSTALL_RULES.push({
  title: "a snapshot replaces a log that conflicts with it",
  place: "Figure 13, step 7",
  says: "If the entry at lastIncludedIndex has another term than lastIncludedTerm, the follower discards its entire log.",
  async play(begin) {
    for (const length of [INSTALL_INDEX, INSTALL_INDEX + 3]) {
      const script = begin();
      await load(script, 1, repeat(1, length));
      await install(script);
      await expectLog(script, LOG_IN_SNAPSHOT);
      await expectApplied(script, LOG, INSTALL_INDEX);
    }
  },
});

INSTALL_RULES.push({
  title: "entries that follow a matching snapshot stay",
  place: "Figure 13, step 6",
  says: "If the follower has the snapshot's last entry, it keeps the entries after it. The leader may already have counted them.",
  async play(begin) {
    for (const ownSnapshot of [0, 2]) {
      const script = begin();
      await load(script, LAST_LOG_TERM, LOG, { commit: ownSnapshot });
      if (ownSnapshot > 0) {
        await expectApplied(script, LOG, ownSnapshot);
        takeSnapshot(script, ownSnapshot);
      }
      await install(script);
      await expectLog(script, LOG);
      await expectAppliedAtMost(script, LOG, INSTALL_INDEX);
      await expectToGoOn(script, LOG.length);
    }
  },
});

INSTALL_RULES.push({
  title: "an installed snapshot survives a restart",
  place: "Figure 13, step 5",
  says: "Before it replies, the follower saves the snapshot together with its new state.",
  async play(begin) {
    const script = begin();
    await load(script, LEADER_TERM, [1, 1]);
    const reply = await script.send(snapshotRequest(script, LEADER_TERM, LOG, INSTALL_INDEX));
    // `reply.disk` is what the server had stored when it replied.
    script.restart(reply.disk);
    checkStoredSnapshot(script, INSTALL_INDEX);
    await expectLog(script, LOG_IN_SNAPSHOT);
    await expectToGoOn(script, INSTALL_INDEX);
  },
});

INSTALL_RULES.push({
  title: "a late snapshot does not take the service back",
  place: "Figure 13, steps 5 and 6; Figure 2, lastApplied",
  says: "InstallSnapshot can arrive late or twice. A snapshot goes to applyCh only if it is ahead of what the server has applied, and it never replaces a newer one.",
  async play(begin) {
    const applied = INSTALL_INDEX + 1;
    for (const { hasSnapshot, restarts } of [
      { hasSnapshot: false, restarts: false },
      { hasSnapshot: true, restarts: false },
      { hasSnapshot: true, restarts: true },
    ]) {
      const script = begin();
      if (hasSnapshot) {
        await install(script, applied);
      } else {
        await load(script, LAST_LOG_TERM, LOG, { upTo: applied, commit: applied });
      }
      await expectApplied(script, LOG, applied);
      if (restarts) script.restart();

      // A late heartbeat must not lower commitIndex, on which the check of the snapshot may rely.
      await append(script, newTerm(script), LOG, { after: applied, upTo: applied, commit: 1 });

      // Neither an older snapshot nor an equal one may take the service back, or replace a newer stored snapshot.
      for (const index of [applied - 1, applied]) {
        await install(script, index);
        await expectAppliedAtMost(script, LOG, applied);
        if (hasSnapshot && !restarts) checkStoredSnapshot(script, applied);
      }
      await expectToGoOn(script, applied);
    }
  },
});

INSTALL_RULES.push({
  title: "a late snapshot() does not replace a newer snapshot",
  place: "Figure 13, step 5; §7",
  says: "The service may call snapshot() for an index that an installed snapshot already covers. The server ignores that call.",
  async play(begin) {
    const script = begin();
    await load(script, 2, LOG, { upTo: 2, commit: 2 });
    await expectApplied(script, LOG, 2);
    await install(script);
    takeSnapshot(script, 2);
    await expectLog(script, LOG_IN_SNAPSHOT);
    checkStoredSnapshot(script, INSTALL_INDEX);
    await expectToGoOn(script, INSTALL_INDEX);
  },
});

INSTALL_RULES.push({
  title: "an InstallSnapshot of an older term is ignored",
  place: "Figure 13, step 1",
  says: "If the request's term is below currentTerm, the server replies at once with its own term. Its log and its election timer stay as they are.",
  async play(begin) {
    const script = begin();
    await load(script, 6, [1]);
    const request = snapshotRequest(script, LEADER_TERM, LOG, INSTALL_INDEX);
    const { term } = await script.send(request);
    script.check(term === 6, `${script.name} was in term 6, and replied with term ${term}`);
    await expectNoTimerReset(script, request, "snapshots of an older term");
    await expectAppliedAtMost(script, LOG, 0);
    await expectLog(script, [1]);
  },
});

INSTALL_RULES.push({
  title: "InstallSnapshot counts as a message from the leader",
  place: "Figure 13; Figure 2, rules for all servers and for candidates",
  says: "As with AppendEntries, the receiver adopts and saves a newer term, becomes a follower, and resets its election timer.",
  async play(begin) {
    // A follower adopts and saves a newer term.
    const follower = begin();
    await install(follower);
    // The server already has this snapshot, so only the term changes.
    const term = newTerm(follower);
    const reply = await follower.send(snapshotRequest(follower, term, LOG, INSTALL_INDEX));
    follower.check(reply.term === term, `${follower.name} answered a request of term ${term} with term ${reply.term}`);
    await expectTermAfterRestart(follower, reply, term);

    // A follower resets its election timer.
    const waiting = begin();
    await expectTimerReset(
      waiting,
      snapshotRequest(waiting, LEADER_TERM, LOG, INSTALL_INDEX),
      "an InstallSnapshot from its leader",
    );

    // A candidate yields. A heartbeat first raises its term, so that it campaigns in a term that could follow LOG.
    const candidate = begin();
    await append(candidate, LAST_LOG_TERM);
    await expectToYield(candidate, (ownTerm) => snapshotRequest(candidate, ownTerm, LOG, INSTALL_INDEX));

    // A leader steps down. With `only()`, no peer answers it, so only the snapshot tells it of the newer term.
    const leader = begin();
    await append(leader, LAST_LOG_TERM);
    const leadership = await elect(leader, only());
    const newer = leadership.term + FAR_AHEAD;
    await leader.send(snapshotRequest(leader, newer, LOG, INSTALL_INDEX));
    await expectFollower(leader, newer);
  },
});

INSTALL_RULES.push({
  title: "a snapshot does not overtake entries on their way to applyCh",
  place: "Figure 13, step 8; Figure 2, lastApplied",
  says: "An applier that pauses between the entries of a batch can be interrupted by InstallSnapshot. The entries that the snapshot covers must not follow it on applyCh. Read lastApplied again after each pause, or send both from one place.",
  async play(begin) {
    const log = repeat(1, 20);
    const batch = log.length / 2;
    // The snapshot arrives at the instant of the first apply, or after a delay in milliseconds.
    for (const delay of ["first apply", 0, 5, 20] as const) {
      const script = begin();
      const firstApplied = new Promise<void>((resolve) => (script.server.onNextApply = resolve));
      await load(script, 1, log, { upTo: batch, commit: batch });
      if (delay === "first apply") {
        await Promise.race([firstApplied, script.sleep(ELECTION_LIMIT_MS)]);
      } else {
        await script.sleep(delay);
      }
      await script.send(snapshotRequest(script, newTerm(script), log, log.length));
      await expectApplied(script, log, log.length);
    }
  },
});
