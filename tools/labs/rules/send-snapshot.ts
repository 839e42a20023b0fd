// The lab tester's rule tests (see rule.ts) of lab 2D for the sender of InstallSnapshot (Figure 13). A log is written
// as the terms of its entries. The server under test has `LONG_LOG`, compacted up to `SNAPSHOT_INDEX`.
//
// Its peers are S0 and S2. `script.followers` decides the fate of each call that it makes as a leader: "answer",
// "lose", or "hold" the reply until `release`. `only` names the peers that answer. A leader without a majority may step
// down, so tests check `isLeader` before they give it commands.
import { loadAndCompact, LONG_LOG, SNAPSHOT_INDEX } from "./compaction.js";
import { elect, type Leadership, only } from "./leadership.js";
import { indexOfSnapshot, repeat, termAt, type Terms } from "./messages.js";
import { ELECTION_LIMIT_MS } from "./replica.js";
import type { Rule } from "./rule.js";
import type { Call, Fate, Script } from "./script.js";
import {
  append,
  expectFollower,
  FAR_AHEAD,
  load,
  loadTwin,
  newTerm,
  raiseTermOfPeer,
  snapshotRequest,
} from "./steps.js";

/** The rules run in the order in which this file adds them. */
export const SEND_SNAPSHOT_RULES: Rule[] = [];

/** Long enough for a leader that steps back by one entry per heartbeat. */
const BACKTRACK_LIMIT_MS = 4 * ELECTION_LIMIT_MS;

/** Makes the server the leader. S0 has its log, and S2 has `behind`. Each InstallSnapshot gets this `fate`. */
async function leadWithSnapshot(script: Script, behind: Terms, fate: Fate): Promise<Leadership> {
  await loadTwin(script, 0, LONG_LOG);
  await loadTwin(script, 2, behind);
  // The request is null for an RPC that the student has added.
  const followers: Script["followers"] = (_peer, request) => (request?.rpc === "InstallSnapshot" ? fate : "answer");
  return elect(script, followers, LONG_LOG);
}

async function awaitSnapshotCall(script: Script): Promise<Call | undefined> {
  const find = (): Call | undefined => script.calls.find(({ request }) => request.rpc === "InstallSnapshot");
  await script.until(BACKTRACK_LIMIT_MS, () => find() !== undefined);
  return find();
}

/** Returns a leader whose first snapshot for S2 has this fate. */
async function sendFirstSnapshot(script: Script, fate: Fate): Promise<Leadership> {
  await loadAndCompact(script);
  const leader = await leadWithSnapshot(script, [], fate);
  script.require((await awaitSnapshotCall(script)) !== undefined, `${script.name} sent no InstallSnapshot`);
  return leader;
}

SEND_SNAPSHOT_RULES.push({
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
      const { term } = await leadWithSnapshot(script, [], "lose");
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
});

SEND_SNAPSHOT_RULES.push({
  title: "entries follow the snapshot",
  place: "§7; Figure 2, rules for leaders",
  says: "After the reply to InstallSnapshot, the leader continues at lastIncludedIndex + 1. Without a reply it tries again.",
  async play(begin) {
    const logsOfS2 = [
      [],
      LONG_LOG.slice(0, SNAPSHOT_INDEX - 1), // It lacks only the snapshot's last entry.
      LONG_LOG.slice(0, SNAPSHOT_INDEX), // It just needs no snapshot.
      repeat(1, LONG_LOG.length + 2), // It is longer than the leader's log, but conflicts at the snapshot's last entry.
    ];
    for (const behind of logsOfS2) {
      const script = begin();
      await loadAndCompact(script);
      const leader = await leadWithSnapshot(script, behind, "answer");
      await leader.expectFollowersToApply(leader.startCommands(1));
    }

    const script = begin();
    const leader = await sendFirstSnapshot(script, "lose");
    script.transcript.note("the first InstallSnapshot is lost");
    script.followers = only(0, 2);
    await leader.expectFollowersToApply(leader.startCommands(1));
  },
});

SEND_SNAPSHOT_RULES.push({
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
      if (script.isLeader) leader.startCommands(2);
      await script.release(script.held);
      await leader.expectNoEarlyCommit();
    }
  },
});

SEND_SNAPSHOT_RULES.push({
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
    await leader.expectFollowersToApply(leader.startCommands(1));
  },
});

SEND_SNAPSHOT_RULES.push({
  title: "a newer term in the reply to InstallSnapshot deposes the leader",
  place: "Figure 13, results; Figure 2, rules for all servers",
  says: "If a reply has a term above currentTerm, the leader adopts that term and becomes a follower.",
  async play(begin) {
    const script = begin();
    const leader = await sendFirstSnapshot(script, "hold");
    const term = leader.term + FAR_AHEAD;
    await script.release(script.held, { term, isAccepted: false });
    await expectFollower(script, term);
  },
});
