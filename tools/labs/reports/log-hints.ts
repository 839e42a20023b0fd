// The lab tester's hints about the Raft log. Finds what a run shows about why a group's log is wrong or makes no
// progress, from the violated guarantee and the final state.
import { decode } from "../../../runtime/index.js";
import { BY_MAJORITY, lostEntryHint, OWN_TERM, PERSIST_LOG, undecided, UP_TO_DATE } from "./causes.js";
import { reachesMajority } from "./election-hints.js";
import { nameOf, ofType, pathOf, type FactOf } from "../journal/facts.js";
import type { Journal } from "../journal/journal.js";
import type { Guarantee } from "../guarantees.js";

/** A healthy follower applies a committed entry well within this time. */
const CATCH_UP_MS = 1000;

/** The rules that a violated guarantee points to without further evidence. */
const CAUSES: Partial<Record<Guarantee, string>> = {
  upToDate: UP_TO_DATE,
  persists: PERSIST_LOG,
  byMajority: BY_MAJORITY,
  ownTerm: OWN_TERM,
  thrifty: undecided("", [
    "Send heartbeats only about every 100 ms.",
    "Send each follower only the entries from its nextIndex, which advances with each successful reply.",
  ]),
  trims: "snapshot() must discard the log entries up to its index, and persist the shorter log with the snapshot (§7).",
};

/** Returns a hint about the log of a failed run, or null. */
export function logHint(journal: Journal, broken: Guarantee | undefined): string | null {
  // If the test has given no command to start(), a service such as the store may be running on Raft. That service is
  // then the likelier cause, so most hints about the log would mislead.
  if (!journal.hasCommands && broken !== "agrees" && broken !== "sameLogs") return null;
  if (broken === "inOrder" || broken === "indices") return wrongIndex(journal);
  if (broken === "sameLogs") return lostEntryHint(ofType(journal, "crashed").length > 0);
  if (broken === "agrees") return noProgress(journal);
  return (broken && CAUSES[broken]) ?? null;
}

/**
 * Returns a hint if a server has accepted a request from an older term, or null. That mistake overwrites committed
 * entries, and later looks like a wrong election. Only messages with the fields of Figure 2 reveal it.
 */
export function staleRequestHint(journal: Journal, broken: Guarantee | undefined): string | null {
  if (broken !== "keepsCommitted" && broken !== "sameLogs" && broken !== "upToDate") return null;
  const terms = journal.servers.map(() => 0);
  /** The receiver's term when each call arrived. The term in a reply may be a later one. */
  const arrivals = new Map<unknown, number>();
  for (const fact of ofType(journal, "state", "arrived", "replied")) {
    if (fact.type === "state") {
      terms[fact.server] = fact.term;
    } else if (fact.type === "arrived") {
      arrivals.set(fact.call, terms[pathOf(fact.call).to]!);
    } else if (fact.reply instanceof Uint8Array) {
      const { from, to, isClient } = pathOf(fact.call);
      const term = (decode(fact.call.request) as { term?: unknown } | null)?.term;
      const own = arrivals.get(fact.call) ?? 0;
      if (isClient || typeof term !== "number" || term >= own) continue;
      if ((decode(fact.reply) as { success?: unknown } | null)?.success !== true) continue;
      return `S${to} was in term ${own}, and accepted the ${nameOf(fact.call)} that S${from} sent in term ${term}. Reject a request whose term is lower than currentTerm, before you touch the log (Figure 2, step 1).`;
    }
  }
  return null;
}

function wrongIndex(journal: Journal): string {
  /** By server, the index that it applied last since its last start. */
  const lastApplied = new Map<number, number>();
  const restarted = new Set<number>();
  for (const fact of ofType(journal, "accepted", "applied", "crashed")) {
    const { server } = fact;
    if (fact.type === "crashed") {
      lastApplied.delete(server);
      restarted.add(server);
      continue;
    }
    const index = fact.type === "applied" ? fact.msg.index : fact.index;
    if (index === 0) {
      return "Log indices start at 1, not 0. A placeholder entry at log[0] keeps array positions and indices equal.";
    }
    if (fact.type === "accepted") continue;
    const previous = lastApplied.get(server) ?? (restarted.has(server) ? index - 1 : 0);
    if (index <= previous) {
      return `S${server} applied index ${index} after index ${previous}, so it applies entries twice. Advance lastApplied with each message to applyCh, and never lower it or commitIndex.`;
    }
    if (index > previous + 1 && fact.msg.type === "command") {
      return `S${server} skipped from index ${previous} to ${index}. Apply every index from lastApplied + 1 to commitIndex, and send an installed snapshot to applyCh.`;
    }
    lastApplied.set(server, index);
  }
  return undecided("", [
    "start() returns the index of the entry that it has appended. In these labs, a leader adds no entries of its own.",
    restarted.size > 0 &&
      "Save the snapshot with the state, and after a restart begin commitIndex and lastApplied at its last index.",
    restarted.size > 0 && "Always send an installed snapshot to applyCh.",
  ]);
}

/** A leader that has reached a majority for a while has not brought a command to all the servers that it reaches. */
function noProgress(journal: Journal): string | null {
  const { servers } = journal;
  const all = [...servers.keys()];
  const since = journal.now - CATCH_UP_MS;
  const leader = all.find((i) => servers[i]!.isLeader && reachesMajority(journal, i));
  if (leader === undefined) return null;
  if (ofType(journal, "state").findLast(({ server }) => server === leader)!.at > since) return null;
  if (!journal.hasCommands) {
    return undecided(`S${leader} leads, and no start() has accepted a command.`, [
      "On the leader, start() appends the command and returns isLeader: true.",
      "getState() reports isLeader on the leader alone.",
    ]);
  }
  const wanted = ofType(journal, "accepted").findLast(({ server, at }) => server === leader && at <= since)?.index ?? 0;
  const near = all.filter((i) => servers[i]!.raft !== null && servers[i]!.side === servers[leader]!.side);
  const behind = near.filter((i) => servers[i]!.applied < wanted);
  const follower = behind.filter((i) => i !== leader).toSorted((a, b) => servers[a]!.applied - servers[b]!.applied)[0];
  if (follower === undefined) return null;
  const lag = `S${follower} has not applied index ${wanted}, which the leader S${leader} accepted over a second ago.`;
  const isToFollower = ({ call, at }: FactOf<"sent">): boolean =>
    at > since && pathOf(call).from === leader && pathOf(call).to === follower;
  if (!ofType(journal, "sent").some(isToFollower)) {
    return undecided(`${lag} The leader has sent it nothing since.`, [
      "Send to each follower independently, without waiting for earlier calls: a call to an unreachable peer can take 7 s.",
      "Keep sending heartbeats for as long as the server leads.",
    ]);
  }
  const hasFollowerApplied = ofType(journal, "applied").some(({ server }) => server !== leader);
  return undecided(lag, [
    behind.includes(leader) &&
      "The leader advances commitIndex when a majority has stored an entry, and sends it to applyCh.",
    !hasFollowerApplied &&
      "Followers must apply too: they advance commitIndex from the request's leaderCommit (Figure 2).",
    "After a rejection, lower nextIndex and retry at once, by a whole term per step (end of §5.3).",
    "If the entries that a follower needs have been compacted, send the snapshot (§7).",
  ]);
}
