// The lab tester's rule tests (see rule.ts) of lab 2B for a leader: start(), replication and the commit index. A log is
// written as the terms of its entries. The test decides the fate of each call to a peer: "answer", "lose", or "hold"
// the reply until `release`. `only` names the peers that answer, so `only()` loses every call.
//
// The peers are twins: other instances of the student's Raft, whose timers are paused. `startCommands` returns the
// index of its last command. A leader without a majority may step down, so tests check `isLeader` before they give it
// commands.
import { APPLY_MS } from "./calibrate.js";
import { elect, type Leadership, only } from "./leadership.js";
import { type Entry, lastIndexOf, type Terms } from "./messages.js";
import { ELECTION_LIMIT_MS } from "./replica.js";
import type { Rule } from "./rule.js";
import type { Call, Script } from "./script.js";
import {
  append,
  campaign,
  expectFollower,
  expectLastEntry,
  load,
  loadTwin,
  newTerm,
  REACTION_MS,
  SEND_MS,
} from "./steps.js";

/** The rules run in the order in which this file adds them. */
export const LEADER_RULES: Rule[] = [];

/** The followers that make a majority together with the leader. */
const followersNeeded = (size: number): number => Math.floor(size / 2);

function carries({ request }: Call, index: number): boolean {
  return request.rpc === "AppendEntries" && request.prevLogIndex < index && lastIndexOf(request) >= index;
}

/** Waits until a reply to the leader is held, and then loses all the leader's calls. Returns the held calls. */
async function isolateOnceHeld(script: Script): Promise<Call[]> {
  const hasSent = await script.until(ELECTION_LIMIT_MS, () => script.held.length > 0);
  script.require(hasSent, `${script.name} leads, but sent no AppendEntries in 5 s`);
  script.followers = only();
  return script.held;
}

LEADER_RULES.push({
  title: "only a leader accepts a command",
  place: "Figure 2, rules for leaders; §5.1",
  says: "On a follower or candidate, start() returns isLeader: false and leaves the log alone.",
  async play(begin) {
    const script = begin();
    await load(script, 2, [1, 2]);
    for (const role of ["follower", "candidate"]) {
      const { isLeader } = script.server.raft.start("a command");
      script.transcript.note(`start() on ${script.name} returns isLeader: ${isLeader}`);
      script.check(!isLeader, `${script.name} is a ${role}, but start() returned isLeader: true`);
      // This waits for the server's next election, which makes it a candidate for the second pass.
      await expectLastEntry(script, [1, 2]);
    }
  },
});

LEADER_RULES.push({
  title: "a leader appends a command and sends it to all followers",
  place: "Figure 2, rules for leaders; §5.3",
  says: "start() appends an entry of currentTerm, and returns its index and term. The first index is 1. AppendEntries carries the entry at that index.",
  async play(begin) {
    const script = begin();
    const { name } = script;
    const { term } = await elect(script, only(0, 2));
    for (const command of ["first", "second", "third"]) {
      const started = script.server.raft.start(command);
      script.transcript.note(`start("${command}") on ${name} returns index ${started.index} and term ${started.term}`);
      script.check(started.isLeader, `${name} leads, but start() returned isLeader: false`);
      script.check(started.term === term, `${name} leads term ${term}, but start() returned term ${started.term}`);
      for (const peer of script.peers) {
        const isCommand = (entry: Entry): boolean => entry.command === command;
        const find = (): Call | undefined =>
          script.calls.find(
            ({ to, request }) => to === peer && "entries" in request && request.entries.some(isCommand),
          );
        await script.until(ELECTION_LIMIT_MS, () => find()?.reply !== undefined);
        const request = find()?.request;
        if (request?.rpc !== "AppendEntries") {
          return script.check(false, `${name} has not sent the command to S${peer} in 5 s`);
        }
        const offset = request.entries.findIndex(isCommand);
        const index = request.prevLogIndex + 1 + offset;
        const entryTerm = request.entries[offset]!.term;
        script.check(
          index === started.index,
          `start() returned index ${started.index}, but ${name} sent the command as index ${index}`,
        );
        script.check(
          entryTerm === term,
          `${name} leads term ${term}, but sent the command in an entry of term ${entryTerm}`,
        );
      }
    }
  },
});

