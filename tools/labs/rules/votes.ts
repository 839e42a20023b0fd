// The lab tester's rule tests (see rule.ts) of lab 2A for a follower or candidate: its terms, the vote that it grants,
// and its election timer. No peer votes for it, and all logs are empty. Unless a test sets the size, the server under
// test is S1, and its peers are S0 and S2. `campaign` waits until it times out and requests votes.
import { ELECTION_LIMIT_MS } from "./replica.js";
import type { Rule } from "./rule.js";
import type { Call, Script } from "./script.js";
import {
  append,
  appendRequest,
  campaign,
  expectFollower,
  expectNoTimerReset,
  expectTimerReset,
  FAR_AHEAD,
  newTerm,
  REACTION_MS,
  voteRequest,
  voteRequestAfter,
} from "./steps.js";

/** The rules run in the order in which this file adds them. */
export const VOTE_RULES: Rule[] = [];

/**
 * A timeout counts as not random after this many equal ones in a row. The number is high, because a server that checks
 * its timer only rarely may show just two different timeouts.
 */
const EQUAL_TIMEOUTS = 25;

VOTE_RULES.push({
  title: "a follower that hears nothing starts an election",
  place: "Figure 2, rules for followers and candidates; §5.2",
  says: "After an election timeout, a follower increments its term and sends RequestVote to all other servers in parallel.",
  async play(begin) {
    for (const me of [1, 0]) {
      const script = begin({ size: 4, me });
      const { name, peers, calls } = script;
      // A server may begin its first election while it is created. `calls` lists those requests only a moment later.
      const isAlreadyCandidate = script.server.callCount > 0;
      const termBefore = isAlreadyCandidate ? 0 : script.term;
      script.voters = () => "hold";
      script.check(!script.isLeader, `${name} claims to be the leader when it starts`);
      script.check(await script.until(ELECTION_LIMIT_MS, () => calls.length > 0), `${name} sent no RequestVote in 5 s`);
      const [first] = calls as [Call];
      const { request } = first;
      if (request.rpc !== "RequestVote") {
        return script.check(false, `${name} sent ${request.rpc} before any election`, first);
      }
      script.check(
        request.term > termBefore,
        `${name} was in term ${termBefore}, and requested votes in term ${request.term}`,
        first,
      );
      script.check(
        request.candidateId === me,
        `${name} requested votes with candidateId ${request.candidateId}`,
        first,
      );

      const findMissing = (): number | undefined => peers.find((peer) => calls.every(({ to }) => to !== peer));
      await script.until(REACTION_MS, () => findMissing() === undefined);
      script.check(
        findMissing() === undefined,
        `${name} has not asked S${findMissing()} while it waits for other replies`,
        ...calls,
      );
    }
  },
});

VOTE_RULES.push({
  title: "a candidate's own vote counts once",
  place: "Figure 2, rules for candidates; §5.2",
  says: "A candidate does not lead without a vote from another server. `peers` includes the server itself, so it must not both count its own vote and request it.",
  async play(begin) {
    const script = begin();
    await campaign(script);
    // A leader that also sends heartbeats to itself may step down at once, so its calls are evidence too.
    const findHeartbeat = (): Call | undefined => script.calls.find(({ request }) => request.rpc !== "RequestVote");
    const hasLed = await script.until(REACTION_MS, () => script.isLeader || findHeartbeat() !== undefined);
    script.check(!hasLed, `${script.name} became the leader, although no other server has replied`, findHeartbeat());
  },
});

