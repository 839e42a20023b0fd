// Judges a refused vote for the lab tester's hints, by the election restriction (§5.4.1). The tester cannot see a log,
// but a server's own vote requests say where its log ends, if they have the fields of Figure 2.
import { decode } from "../../../runtime/index.js";
import type { Campaign, Elections } from "../journal/elections.js";
import { pathOf, type Fact } from "../journal/facts.js";
import type { Journal } from "../journal/journal.js";

/** The index and the term of a log's last entry. */
interface LogEnd {
  readonly index: number;
  readonly term: number;
}

/** A voter has refused a candidate whose log is at least as up-to-date as its own. */
export interface Refusal {
  readonly voter: number;
  readonly campaign: Campaign;
  /** The end of the candidate's log. */
  readonly offered: LogEnd;
  /** The end of the voter's log. */
  readonly own: LogEnd;
}

export function hasLaterTerm({ offered, own }: Refusal): boolean {
  return offered.term > own.term;
}

/** Returns null if the candidate's log justifies the refusal, or if the run does not show both logs. */
export function wrongRefusal(
  journal: Journal,
  elections: Elections,
  campaign: Campaign,
  voter: number,
): Refusal | null {
  const changedAt = journal.facts.findLast((fact) => mayChangeLog(fact, voter, elections))?.at ?? -Infinity;
  const ownCampaign = elections.campaigns.findLast(({ candidate, at }) => candidate === voter && at > changedAt);
  if (ownCampaign === undefined || campaign.at <= changedAt) return null;
  const offered = logEndOf(campaign);
  const own = logEndOf(ownCampaign);
  if (offered === null || own === null) return null;
  const isUpToDate = offered.term > own.term || (offered.term === own.term && offered.index >= own.index);
  return isUpToDate ? { voter, campaign, offered, own } : null;
}

/** A log can change if its server restarts, leads, or gets any request other than one for a vote. */
export function mayChangeLog(fact: Fact, server: number, elections: Elections): boolean {
  if (fact.type === "arrived") {
    return elections.concerns(fact) && pathOf(fact.call).to === server && !elections.campaignOf(fact.call);
  }
  if (fact.type === "state") return fact.server === server && fact.isLeader;
  return (fact.type === "started" || fact.type === "accepted") && fact.server === server;
}

/** Returns the end of the candidate's log, or null if its requests lack the fields of Figure 2. */
export function logEndOf({ requests }: Campaign): LogEnd | null {
  const [call] = requests.keys();
  if (call === undefined) return null;
  const { lastLogIndex: index, lastLogTerm: term } = (decode(call.request) ?? {}) as Record<string, unknown>;
  return typeof index === "number" && typeof term === "number" ? { index, term } : null;
}
