// The lab tester's rule tests (see rule.ts) of lab 2A for a server that counts votes, leads and steps down. All logs
// are empty. Unless a test sets the size, the server under test is S1, and its peers are S0 and S2.
//
// `script.voters` decides what each peer does with a request for a vote: "answer", "refuse", or "hold" the reply until
// `release`. `elect` makes the server the leader. Its second argument decides likewise about the leader's
// AppendEntries, and `only` names the peers that answer those. Their replies come from twins, which are other instances
// of the student's Raft with paused timers.
//
// `script.check` reports a violation of the rule, and shows the calls that follow its message as evidence.
// `script.require` reports a failed setup.
import { elect, only } from "./leadership.js";
import { ELECTION_LIMIT_MS } from "./replica.js";
import type { Begin, Rule } from "./rule.js";
import type { Call, Script } from "./script.js";
import {
  append,
  appendRequest,
  campaign,
  expectFollower,
  expectToYield,
  FAR_AHEAD,
  newTerm,
  raiseTermOfPeer,
  REACTION_MS,
  voteRequest,
  voteRequestAfter,
} from "./steps.js";

/** The rules run in the order in which this file adds them. */
export const ELECTION_RULES: Rule[] = [];

const SIZES = [3, 4, 5];

/** The votes that a candidate needs besides its own. */
const votesNeeded = (size: number): number => Math.floor(size / 2);

async function awaitFirstElection(script: Script): Promise<void> {
  const hasBegun = await script.until(ELECTION_LIMIT_MS, () => script.calls.length > 0);
  script.require(hasBegun, `${script.name} started no election in 5 s`);
}

ELECTION_RULES.push({
  title: "the votes of a majority make a leader",
  place: "Figure 2, rules for candidates; §5.2",
  says: "A candidate leads as soon as more than half of all servers have voted for it. Its own vote counts, and it does not wait for the rest.",
  async play(begin) {
    for (const size of SIZES) {
      const script = begin({ size });
      const supporters = script.peers.slice(-votesNeeded(size));
      script.voters = (peer) => (supporters.includes(peer) ? "answer" : "hold");
      await awaitFirstElection(script);
      const leads = await script.until(2 * REACTION_MS, () => script.isLeader);
      script.check(
        leads,
        `${script.name} does not lead with ${supporters.length + 1} of ${size} votes, including its own`,
        ...script.held,
      );
    }
  },
});

ELECTION_RULES.push({
  title: "fewer votes than a majority make no leader",
  place: "Figure 2, rules for candidates; §5.2",
  says: "A candidate needs granted votes from more than half of all servers, all in one term. A refusal is no vote.",
  async play(begin) {
    for (const size of SIZES) {
      const script = begin({ size });
      const supporters = script.peers.slice(0, votesNeeded(size) - 1);
      script.voters = (peer) => (supporters.includes(peer) ? "answer" : "refuse");
      await awaitFirstElection(script);
      // Several elections show whether votes carry over.
      const lastTerm = script.term + 3;
      await script.until(3 * ELECTION_LIMIT_MS, () => script.isLeader || script.term > lastTerm);
      script.check(
        !script.isLeader,
        `${script.name} leads term ${script.term} with ${supporters.length + 1} of ${size} votes, including its own`,
      );
    }
  },
});

ELECTION_RULES.push({
  title: "a vote of an earlier term does not count",
  place: "Figure 2, rules for candidates; §5.1",
  says: "A vote is valid only in the term of its request. The term can change while the candidate awaits the reply.",
  async play(begin) {
    for (const next of ["candidate", "follower"]) {
      const script = begin();
      script.voters = () => "hold";
      const { term } = (await campaign(script)).request;
      const old = script.held;
      if (next === "candidate") {
        await campaign(script);
      } else {
        await append(script, newTerm(script));
      }
      const newer = script.term;
      await script.release(old);
      script.check(script.term >= newer, `${script.name} went back from term ${newer} to term ${script.term}`);
      const leads = await script.until(REACTION_MS, () => script.isLeader);
      script.check(!leads, `${script.name} leads term ${script.term} with votes of term ${term}`);
    }
  },
});