VOTE_RULES.push({
  title: "a candidate tries again after a random timeout",
  place: "Figure 2, rules for candidates; §5.2",
  says: "A candidate resets its election timer to a new random timeout. If that elapses, it starts an election in the next term.",
  async play(begin) {
    const script = begin();
    script.voters = () => "hold";
    const elections = [await campaign(script)];

    // Two different times between elections suffice to show that the timeout is random.
    const gaps = new Set<number>();
    while (gaps.size < 2 && elections.length <= EQUAL_TIMEOUTS) {
      const last = elections.at(-1)!;
      const findNext = (): typeof last | undefined => voteRequestAfter(script, last.request.term);
      await script.until(ELECTION_LIMIT_MS, () => findNext() !== undefined);
      const next = findNext();
      script.check(next !== undefined, `${script.name} got no reply, and started no other election in 5 s`, last);
      gaps.add(Math.round(next!.atMs - last.atMs));
      elections.push(next!);
    }
    const message = `${script.name} started ${EQUAL_TIMEOUTS} elections in a row exactly ${[...gaps][0]} ms apart`;
    const examplesForReport = elections.slice(1, 4);
    script.check(gaps.size > 1, message, ...examplesForReport);
  },
});

VOTE_RULES.push({
  title: "a server adopts the newer term of a request",
  place: "Figure 2, rules for all servers; §5.1",
  says: "If a request has a term above currentTerm, the server adopts that term, becomes a follower, and replies with it.",
  async play(begin) {
    for (const kind of ["heartbeat to a follower", "heartbeat to a candidate", "vote"]) {
      const script = begin();
      if (kind !== "heartbeat to a follower") await campaign(script);
      const term = script.term + FAR_AHEAD;
      const reply = await script.send(kind === "vote" ? voteRequest(0, term) : appendRequest(script, term));
      script.check(reply.term === term, `${script.name} answered a request of term ${term} with term ${reply.term}`);
      await expectFollower(script, term);
    }
  },
});

VOTE_RULES.push({
  title: "the first candidate of a term gets the vote",
  place: "Figure 2, RequestVote RPC, step 2",
  says: "votedFor is null in each new term. If it is null or the candidate, and the candidate's log is up-to-date, the server grants its vote.",
  async play(begin) {
    const script = begin();
    for (const candidate of script.peers) {
      await campaign(script);
      const request = voteRequest(candidate, newTerm(script));
      const refused = `${script.name} refused S${candidate} in term ${request.term}`;
      script.check((await script.send(request)).isAccepted, `${refused}, although it had not voted in that term`);
      script.check((await script.send(request)).isAccepted, `${refused}, although it had voted for S${candidate}`);
    }
  },
});

const refusesOldVoteRequest: Rule = {
  title: "a RequestVote of an older term is refused",
  place: "Figure 2, RequestVote RPC, step 1; §5.1",
  says: "If a request's term is below currentTerm, the server refuses it, keeps its own term, and replies with that term.",
  async play(begin) {
    for (const hasVoted of [false, true]) {
      const script = begin();
      if (hasVoted) await campaign(script);
      // The server must not have voted for itself in the older term either, or it would have another reason to refuse.
      // So both `term` and `term - 1` are new to it.
      const term = newTerm(script) + 1;
      await script.send(hasVoted ? voteRequest(2, term) : appendRequest(script, term));
      const reply = await script.send(voteRequest(2, term - 1));
      script.check(!reply.isAccepted, `${script.name} was in term ${term}, and granted a vote for term ${term - 1}`);
      script.check(reply.term === term, `${script.name} was in term ${term}, and replied with term ${reply.term}`);
    }
  },
};
VOTE_RULES.push(refusesOldVoteRequest);

VOTE_RULES.push({
  title: "an AppendEntries of an older term is refused",
  place: "Figure 2, AppendEntries RPC, step 1; §5.1",
  says: refusesOldVoteRequest.says,
  async play(begin) {
    const script = begin();
    await append(script, 5);
    const reply = await append(script, 4);
    script.check(!reply.isAccepted, `${script.name} was in term 5, and accepted a request of term 4`);
    script.check(reply.term === 5, `${script.name} was in term 5, and replied with term ${reply.term}`);
  },
});

async function expectRefusal(script: Script, rival: number, term: number, chosen: string, hint = ""): Promise<void> {
  const { isAccepted } = await script.send(voteRequest(rival, term));
  script.check(!isAccepted, `${script.name} voted for ${chosen} and then for S${rival} in term ${term}${hint}`);
}

