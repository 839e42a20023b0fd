// The lab tester's rule tests (see rule.ts) of lab 2D for InstallSnapshot (Figure 13): first its receiver, then its
// sender. A log is written as the terms of its entries. The server under test has the peers S0 and S2, and `only` names
// those that answer it. `script.followers` decides the fate of each call that it makes as a leader: "answer", "lose",
// or "hold" the reply until `release`. A leader without a majority may step down, so tests check `isLeader` before
// `leader.start(count)`, which starts that many commands.
import { checkStoredSnapshot, loadAndCompact, LONG_LOG, SNAPSHOT_INDEX, takeSnapshot } from "./compaction.js";
import { elect, type Leadership, only } from "./leadership.js";
import { indexOfSnapshot, repeat, termAt, type Terms } from "./messages.js";
import { ELECTION_LIMIT_MS } from "./replica.js";
import type { Rule } from "./rule.js";
import type { Answer, Call, Fate, Script } from "./script.js";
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
  loadTwin,
  newTerm,
  raiseTermOfPeer,
  snapshotRequest,
} from "./steps.js";

/**
 * The leader's log in the tests of the receiver, and the index of the snapshot that it sends. The tests of the sender
 * use `LONG_LOG` and `SNAPSHOT_INDEX` instead.
 */
const LOG: Terms = [1, 1, 2, 3, 4, 4];
const INSTALL_INDEX = 4;
const COVERED = LOG.slice(0, INSTALL_INDEX);
/** Long enough for a leader that steps back by one entry per heartbeat. */
const BACKTRACK_LIMIT_MS = 4 * ELECTION_LIMIT_MS;

/** Sends the server a snapshot of LOG, in a term that is newer than its own and than every term in LOG. */
function install(script: Script, index = INSTALL_INDEX): Promise<Answer> {
  return script.send(snapshotRequest(script, Math.max(5, newTerm(script)), LOG, index));
}

/** Checks that the server accepts and applies the rest of LOG. */
async function expectToGoOn(script: Script, after: number): Promise<void> {
  const { isAccepted } = await append(script, newTerm(script), LOG, { after, commit: LOG.length });
  script.check(isAccepted, `${script.name} refused a request that follows index ${after}, which it has`);
  await expectApplied(script, LOG, LOG.length);
}

const installs: Rule = {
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
      await expectLog(script, COVERED);
      await expectToGoOn(script, INSTALL_INDEX);
    }
  },
};

const replacesConflictingLog: Rule = {
  title: "a snapshot replaces a log that conflicts with it",
  place: "Figure 13, step 7",
  says: "If the entry at lastIncludedIndex has another term than lastIncludedTerm, the follower discards its entire log.",
  async play(begin) {
    for (const length of [INSTALL_INDEX, INSTALL_INDEX + 3]) {
      const script = begin();
      await load(script, 1, repeat(1, length));
      await install(script);
      await expectLog(script, COVERED);
      await expectApplied(script, LOG, INSTALL_INDEX);
    }
  },
};

