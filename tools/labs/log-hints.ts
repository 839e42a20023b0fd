// Finds the likely reason why a group's log is wrong or makes no progress, from the violated guarantee and the final state.
import { decode } from "../../runtime/index.js";
import { reachesMajority } from "./election-hints.js";
import { nameOf, ofType, pathOf } from "./facts.js";
import type { Journal } from "./journal.js";
import type { Promised } from "./promises.js";
import { PERSIST_LOG, UP_TO_DATE } from "./safety.js";

/** A healthy follower applies a committed entry well within this time. */
const CATCH_UP_MS = 1000;

/** The guarantees whose violation points to its cause without further evidence. */
const CAUSES: Partial<Record<Promised, string>> = {
  upToDate: UP_TO_DATE,
  persists: PERSIST_LOG,
  byMajority:
    "Advance commitIndex only to an index that a majority has stored: set matchIndex from successful replies, and reset it to 0 after each election (§5.3).",
  ownTerm:
    "A leader must not commit an entry of an older term by counting replicas. Advance commitIndex to N only if log[N].term is currentTerm (§5.4.2).",
  thrifty:
    "Send heartbeats only about every 100 ms, and send each follower only the entries from its nextIndex, which advances with each successful reply.",
  trims: "snapshot() must discard the log entries up to its index, and persist the shorter log with the snapshot (§7).",
};

/** Returns a hint about the log of a failed run, or null. */
export function logHint(journal: Journal, broken: Promised | undefined): string | null {
  // Under a service, the test does not call start() itself, and the same guarantees are more often broken by the service.
  if (!journal.hasCommands && broken !== "agrees" && broken !== "sameLogs") return null;
  if (broken === "inOrder" || broken === "indices") return wrongIndex(journal);
  if (broken === "sameLogs") return divergence(journal);
  if (broken === "agrees") return noProgress(journal);
  return (broken && CAUSES[broken]) ?? null;
}

/**
 * Returns a hint if a server has accepted a request from an older term, or null. That mistake overwrites committed entries,
 * and later looks like a wrong election. Only messages with the fields of Figure 2 reveal it.
 */
export function staleRequestHint(journal: Journal, broken: Promised | undefined): string | null {
  if (broken !== "keepsCommitted" && broken !== "sameLogs" && broken !== "upToDate") return null;
  const terms = journal.servers.map(() => 0);
  /** The receiver's term when each call arrived. The term in a reply may be a later one. */
  const arrivals = new Map<unknown, number>();
  for (const fact of ofType(journal, "state", "arrived", "replied")) {
    if (fact.type === "state") terms[fact.server] = fact.term;
    else if (fact.type === "arrived") arrivals.set(fact.call, terms[pathOf(fact.call).to]!);
    else if (fact.reply instanceof Uint8Array) {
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
  /** By server, the index that it applied last in its current boot. */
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
    if (index === 0)
      return "Log indices start at 1, not 0. A placeholder entry at log[0] keeps array positions and indices equal.";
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
  return restarted.size > 0
    ? "After a restart, a server must continue right after its snapshot. Save the snapshot with the state, start commitIndex and lastApplied at its last index, and send an installed snapshot to applyCh."
    : "start() must return the index of the entry that it has appended. In these labs, a leader adds no entries of its own.";
}

function divergence(journal: Journal): string {
  const hint =
    "A follower's log differs from its leader's. Apply the consistency check: reject an AppendEntries unless the entry at prevLogIndex has prevLogTerm. Replace conflicting entries, and commit no further than the request's last entry (§5.3).";
  return ofType(journal, "crashed").length > 0 ? `${hint} ${PERSIST_LOG}` : hint;
}

/** A leader that reaches a majority has not brought a command to all the servers that it reaches. */
function noProgress(journal: Journal): string | null {
  const { servers } = journal;
  const all = [...servers.keys()];
  const since = journal.now - CATCH_UP_MS;
  const leader = all.find((i) => servers[i]!.isLeader && reachesMajority(journal, i));
  if (leader === undefined) return null;
  if (!journal.hasCommands)
    return `S${leader} leads, but its start() accepts no command. It must append the command and return isLeader: true.`;
  const states = ofType(journal, "state").filter(({ server }) => server === leader);
  const applied = ofType(journal, "applied");
  if (applied.length === 0) {
    return "A leader has accepted commands, but no server has sent anything to applyCh. Replicate the entries, advance commitIndex when a majority has stored them, and apply them.";
  }
  const leaders = new Set(ofType(journal, "accepted").map(({ server }) => server));
  if (applied.every(({ server }) => leaders.has(server)) && leaders.size === 1) {
    return "Only the leader applies commands. Followers must apply too: advance commitIndex from the request's leaderCommit, and send the entries to applyCh (Figure 2).";
  }
  if (states.at(-1)!.at > since) return null;
  const near = all.filter(
    (i) => i !== leader && servers[i]!.raft !== null && servers[i]!.side === servers[leader]!.side,
  );
  const behind = near.toSorted((a, b) => servers[a]!.applied - servers[b]!.applied)[0];
  if (behind === undefined) return null;
  const requests = ofType(journal, "answered").filter(
    ({ call, at }) => at > since && pathOf(call).from === leader && pathOf(call).to === behind,
  );
  if (requests.length === 0) {
    return `The leader S${leader} has had no reply from S${behind} for a second. Send to each follower independently, without waiting for earlier calls: a call to an unreachable peer can take 7 s.`;
  }
  return `S${behind} replies to the leader S${leader}, but does not catch up. After a rejection, lower nextIndex and retry at once, by a whole term per step (end of §5.3). If the entries have been compacted, send the snapshot.`;
}
