// The lab tester's hints about elections. Finds what a run shows about why a group has no leader, or keeps changing it.
// Each function looks for one symptom in the recent elections, and the first match wins.
import { undecided, UP_TO_DATE } from "./causes.js";
import { hasLaterTerm, wrongRefusal, type Refusal } from "./refusals.js";
import { ballotsOf, Elections, type Ballot, type Campaign } from "../journal/elections.js";
import { ofType, pathOf } from "../journal/facts.js";
import type { Journal } from "../journal/journal.js";
import type { Guarantee } from "../guarantees.js";

/** Earlier elections say little about a failure, because the tests wait about this long for a leader. */
const RECENT_MS = 5000;
/** A candidate that was interrupted sooner than this may have had no time to act. */
const FAIR_CHANCE_MS = 100;
/** A symptom that appears in fewer elections may be chance. */
const REPEATED = 3;

const RESET_VOTE = "Reset votedFor to null whenever the term rises (§5.1).";
const EQUAL_LOG = "A candidate whose log equals the voter's is up-to-date (§5.4.1).";
const AWAIT_CALLS = "Await each call. Without `await`, the reply is a promise and its fields are undefined.";
const OWN_VOTE = "Count the candidate's own vote.";
const COUNT_EACH = "Count each reply when it arrives, instead of waiting for all of them.";
const COUNTING = [AWAIT_CALLS, OWN_VOTE, COUNT_EACH];

interface Evidence {
  readonly journal: Journal;
  readonly members: readonly number[];
  readonly elections: Elections;
  readonly recent: readonly Campaign[];
  /** The campaigns since the last victory that failed although they had time. Empty if the group has a leader. */
  readonly failed: readonly Campaign[];
}

/** Returns a hint about the elections of a failed run, or null. */
export function electionHint(journal: Journal, broken: Guarantee | undefined): string | null {
  const members = [...journal.servers.keys()];
  const elections = new Elections(members, journal.facts);
  const recent = elections.campaigns.filter(({ at }) => at >= journal.now - RECENT_MS);
  const hasLeader = members.some((i) => journal.servers[i]!.isLeader && reachesMajority(journal, i));
  const failed = hasLeader ? [] : recent.slice(recent.findLastIndex(({ isWon }) => isWon) + 1);
  const hadTime = ({ at, endedAt }: Campaign): boolean => (endedAt ?? journal.now) - at >= FAIR_CHANCE_MS;
  const evidence = { journal, members, elections, recent, failed: failed.filter(hadTime) };
  const checks = [sameTerm, ignoredTerm, deposedLeaders, oneByOne, uncountedVotes, simultaneous, refusedVotes];
  for (const check of broken === "elects" ? [...checks, noCandidate] : checks) {
    const hint = check(evidence);
    if (hint !== null) return hint;
  }
  return null;
}

/** Returns true if the server and those that it reaches at the end of the run are a majority of the group. */
export function reachesMajority({ servers }: Journal, server: number): boolean {
  const near = servers.filter(({ raft, side }) => raft !== null && side === servers[server]!.side);
  return near.length > servers.length / 2;
}

function timelyBallots(campaign: Campaign): Ballot[] {
  return ballotsOf(campaign).filter(({ isLate }) => !isLate);
}

function sameTerm({ journal, members, elections }: Evidence): string | null {
  const hasCalled = ofType(journal, "sent").some((fact) => elections.concerns(fact));
  // A Raft with pre-vote stays in term 0 until a pre-vote succeeds. So term 0 is a mistake only if a server leads, or
  // reaches a majority and has had time.
  const hadChance = members.some(
    (i) => journal.servers[i]!.isLeader || (journal.ageMs >= RECENT_MS / 2 && reachesMajority(journal, i)),
  );
  if (!hasCalled || !hadChance || members.some((i) => journal.servers[i]!.term > 0)) return null;
  return "Every server is still in term 0. A candidate increments currentTerm before it requests votes, and getState() returns it (§5.2).";
}