LEADER_RULES.push({
  title: "a leader commits what a majority stores",
  place: "Figure 2, rules for leaders; §5.3",
  says: "Once more than half of all servers, including the leader, store an entry of its term, the leader commits and applies up to that entry.",
  async play(begin) {
    for (const size of [3, 4, 5]) {
      const script = begin({ size });
      const followers = script.peers.slice(-followersNeeded(size));
      const leader = await elect(script, only(...followers));
      await leader.expectCommit(leader.startCommands(1));
      await leader.expectCommit(leader.startCommands(3));
    }
  },
});

LEADER_RULES.push({
  title: "a leader tells its followers what is committed",
  place: "Figure 2, AppendEntries RPC, arguments; §5.3",
  says: "Each AppendEntries, also a heartbeat, carries the leader's commitIndex as leaderCommit.",
  async play(begin) {
    const script = begin();
    const leader = await elect(script, only(0, 2));
    await leader.expectFollowersToApply(leader.startCommands(2));

    // An entry that only a minority stores must not be announced. If the leader has also applied it, its commitIndex is
    // wrong and not its announcement, which the rule about a minority reports.
    const minority = begin({ size: 5 });
    const minorityLeader = await elect(minority, only(0));
    const index = minorityLeader.startCommands(1);
    await minority.sleep(APPLY_MS);
    const early = minority.calls.find(({ request }) => "leaderCommit" in request && request.leaderCommit >= index);
    minority.check(
      !early || minority.server.appliedIndex >= index,
      `${minority.name} announced index ${index}, which 2 of 5 servers store, as committed`,
      early,
    );
  },
});

LEADER_RULES.push({
  title: "a falsy command is a command too",
  place: "Figure 2, rules for all servers; the labs' contract for start()",
  says: 'Raft does not interpret commands. It replicates and applies 0, "" and false like any other value.',
  async play(begin) {
    const script = begin();
    const leader = await elect(script, only(0, 2));
    let last = 0;
    for (const command of [0, "", false]) {
      last = script.server.raft.start(command).index;
      script.transcript.note(`start(${JSON.stringify(command)}) on ${script.name} returns index ${last}`);
      // The checks below compare what is applied with `entries`.
      leader.entries[last - 1] = { term: leader.term, command };
    }
    await leader.expectCommit(last);
    await leader.expectFollowersToApply(last);
  },
});

LEADER_RULES.push({
  title: "a leader commits nothing that only a minority stores",
  place: "Figure 2, rules for leaders; §5.3",
  says: "commitIndex advances to N only if more than half of all servers have matchIndex ≥ N, compared as numbers.",
  async play(begin) {
    for (const size of [3, 4, 5]) {
      const script = begin({ size });
      const followers = script.peers.slice(0, followersNeeded(size) - 1);
      const leader = await elect(script, only(...followers));
      leader.startCommands(1);
      await leader.expectNoEarlyCommit();
    }

    // One follower drops out after each batch of commands. The numbers in matchIndex then differ in length, so they
    // sort differently as strings.
    for (const { size, me, batches } of [
      { size: 4, me: 2, batches: [9, 91] }, // The followers stop at the indexes 9 and 100.
      { size: 5, me: 3, batches: [9, 1, 90] }, // They stop at 9, 10 and 100.
    ]) {
      const script = begin({ size, me });
      const reachable = [...script.peers];
      const leader = await elect(script, (peer) => (reachable.includes(peer) ? "answer" : "lose"));
      for (const count of batches) {
        const index = leader.startCommands(count);
        await leader.expectReplicated(index, reachable);
        await leader.expectCommit(index);
        reachable.pop();
      }
      leader.startCommands(5);
      await leader.expectNoEarlyCommit();
    }
  },
});

/** Holds the reply to each AppendEntries that reaches `index`, and answers all other calls. */
function holdFrom(index: number): Script["followers"] {
  return (_peer, request) => (request?.rpc === "AppendEntries" && lastIndexOf(request) >= index ? "hold" : "answer");
}

