// The lab tester's hint about a vote for an outdated log (§5.4.1), which later shows as a lost entry. The tester cannot
// see a voter's log, but an accepted AppendEntries shows a term in it, if the messages have the fields of Figure 2.
import { decode } from "../../../runtime/index.js";
import { CONSISTENCY, undecided, UP_TO_DATE } from "./causes.js";
import { logEndOf, mayChangeLog } from "./refusals.js";
import { Elections } from "../journal/elections.js";
import { ofType, type Fact } from "../journal/facts.js";
import type { Journal } from "../journal/journal.js";
import type { Guarantee } from "../guarantees.js";

interface AppendEntries {
  readonly prevLogTerm?: unknown;
  readonly entries?: unknown;
}

/** Returns a hint if the latest leader has a vote from a server whose log had a later term than its own, or null. */
export function wrongVoteHint(journal: Journal, broken: Guarantee | undefined): string | null {
  if (broken !== "keepsCommitted" && broken !== "sameLogs") return null;
  const elections = new Elections([...journal.servers.keys()], journal.facts);
  const won = elections.campaigns.findLast(({ isWon }) => isWon);
  const offered = won && logEndOf(won);
  if (!won || !offered) return null;
  for (const [call, ballot] of won.requests) {
    if (!ballot?.isGranted || !ballot.isCertain) continue;
    const position = journal.facts.findIndex((fact) => fact.type === "arrived" && fact.call === call);
    const own = acceptedTerm(journal, elections, ballot.voter, position);
    if (own === null || own <= offered.term) continue;
    return undecided(
      `S${ballot.voter} had accepted a log up to term ${own}, and then voted for S${won.candidate}, whose last log term is ${offered.term}.`,
      [UP_TO_DATE, CONSISTENCY],
    );
  }
  return null;
}

/**
 * Returns the last log term of the AppendEntries that `server` accepted last before the fact at position `end`. Returns
 * null if anything else may have changed its log since.
 */
function acceptedTerm(journal: Journal, elections: Elections, server: number, end: number): number | null {
  const replies = new Map(ofType(journal, "replied").map(({ call, reply }) => [call, reply]));
  const successOf = (fact: Fact): unknown => {
    const reply = fact.type === "arrived" ? replies.get(fact.call) : undefined;
    return reply instanceof Uint8Array ? (decode(reply) as { success?: unknown } | null)?.success : undefined;
  };
  // A rejected request, such as a deposed leader's heartbeat, leaves the log alone.
  const last = journal.facts
    .slice(0, end)
    .findLast((fact) => mayChangeLog(fact, server, elections) && successOf(fact) !== false);
  if (last?.type !== "arrived" || successOf(last) !== true) return null;
  const { prevLogTerm, entries } = (decode(last.call.request) ?? {}) as AppendEntries;
  const term: unknown = Array.isArray(entries) && entries.length > 0 ? entries.at(-1)?.term : prevLogTerm;
  return typeof term === "number" ? term : null;
}