ELECTION_RULES.push({
  title: "a candidate yields to the leader of its term",
  place: "Figure 2, rules for candidates; §5.2",
  says: "A candidate that receives AppendEntries of its own term becomes a follower, and a follower counts no votes.",
  async play(begin) {
    const script = begin();
    await expectToYield(script, (term) => appendRequest(script, term));
  },
});

ELECTION_RULES.push({
  title: "a leader sends heartbeats to every follower",
  place: "Figure 2, rules for leaders; §5.2",
  says: "A leader sends AppendEntries to each server more often than the election timeout, also while another server does not reply. Its own election timer starts no election.",
  async play(begin) {
    // `peer` must get heartbeats, while the replies of `silent` never arrive.
    for (const { peer, silent } of [
      { peer: 0, silent: null },
      { peer: 2, silent: 0 },
      { peer: 0, silent: 2 },
    ]) {
      const script = begin();
      const { name, me } = script;
      const { term } = await elect(script, (to) => (to === silent ? "hold" : "answer"));

      const findLast = (): Call | undefined =>
        script.calls.findLast(({ to, request }) => to === peer && request.rpc !== "RequestVote");
      const meanwhile = silent === null ? "" : `, while S${silent} does not reply`;
      script.check(
        await script.until(ELECTION_LIMIT_MS, () => findLast()?.reply !== undefined),
        `${name} leads, but sent S${peer} no heartbeat in 5 s${meanwhile}`,
      );
      const { request } = findLast()!;
      script.check(request.term === term, `${name} leads term ${term}, but sent a heartbeat of term ${request.term}`);
      script.check(
        !("leaderId" in request) || request.leaderId === me,
        `${name} sent a heartbeat with another server's leaderId`,
      );

      // Let the follower's timers run. A follower makes no calls until it times out.
      const follower = script.twin(peer);
      const callsBefore = follower.callCount;
      const hasTimedOut = (): boolean => follower.callCount > callsBefore;
      follower.resumeTimers();
      await script.until(ELECTION_LIMIT_MS, () => hasTimedOut() || !script.isLeader || script.term > term);
      const election = voteRequestAfter(script, term);
      script.check(
        !election,
        `${name} led term ${term}, and started an election although a majority replies`,
        election,
      );
      script.check(
        script.isLeader && script.term === term,
        `${name} gave up its leadership of term ${term}, although a majority replies`,
      );
      script.check(
        !hasTimedOut(),
        `S${peer} timed out ${Math.round(script.nowMs - findLast()!.atMs)} ms after ${name}'s last heartbeat${meanwhile}`,
      );
    }
  },
});

/**
 * Whether a follower ignores candidates while it hears from a leader (§6). Such a server may also ignore them as a
 * leader.
 */
async function isSticky(begin: Begin): Promise<boolean> {
  const script = begin();
  const leaderTerm = 2;
  const candidate = 2;
  await append(script, leaderTerm);
  const reply = await script.send(voteRequest(candidate, leaderTerm + 1));
  return reply.term === leaderTerm;
}

ELECTION_RULES.push({
  title: "a request of a newer term deposes a leader",
  place: "Figure 2, rules for all servers; §5.1",
  says: "A leader that sees a term above currentTerm adopts it, becomes a follower, and stops sending AppendEntries.",
  async play(begin) {
    const kinds = (await isSticky(begin)) ? ["heartbeat"] : ["heartbeat", "vote"];
    for (const kind of kinds) {
      const script = begin();
      const term = (await elect(script, only(0, 2))).term + FAR_AHEAD;
      await script.send(kind === "vote" ? voteRequest(0, term) : appendRequest(script, term));
      await expectFollower(script, term);
    }
  },
});