/**
 * Checks that the server still refuses a rival after a heartbeat. The rival asks twice: at once, and after the server's
 * election timeout. Until then, a server with leader stickiness (§6) refuses any rival, even if it has lost its vote.
 */
async function expectLastingRefusal(script: Script, rival: number, term: number, chosen: string): Promise<void> {
  await expectRefusal(script, rival, term, chosen);

  // A server with pre-vote stays in the term when it times out, as long as its pre-votes are lost.
  script.preVotes = "lose";
  const callsBefore = script.server.callCount;
  // A follower makes no calls until it times out.
  const hasTimedOut = (): boolean => script.server.callCount > callsBefore;
  await script.until(ELECTION_LIMIT_MS, hasTimedOut);
  if (script.term === term) await expectRefusal(script, rival, term, chosen);
}

VOTE_RULES.push({
  title: "a server votes for one candidate in a term",
  place: "Figure 2, RequestVote RPC, step 2; §5.2",
  says: "Once votedFor is set, the server refuses all other candidates until its term rises.",
  async play(begin) {
    for (const [first, rival] of [
      [2, 0],
      [0, 2],
    ] as const) {
      const script = begin();
      await campaign(script);
      const term = newTerm(script);
      script.require(
        (await script.send(voteRequest(first, term))).isAccepted,
        `${script.name} refused the first candidate`,
      );
      // The case with S2 runs first. If only the case with S0 fails, the server probably treats the id 0 as no vote.
      const hint = first === 0 ? ". A vote for S2 was kept: does a test such as !votedFor take 0 for no vote?" : "";
      await expectRefusal(script, rival, term, `S${first}`, hint);
      await script.send({ ...appendRequest(script, term), leaderId: first });
      await expectLastingRefusal(script, rival, term, `S${first}`);
    }
  },
});

VOTE_RULES.push({
  title: "a candidate votes for itself",
  place: "Figure 2, rules for candidates; §5.2",
  says: "A candidate sets votedFor to itself, and keeps that vote for the whole term, even if it becomes a follower.",
  async play(begin) {
    const rival = 2;
    // The server also runs as S0, because some solutions mistake a votedFor of 0 for no vote.
    for (const me of [1, 0]) {
      const script = begin({ size: 5, me });
      const { term } = (await campaign(script)).request;
      await expectRefusal(script, rival, term, "itself");
      await append(script, term);
      await expectLastingRefusal(script, rival, term, "itself");
    }
  },
});

VOTE_RULES.push({
  title: "a heartbeat resets the election timer",
  place: "Figure 2, rules for followers; §5.2",
  says: "A server starts no election while it receives AppendEntries from the current leader.",
  async play(begin) {
    const follower = begin();
    await expectTimerReset(follower, appendRequest(follower, 2), "a heartbeat");
    const candidate = begin();
    const { term } = (await campaign(candidate)).request;
    await expectTimerReset(candidate, appendRequest(candidate, term), "a heartbeat");
  },
});

VOTE_RULES.push({
  title: "granting a vote resets the election timer",
  place: "Figure 2, rules for followers; §5.2",
  says: "A follower starts an election only if a whole timeout passes in which it neither hears from the leader nor grants a vote.",
  async play(begin) {
    const script = begin();
    await campaign(script);
    await expectTimerReset(script, voteRequest(0, newTerm(script)), "a RequestVote that it granted");
  },
});

VOTE_RULES.push({
  title: "a refused request does not reset the election timer",
  place: "Figure 2, rules for followers; §5.2",
  says: "Only the current leader and a granted vote postpone an election. Otherwise a server that cannot win could block all others.",
  async play(begin) {
    for (const kind of ["heartbeats", "RequestVotes"]) {
      const script = begin();
      await append(script, 5);
      const request = kind === "heartbeats" ? appendRequest(script, 4) : voteRequest(2, 4);
      await expectNoTimerReset(script, request, `${kind} of an older term`);
    }
    const script = begin();
    await campaign(script);
    const term = newTerm(script);
    await script.send(voteRequest(0, term));
    await expectNoTimerReset(script, voteRequest(2, term), "RequestVotes that it refused");
  },
});