/** A server keeps its term although it gets requests from the leader of a later term. */
function ignoredTerm({ journal, members, elections }: Evidence): string | null {
  for (const server of members) {
    const { term, isLeader } = journal.servers[server]!;
    const later = members.find((i) => journal.servers[i]!.isLeader && journal.servers[i]!.term > term);
    const since = ofType(journal, "state").findLast((fact) => fact.server === later)?.at ?? Infinity;
    const requests = ofType(journal, "answered").filter(({ call, at }) => {
      return at > since && pathOf(call).from === later && pathOf(call).to === server && elections.termOf(call) === term;
    });
    if (requests.length < REPEATED) continue;
    const state = isLeader ? `still leads term ${term}` : `stays in term ${term}`;
    return `S${server} ${state}, although the leader of a later term keeps calling it. On any request or reply with a higher term, adopt the term and step down to follower (§5.1).`;
  }
  return null;
}

/** Followers start elections while their leader is up and reachable. */
function deposedLeaders({ journal, elections, recent }: Evidence): string | null {
  const lastFault = ofType(journal, "sides", "crashed", "lost").at(-1)?.at ?? 0;
  const [won, rival] = recent.filter(({ isWon, at }) => isWon && at > lastFault).slice(-REPEATED + 1);
  if (won === undefined || rival === undefined || won.candidate === rival.candidate) return null;
  const { candidate: leader, endedAt } = won;
  const heartbeats = ofType(journal, "arrived")
    .filter((fact) => fact.at >= endedAt! && fact.at < rival.at && elections.concerns(fact))
    .filter(({ call }) => pathOf(call).from === leader && pathOf(call).to === rival.candidate)
    .map(({ at }) => at);
  const silence = rival.at - (heartbeats.at(-1) ?? endedAt!);
  const interval = Math.max(0, ...heartbeats.slice(1).map((at, i) => at - heartbeats[i]!));
  const observed = `S${rival.candidate} started an election ${Math.round(silence)} ms after the last message from its leader S${leader}.`;
  return undecided(observed, [
    silence > interval && "Send heartbeats at once after an election, and then about every 100 ms (§5.2).",
    "Reset the election timer on each AppendEntries of the current leader (§5.2).",
    "Keep the election timeout well above the heartbeat interval (§5.6).",
  ]);
}

function oneByOne({ members, failed }: Evidence): string | null {
  const stalled = failed.filter(({ called }) => called.size > 0 && called.size < members.length - 1);
  if (stalled.length < REPEATED) return null;
  const { candidate, term, called } = stalled.at(-1)!;
  return `In term ${term}, S${candidate} asked only ${called.size} of its ${members.length - 1} peers for a vote. Send all requests at once, not one after the other: a call to an unreachable peer can take 7 s.`;
}

function uncountedVotes({ members, elections, failed }: Evidence): string | null {
  const votesOf = (campaign: Campaign): number =>
    timelyBallots(campaign).filter(({ isGranted, isCertain }) => isGranted && isCertain).length;
  const best = failed.toSorted((a, b) => votesOf(a) - votesOf(b)).at(-1);
  if (best === undefined || votesOf(best) + 1 < elections.quorum) return null;
  const fact = `S${best.candidate} had ${votesOf(best) + 1} of ${members.length} votes in term ${best.term}, including its own, and did not become leader.`;
  const replied = new Set(timelyBallots(best).map(({ voter }) => voter));
  const silent = [...best.called].filter((peer) => !replied.has(peer)).map((peer) => `S${peer}`);
  const unanswered = silent.length > 0 ? ` Its RequestVote to ${silent.join(", ")} was not answered in time.` : "";
  return undecided(fact + unanswered, [
    silent.length > 0 && `${COUNT_EACH} A call to an unreachable peer can take 7 s.`,
    AWAIT_CALLS,
    OWN_VOTE,
    "getState() reports isLeader once the server has won.",
  ]);
}