const keepsMatchingSuffix: Rule = {
  title: "entries that follow a matching snapshot stay",
  place: "Figure 13, step 6",
  says: "If the follower has the snapshot's last entry, it keeps the entries after it. The leader may already have counted them.",
  async play(begin) {
    for (const ownSnapshot of [0, 2]) {
      const script = begin();
      await load(script, 4, LOG, { commit: ownSnapshot });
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
};

const neverStepsBack: Rule = {
  title: "a late snapshot does not take the service back",
  place: "Figure 13, steps 5 and 6; Figure 2, lastApplied",
  says: "InstallSnapshot can arrive late or twice. A snapshot goes to applyCh only if it is ahead of what the server has applied, and it never replaces a newer one.",
  async play(begin) {
    for (const source of ["entries", "a snapshot", "a snapshot, and a restart"]) {
      const script = begin();
      if (source === "entries") {
        await load(script, 4, LOG, { upTo: INSTALL_INDEX + 1, commit: INSTALL_INDEX + 1 });
      } else {
        await install(script, INSTALL_INDEX + 1);
      }
      await expectApplied(script, LOG, INSTALL_INDEX + 1);
      if (source === "a snapshot, and a restart") script.restart();
      // A late heartbeat must not lower commitIndex, on which the check of the snapshot may rely.
      await append(script, newTerm(script), LOG, { after: INSTALL_INDEX + 1, upTo: INSTALL_INDEX + 1, commit: 1 });
      for (const index of [INSTALL_INDEX, INSTALL_INDEX + 1]) {
        await install(script, index);
        await expectAppliedAtMost(script, LOG, INSTALL_INDEX + 1);
        if (source === "a snapshot") checkStoredSnapshot(script, INSTALL_INDEX + 1);
      }
      await expectToGoOn(script, INSTALL_INDEX + 1);
    }
  },
};

const savesSnapshot: Rule = {
  title: "an installed snapshot survives a restart",
  place: "Figure 13, step 5",
  says: "Before it replies, the follower saves the snapshot together with its new state.",
  async play(begin) {
    const script = begin();
    await load(script, 5, [1, 1]);
    const reply = await script.send(snapshotRequest(script, 5, LOG, INSTALL_INDEX));
    // `reply.disk` is what the server had stored when it replied.
    script.restart(reply.disk);
    checkStoredSnapshot(script, INSTALL_INDEX);
    await expectLog(script, COVERED);
    await expectToGoOn(script, INSTALL_INDEX);
  },
};

const ignoresLateSnapshotCall: Rule = {
  title: "a late snapshot() does not replace a newer snapshot",
  place: "Figure 13, step 5; §7",
  says: "The service may call snapshot() for an index that an installed snapshot already covers. The server ignores that call.",
  async play(begin) {
    const script = begin();
    await load(script, 2, LOG, { upTo: 2, commit: 2 });
    await expectApplied(script, LOG, 2);
    await install(script);
    takeSnapshot(script, 2);
    await expectLog(script, COVERED);
    checkStoredSnapshot(script, INSTALL_INDEX);
    await expectToGoOn(script, INSTALL_INDEX);
  },
};

const refusesOldTerm: Rule = {
  title: "an InstallSnapshot of an older term is ignored",
  place: "Figure 13, step 1",
  says: "If the request's term is below currentTerm, the server replies at once with its own term. Its log and its election timer stay as they are.",
  async play(begin) {
    const script = begin();
    await load(script, 6, [1]);
    const request = snapshotRequest(script, 5, LOG, INSTALL_INDEX);
    const { term } = await script.send(request);
    script.check(term === 6, `${script.name} was in term 6, and replied with term ${term}`);
    await expectNoTimerReset(script, request, "snapshots of an older term");
    await expectAppliedAtMost(script, LOG, 0);
    await expectLog(script, [1]);
  },
};

const countsAsLeader: Rule = {
  title: "InstallSnapshot counts as a message from the leader",
  place: "Figure 13; Figure 2, rules for all servers and for candidates",
  says: "As with AppendEntries, the receiver adopts and saves a newer term, becomes a follower, and resets its election timer.",
  async play(begin) {
    const follower = begin();
    await install(follower);
    // The server already has this snapshot, so only the term changes.
    const term = newTerm(follower);
    const reply = await follower.send(snapshotRequest(follower, term, LOG, INSTALL_INDEX));
    follower.check(reply.term === term, `${follower.name} answered a request of term ${term} with term ${reply.term}`);
    await expectTermAfterRestart(follower, reply, term);

    const waiting = begin();
    await expectTimerReset(
      waiting,
      snapshotRequest(waiting, 5, LOG, INSTALL_INDEX),
      "an InstallSnapshot from its leader",
    );

    const candidate = begin();
    await append(candidate, 4);
    await expectToYield(candidate, (ownTerm) => snapshotRequest(candidate, ownTerm, LOG, INSTALL_INDEX));

    const leader = begin();
    await append(leader, 4);
    const newer = (await elect(leader, only())).term + FAR_AHEAD;
    await leader.send(snapshotRequest(leader, newer, LOG, INSTALL_INDEX));
    await expectFollower(leader, newer);
  },
};

const overtakesNoEntry: Rule = {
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
};

/**
 * Makes the server a leader with a snapshot. S0 has its log, and S2 has `behind`. `fate` decides about snapshots for
 * S2.
 */
async function leadWithSnapshot(script: Script, behind: Terms, fate: () => Fate): Promise<Leadership> {
  await loadTwin(script, 0, LONG_LOG);
  await loadTwin(script, 2, behind);
  return elect(script, (_, request) => (request?.rpc === "InstallSnapshot" ? fate() : "answer"), LONG_LOG);
}

async function awaitSnapshotCall(script: Script): Promise<Call | undefined> {
  const find = (): Call | undefined => script.calls.find(({ request }) => request.rpc === "InstallSnapshot");
  await script.until(BACKTRACK_LIMIT_MS, () => find() !== undefined);
  return find();
}

/** Returns a leader whose first snapshot for S2 has this fate. */
async function sendFirstSnapshot(script: Script, fate: Fate): Promise<Leadership> {
  await loadAndCompact(script);
  const leader = await leadWithSnapshot(script, [], () => fate);
  script.require((await awaitSnapshotCall(script)) !== undefined, `${script.name} sent no InstallSnapshot`);
  return leader;
}

const sendsSnapshot: Rule = {
  title: "a leader sends its snapshot in place of discarded entries",
  place: "§7; Figure 13, arguments",
  says: "If a follower needs an entry that the leader has discarded, the leader sends its stored snapshot with the index and term of its last entry. That snapshot may date from before a restart, or come from an earlier leader.",
  async play(begin) {
    for (const source of ["snapshot()", "snapshot(), and a restart", "an earlier leader"]) {
      const script = begin();
      const { name } = script;
      if (source === "an earlier leader") {
        await script.send(snapshotRequest(script, 5, LONG_LOG, SNAPSHOT_INDEX));
        await load(script, 5, LONG_LOG, { after: SNAPSHOT_INDEX, commit: SNAPSHOT_INDEX });
      } else {
        await loadAndCompact(script);
      }
      if (source === "snapshot(), and a restart") script.restart();
      const { term } = await leadWithSnapshot(script, [], () => "lose");
      const call = await awaitSnapshotCall(script);
      // The report needs only the messages to S2.
      script.transcript.keepOnly(2);
      if (call?.request.rpc !== "InstallSnapshot") {
        return script.check(false, `${name} sent no InstallSnapshot to S2, whose log is empty`);
      }
      const { lastIncludedIndex, lastIncludedTerm, data } = call.request;
      const lastTerm = termAt(LONG_LOG, SNAPSHOT_INDEX);
      script.check(
        call.request.term === term,
        `${name} leads term ${term}, but sent a snapshot in term ${call.request.term}`,
        call,
      );
      script.check(
        lastIncludedIndex === SNAPSHOT_INDEX && lastIncludedTerm === lastTerm,
        `${name}'s snapshot ends at index ${SNAPSHOT_INDEX} of term ${lastTerm}, but it sent index ${lastIncludedIndex} of term ${lastIncludedTerm}`,
        call,
      );
      script.check(
        indexOfSnapshot(data) === SNAPSHOT_INDEX,
        `${name} sent other bytes than those of its snapshot`,
        call,
      );
    }
  },
};

const continuesWithEntries: Rule = {
  title: "entries follow the snapshot",
  place: "§7; Figure 2, rules for leaders",
  says: "After the reply to InstallSnapshot, the leader continues at lastIncludedIndex + 1. Without a reply it tries again.",
  async play(begin) {
    const prefixes = [0, SNAPSHOT_INDEX - 1, SNAPSHOT_INDEX].map((length) => LONG_LOG.slice(0, length));
    for (const behind of [...prefixes, repeat(1, LONG_LOG.length + 2)]) {
      const script = begin();
      await loadAndCompact(script);
      const leader = await leadWithSnapshot(script, behind, () => "answer");
      await leader.expectFollowersToApply(leader.start());
    }

    const script = begin();
    const leader = await sendFirstSnapshot(script, "lose");
    script.transcript.note("the first InstallSnapshot is lost");
    script.followers = only(0, 2);
    await leader.expectFollowersToApply(leader.start());
  },
};

const confirmsOnlySnapshot: Rule = {
  title: "the reply to InstallSnapshot confirms only the snapshot",
  place: "Figure 2, rules for leaders; §7",
  says: "The reply raises matchIndex to the request's lastIncludedIndex, and no further. It counts only in the term of the request.",
  async play(begin) {
    for (const isReelected of [false, true]) {
      const script = begin();
      let leader = await sendFirstSnapshot(script, "hold");
      script.followers = only();
      if (isReelected) {
        await append(script, newTerm(script));
        leader = await elect(script, only(), LONG_LOG);
      }
      if (script.isLeader) leader.start(2);
      await script.release(script.held);
      await leader.expectNoEarlyCommit();
    }
  },
};

const ignoresOldSnapshotReply: Rule = {
  title: "a leader ignores a reply to InstallSnapshot of its earlier term",
  place: "Figure 13, step 1; Figure 2, rules for leaders",
  says: "A reply counts only if the server still leads the term of the request. The follower may have refused the snapshot, and then still needs it.",
  async play(begin) {
    const script = begin();
    await sendFirstSnapshot(script, "lose");
    script.followers = only(0);

    // S2 learns of a newer term first, so it refuses the next snapshot. That reply is held.
    const term = newTerm(script);
    await raiseTermOfPeer(script, 2, term);
    script.followers = (peer, request) => {
      if (peer === 0) return "answer";
      return request?.rpc === "InstallSnapshot" ? "hold" : "lose";
    };
    await script.until(ELECTION_LIMIT_MS, () => script.held.length > 0);

    // The server is deposed, and elected again.
    script.followers = only();
    await append(script, term);
    const leader = await elect(script, only(0), LONG_LOG);

    // The old refusal arrives, and S2 must still get the snapshot.
    await script.release(script.held);
    script.followers = only(0, 2);
    await leader.expectFollowersToApply(leader.start());
  },
};

const stepsDownOnReply: Rule = {
  title: "a newer term in the reply to InstallSnapshot deposes the leader",
  place: "Figure 13, results; Figure 2, rules for all servers",
  says: "If a reply has a term above currentTerm, the leader adopts that term and becomes a follower.",
  async play(begin) {
    const script = begin();
    const term = (await sendFirstSnapshot(script, "hold")).term + FAR_AHEAD;
    await script.release(script.held, { term, isAccepted: false });
    await expectFollower(script, term);
  },
};

export const INSTALL_RULES: readonly Rule[] = [
  installs,
  replacesConflictingLog,
  keepsMatchingSuffix,
  savesSnapshot,
  neverStepsBack,
  ignoresLateSnapshotCall,
  refusesOldTerm,
  countsAsLeader,
  overtakesNoEntry,
  sendsSnapshot,
  continuesWithEntries,
  confirmsOnlySnapshot,
  ignoresOldSnapshotReply,
  stepsDownOnReply,
];