ELECTION_RULES.push({
  title: "a request of an older term does not depose a leader",
  place: "Figure 2, step 1 of both RPCs; §5.1",
  says: "A request of an older term changes nothing. Neither does a rival's RequestVote in the leader's own term.",
  async play(begin) {
    const script = begin();
    // A heartbeat raises the server's term first, so that there is an older term above 0.
    const formerTerm = 2;
    await append(script, formerTerm);
    const { term } = await elect(script, only(0, 2));
    const rival = 2;
    for (const request of [appendRequest(script, term - 1), voteRequest(rival, term - 1), voteRequest(rival, term)]) {
      await script.send(request);
      script.check(
        script.isLeader,
        `${script.name} led term ${term}, and stepped down at ${request.rpc} of term ${request.term}`,
      );
    }
  },
});

ELECTION_RULES.push({
  title: "a server adopts the newer term of a reply",
  place: "Figure 2, rules for all servers; §5.1",
  says: "If a reply has a term above currentTerm, a candidate or leader adopts that term and becomes a follower.",
  async play(begin) {
    const asCandidate = begin();
    asCandidate.voters = () => "hold";
    const call = await campaign(asCandidate);
    const voterTerm = call.request.term + FAR_AHEAD;
    await asCandidate.release([call], { term: voterTerm, isAccepted: false });
    await expectFollower(asCandidate, voterTerm);

    const asLeader = begin();
    const { term } = await elect(asLeader, only(0, 2));
    const followerTerm = term + FAR_AHEAD;
    await raiseTermOfPeer(asLeader, 2, followerTerm);
    const hasReply = await asLeader.until(ELECTION_LIMIT_MS, () =>
      asLeader.calls.some(({ reply }) => reply?.term === followerTerm),
    );
    asLeader.require(hasReply, `${asLeader.name} sent S2 no heartbeat in 5 s`);
    await expectFollower(asLeader, followerTerm);
  },
});

ELECTION_RULES.push({
  title: "a deposed leader has an election timer again",
  place: "Figure 2, rules for followers; §5.2",
  says: "A leader that steps down is a follower, so it starts an election if it hears from no leader. If its timer has stopped while it led, it starts the timer again.",
  async play(begin) {
    const script = begin();
    const term = (await elect(script, only(0, 2))).term + FAR_AHEAD;
    // The election timer that the server set as a candidate runs out meanwhile.
    await script.sleep(ELECTION_LIMIT_MS);
    // Only a reply tells it of the newer term, because a request of the new leader would reset the timer.
    await raiseTermOfPeer(script, 2, term);
    const isDeposed = await script.until(ELECTION_LIMIT_MS, () => script.term >= term);
    script.require(isDeposed, `${script.name} has not adopted term ${term} from the replies of S2`);
    script.check(
      await script.until(ELECTION_LIMIT_MS, () => voteRequestAfter(script, term) !== undefined),
      `${script.name} stepped down in term ${term}, and started no election in 5 s without a leader`,
    );
  },
});

ELECTION_RULES.push({
  title: "a killed server falls silent",
  place: "the labs' contract for kill()",
  says: "After kill(), a server closes applyCh, and its loops end.",
  async play(begin) {
    for (const role of ["follower", "leader"]) {
      const script = begin();
      const { name, server, calls } = script;
      if (role === "leader") await elect(script, only(0, 2));
      server.kill();
      script.transcript.note(`${name} is killed as a ${role}`);
      // A loop may finish the round in which it sleeps.
      await script.sleep(ELECTION_LIMIT_MS);
      script.check(server.isApplyChClosed, `${name}'s applyCh is still open 5 s after kill()`);
      const before = calls.length;
      await script.sleep(ELECTION_LIMIT_MS);
      script.check(calls.length === before, `${name} still sends requests 5 s after kill()`, calls.at(-1));
    }
  },
});