LEADER_RULES.push({
  title: "a reply confirms only the entries of its request",
  place: "Figure 2, rules for leaders; §5.3",
  says: "After a success, matchIndex is the request's prevLogIndex plus the number of its entries. The log may have grown since it was sent.",
  async play(begin) {
    for (const holdsFirstRequests of [true, false]) {
      const script = begin();
      let leader: Leadership;
      if (holdsFirstRequests) {
        leader = await elect(script, () => "hold");
      } else {
        // One command is committed, and the replies for the next one are held.
        leader = await elect(script, only(0, 2));
        await leader.expectCommit(leader.startCommands(1));
        const index = leader.startCommands(1);
        script.followers = holdFrom(index);
      }

      // The log grows while the replies are held. The leader gets time to send the new entries, which are lost.
      const held = await isolateOnceHeld(script);
      if (script.isLeader) leader.startCommands(2);
      await script.sleep(SEND_MS);
      await script.release(held);
      await leader.expectNoEarlyCommit();
    }
  },
});

LEADER_RULES.push({
  title: "a leader sends lost entries again",
  place: "Figure 2, rules for leaders; §5.3, §5.5",
  says: "A leader retries AppendEntries until every follower stores all entries, even after they are committed.",
  async play(begin) {
    const script = begin();
    const leader = await elect(script, only(0));
    const index = leader.startCommands(3);
    await leader.expectCommit(index);
    await script.sleep(APPLY_MS);
    script.transcript.note("S2 has received nothing so far, and is reachable from now on");
    script.followers = only(0, 2);
    await leader.expectFollowersToApply(index);
  },
});