function simultaneous({ failed }: Evidence): string | null {
  const hasTwin = (campaign: Campaign): boolean =>
    failed.some((other) => other !== campaign && other.at === campaign.at);
  if (failed.length < REPEATED || failed.filter(hasTwin).length < failed.length * 0.75) return null;
  return "The servers start their elections at the same moments and split the votes. Choose a new random election timeout for each election, with runtime.random (§5.2).";
}

/** A majority has replied to a candidate without a rival in its term, again and again. */
function refusedVotes(evidence: Evidence): string | null {
  const { journal, elections, failed } = evidence;
  const refused = failed.filter((campaign) => {
    const hasRival = elections.campaigns.some((other) => other !== campaign && other.term === campaign.term);
    return !hasRival && ballotsInTerm(campaign).length + 1 >= elections.quorum;
  });
  if (refused.length < REPEATED) return null;
  const refusals = refused.flatMap((campaign) => {
    const voters = ballotsInTerm(campaign).filter(({ isGranted, isCertain }) => isCertain && !isGranted);
    return voters.flatMap(({ voter }) => wrongRefusal(journal, elections, campaign, voter) ?? []);
  });
  // Of the wrong refusals, one of a later last term says most about the voter's comparison.
  const refusal = refusals.findLast(hasLaterTerm) ?? refusals.at(-1);
  return refusal === undefined ? unexplainedRefusals(evidence, refused) : describeRefusal(refusal);
}

function ballotsInTerm(campaign: Campaign): Ballot[] {
  return timelyBallots(campaign).filter(({ term }) => term === campaign.term);
}

function describeRefusal(refusal: Refusal): string {
  const { voter, campaign, offered, own } = refusal;
  const refused = `S${voter} refused S${campaign.candidate}, the only candidate of term ${campaign.term}, although`;
  if (hasLaterTerm(refusal)) {
    return undecided(`${refused} the candidate's last log term is ${offered.term} and its own is ${own.term}.`, [
      "A log with a later last term is more up-to-date, even if it is shorter. Compare the lengths only if the last terms are equal (§5.4.1).",
      RESET_VOTE,
    ]);
  }
  if (offered.index === own.index) return undecided(`${refused} their logs are equal.`, [RESET_VOTE, EQUAL_LOG]);
  return undecided(`${refused} the candidate's log has the same last term and is longer.`, [
    "If the last terms are equal, the longer log is more up-to-date (§5.4.1).",
    RESET_VOTE,
  ]);
}

/** Names no candidate, because each of them may have been refused rightly, for an outdated log. */
function unexplainedRefusals({ journal, members, recent }: Evidence, refused: readonly Campaign[]): string {
  const mayBeGranted = refused.some((campaign) => timelyBallots(campaign).some(({ isCertain }) => !isCertain));
  const idle = members.find((i) => reachesMajority(journal, i) && !recent.some(({ candidate }) => candidate === i));
  return undecided(`In ${refused.length} elections, the only candidate reached a majority and was not elected.`, [
    idle !== undefined &&
      `S${idle} may have the best log, but has started no election. Do not reset the election timer when you refuse a vote (Figure 2).`,
    RESET_VOTE,
    journal.hasCommands && UP_TO_DATE,
    EQUAL_LOG,
    ...(mayBeGranted ? COUNTING : []),
  ]);
}

function noCandidate({ journal, members, recent }: Evidence): string | null {
  const able = members.filter((i) => reachesMajority(journal, i));
  if (able.length === 0 || able.some((i) => journal.servers[i]!.isLeader)) return null;
  if (recent.some(({ candidate }) => able.includes(candidate))) return null;
  return undecided("No server that reaches a majority has raised its term in the last 5 s.", [
    "Followers and candidates both start an election whenever the election timeout elapses (§5.2).",
    "Reset the election timer only for an AppendEntries of the current leader, a granted vote, or a new election (Figure 2).",
  ]);
}