const FIGURE_7_LEADER = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
const FIGURE_7_FOLLOWERS: readonly Terms[] = [
  [1, 1, 1, 4, 4, 5, 5, 6, 6],
  [1, 1, 1, 4],
  [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
  [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
  [1, 1, 1, 4, 4, 4, 4],
  [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
];

LEADER_RULES.push({
  title: "a leader repairs logs that differ from its own",
  place: "Figure 2, rules for leaders; §5.3, Figure 7",
  says: "After a refusal, the leader lowers nextIndex and tries again, until the follower's log matches. It never changes its own log.",
  async play(begin) {
    const cases = [
      // One follower has an empty log, and the other one conflicts from its first entry on.
      { own: [1, 1, 3], followerLogs: [[], [2, 2, 2, 2]] },
      { own: FIGURE_7_LEADER, followerLogs: FIGURE_7_FOLLOWERS },
    ];
    for (const { own, followerLogs } of cases) {
      const script = begin({ size: followerLogs.length + 1 });
      await load(script, 7, own);
      for (const [i, peer] of script.peers.entries()) await loadTwin(script, peer, followerLogs[i]!);
      const leader = await elect(script, () => "answer", own);
      await leader.expectFollowersToApply(leader.startCommands(1));
    }
  },
});

LEADER_RULES.push({
  title: "late replies do not derail replication",
  place: "Figure 2, state of leaders; §5.3",
  says: "Replies can arrive in any order. A refusal confirms nothing, and after a late reply nextIndex still points into the log.",
  async play(begin) {
    const own = [1, 1, 1];
    const script = begin();
    await load(script, 2, own);
    await loadTwin(script, 0, own);
    const leader = await elect(script, (peer) => (peer === 2 ? "hold" : "answer"), own);
    for (let i = 0; i < 5; i++) await leader.expectCommit(leader.startCommands(1));
    // S2's replies arrive late: the oldest first, and after the leader has acted on it, the others in reverse order.
    const late = script.held;
    script.followers = only(0, 2);
    await script.release(late.slice(0, 1));
    await script.sleep(APPLY_MS);
    await script.release(late.slice(1).toReversed());
    await leader.expectFollowersToApply(leader.startCommands(1));

    // Both followers have empty logs, so all their late replies are refusals.
    const second = begin();
    await load(second, 2, own);
    const lonely = await elect(second, () => "hold", own);
    const index = lonely.startCommands(1);
    await second.until(REACTION_MS, () => second.held.some((call) => carries(call, index)));
    const refusals = await isolateOnceHeld(second);
    await second.release(refusals);
    await lonely.expectNoEarlyCommit();
  },
});

/** Checks that the leader has applied nothing, unless a majority stores an entry that follows `oldLog`. */
function checkOldEntriesWait(script: Script, leader: Leadership, oldLog: Terms): void {
  const { appliedIndex } = script.server;
  script.check(
    appliedIndex === 0 || leader.majorityIndex > oldLog.length,
    `${script.name} applied index ${appliedIndex}, although no entry of its term ${leader.term} has reached a majority`,
  );
}

LEADER_RULES.push({
  title: "a leader counts copies only for entries of its own term",
  place: "Figure 2, rules for leaders; §5.4.2, Figure 8",
  says: "commitIndex advances to N only if log[N].term is currentTerm. Older entries are committed together with such an entry.",
  async play(begin) {
    const own = [1, 2];

    // S0 receives the old entries, so a majority stores them. They are committed only together with a new one.
    const first = begin();
    await load(first, 3, own);
    const leader = await elect(first, only(0), own);
    await first.until(APPLY_MS, () => leader.majorityIndex >= own.length);
    await first.sleep(APPLY_MS);
    checkOldEntriesWait(first, leader, own);
    await leader.expectCommit(leader.startCommands(1));

    // S0 confirms the old entries only after the leader has appended a new one, which reaches no follower.
    const second = begin();
    await load(second, 3, own);
    await loadTwin(second, 0, own);
    const lonely = await elect(second, (peer) => (peer === 0 ? "hold" : "lose"), own);
    const held = await isolateOnceHeld(second);
    if (second.isLeader) lonely.startCommands(1);
    await second.release(held);
    await second.sleep(APPLY_MS);
    checkOldEntriesWait(second, lonely, own);
  },
});

LEADER_RULES.push({
  title: "a deposed leader stops replicating",
  place: "Figure 2, rules for all servers; §5.1",
  says: "Only the leader of a term sends AppendEntries in it. The role can change during any await, so check it before each send or retry.",
  async play(begin) {
    const script = begin();
    await load(script, 2, [1, 1]);
    const leader = await elect(script, () => "hold", [1, 1]);
    // The followers' logs are empty, so they refuse. A leader would answer that with a retry.
    const refusals = await isolateOnceHeld(script);
    if (script.isLeader) leader.startCommands(1);
    const term = newTerm(script);
    await append(script, term);
    await script.release(refusals);
    await expectFollower(script, term);
  },
});

/** Lets the server lead twice. In between, another leader replaces its entries, which only S0 has received. */
async function leadTwice(script: Script, oldReplies: "answer" | "hold"): Promise<void> {
  const first = await elect(script, (peer) => (peer === 0 ? oldReplies : "lose"));
  const index = first.startCommands(3);
  await script.until(APPLY_MS, () => script.calls.some((call) => call.to === 0 && carries(call, index)));
  await script.sleep(SEND_MS);
  script.followers = only();

  // The other leader's log has one entry, of its own term.
  const term = newTerm(script);
  await load(script, term, [term]);
  await campaign(script);

  // Only S2 gets the new entries. They would seem to have a majority if S0's old replies counted.
  const follower = 2;
  const second = await elect(script, only(follower), [term]);
  const last = second.startCommands(2);
  await script.until(APPLY_MS, () => second.confirmedBy(follower) >= last);
  await script.release(script.held);
  await second.expectNoEarlyCommit();
}

LEADER_RULES.push({
  title: "a new leader forgets the progress of its earlier terms",
  place: "Figure 2, state of leaders",
  says: "nextIndex and matchIndex are reinitialized after each election, because the entries that a follower once confirmed may have been replaced.",
  play: (begin) => leadTwice(begin({ size: 5 }), "answer"),
});

LEADER_RULES.push({
  title: "a leader ignores replies of its earlier terms",
  place: "Figure 2, rules for leaders; §5.1",
  says: "A reply counts only if the server still leads the term of the request. Being the leader again is not enough.",
  play: (begin) => leadTwice(begin({ size: 5 }), "hold"),
});
