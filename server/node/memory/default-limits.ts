// Derives a store's default limits from the memory of its voters. The store is full when it reaches what the leader can
// hold, or what a majority can hold, whichever is less.
//
// For example, three voters have room for 8, 4 and 1 GB of state. The majority with the most memory is the first two,
// so the limit is 4 GB while either of them leads. It is 1 GB while the third leads.
//
// Each member reports its memory to the leader. The leader logs those reports with the limits, as their basis. So a
// later leader knows the memory of a voter that it has never heard from, even after a restart of all nodes. Learners
// report too, so that they count from their promotion on.
//
// Below cluster version 4, the leader's memory alone sets the limits. So at the upgrade, a store may already be too
// large for a majority. It then keeps the old limit, because the shared one would stop its writes (`needsOldLimit`).
// The shared limit takes over when either of these holds:
//
// - The store has shrunk to 80 % of the shared limit.
// - A majority has as much memory as the largest voter, so that the two limits are equal.

import type { MemberList } from "../../../consensus/index.js";
import { Internal } from "../../../runtime/index.js";
import type { LimitBasis, MemoryReport, StateLimits } from "../../../service/internal.js";
import { mayBe } from "../../protocol/standing.js";
import { NEARLY_FULL } from "../../protocol/store-status.js";

/** What a group's leader knows when it sets the limits. */
export interface LimitFacts {
  readonly leader: MemoryReport;
  /** The reports that the leader has received itself. They replace the logged ones. */
  readonly heard: readonly MemoryReport[];
  /** The basis of the limits in force. There is none if they date from before cluster version 4. */
  readonly logged: LimitBasis | undefined;
  /** The committed and the latest members. During a change, a majority of each must hold the store. */
  readonly lists: readonly MemberList[];
  readonly store: { readonly bytes: number; readonly heapBytes: number };
  /** Returns the limits that the leader's settings give on a node with this memory. */
  readonly limitsOn: (node: MemoryReport) => StateLimits;
}

/** The limits of one node, or the lowest of several. */
interface Room {
  /** The limit on all keys and values together, which follows from the memory of the process. */
  readonly stateBytes: number;
  /** The limit on the part of them that lies on V8's heap: the keys and the small values. */
  readonly heapBytes: number;
  /** The limit on the retained history of changes. */
  readonly historyBytes: number;
}

/** A node with its limits. */
type Holder = Room & { readonly id: number };

/** The voters of one member list that have reported, and the number of all its voters. */
interface Electorate {
  readonly known: readonly Holder[];
  readonly size: number;
}

/** Returns the limits that the leader puts into force, with their basis. */
export function sharedLimits(facts: LimitFacts): StateLimits {
  const { logged, lists, limitsOn } = facts;
  const holderOf = (report: MemoryReport): Holder => {
    // Limits that a setting gives have no separate bound on the heap.
    const { stateBytes, heapBytes = stateBytes, historyBytes = 0 } = limitsOn(report);
    return { id: report.id, stateBytes, heapBytes, historyBytes };
  };
  const reports = lastReports(facts);
  const electorates = lists.map(({ members }): Electorate => {
    const voters = members.filter(({ isVoter }) => isVoter);
    const known = reports.filter((report) => voters.some((voter) => mayBe(voter, report)));
    return { known: known.map(holderOf), size: voters.length };
  });
  const own = limitsOn(facts.leader);
  // Without a logged basis, the cluster is new or has just been upgraded. The first basis records whether the old limit
  // is kept, and a "no" is final. So the leader uses its own limits, and logs no basis, until a majority has reported.
  if (logged === undefined && electorates.some(({ known, size }) => 2 * known.length <= size)) return own;

  const leader = holderOf(facts.leader);
  const keepsOldLimit = needsOldLimit(facts, electorates);
  const holders = keepsOldLimit ? [leader] : requiredHolders(leader, electorates);
  const { stateBytes, heapBytes, historyBytes } = lowestOf(holders);

  // The status shows which node's heap sets `heapBytes`, and which node's memory sets `stateBytes`.
  const heapNode = (holders.find((each) => each.heapBytes === heapBytes) ?? leader).id;
  const memoryNode = (holders.find((each) => each.stateBytes === stateBytes) ?? leader).id;
  const basis = { reports, keepsOldLimit, heapNode, memoryNode };
  return {
    ...own,
    stateBytes,
    historyBytes,
    ...(own.heapBytes !== undefined && { heapBytes }),
    [Internal.basis]: basis,
  };
}

/**
 * Returns the newest report of each member, by id. The report of a removed member or of a replaced machine is dropped.
 */
function lastReports({ leader, heard, logged, lists }: LimitFacts): MemoryReport[] {
  const members = lists.flatMap((list) => list.members);
  const oldestFirst = [...(logged?.reports ?? []), ...heard, leader];
  const newestById = new Map<number, MemoryReport>();
  for (const report of oldestFirst) {
    if (members.some((member) => mayBe(member, report))) newestById.set(report.id, report);
  }
  return [...newestById.values()].sort((a, b) => a.id - b.id);
}

/**
 * Returns the nodes that must be able to hold the store: the leader and, for each member list, the majority of voters
 * with the most memory. One majority is chosen for all limits, because a node with a large heap may have little memory.
 * A voter that has never reported is left out.
 */
function requiredHolders(leader: Holder, electorates: readonly Electorate[]): Holder[] {
  // A voter has two limits, so ranking needs one figure. Each limit is taken as a fraction of the leader's, which makes
  // them comparable, and the lower fraction counts. An unknown limit is Infinity, and two of them must not give NaN.
  const ratio = (limit: number, ofLeader: number): number => (ofLeader === Infinity ? Infinity : limit / ofLeader);
  const fit = ({ stateBytes, heapBytes }: Room): number =>
    Math.min(ratio(stateBytes, leader.stateBytes), ratio(heapBytes, leader.heapBytes));
  const bestFirst = (a: Room, b: Room): number => fit(b) - fit(a) || b.historyBytes - a.historyBytes;

  const majorities = electorates.flatMap(({ known, size }) =>
    known.toSorted(bestFirst).slice(0, Math.floor(size / 2) + 1),
  );
  return [leader, ...majorities];
}

function lowestOf(rooms: readonly Room[]): Room {
  const lowest = (limit: keyof Room): number => Math.min(...rooms.map((room) => room[limit]));
  return { stateBytes: lowest("stateBytes"), heapBytes: lowest("heapBytes"), historyBytes: lowest("historyBytes") };
}

/**
 * Whether the leader's memory alone still sets the limits, as it did before cluster version 4. It does if the store
 * already exceeds the shared limits at the upgrade, which would otherwise stop its writes. This exception ends for good
 * once the store has shrunk to `NEARLY_FULL` of the shared limits.
 */
function needsOldLimit({ logged, store }: LimitFacts, electorates: readonly Electorate[]): boolean {
  if (logged?.keepsOldLimit === false) return false;

  // There is no logged basis yet at the upgrade itself.
  const threshold = logged === undefined ? 1 : NEARLY_FULL;
  const fullnessIn = (room: Room): number => Math.max(store.bytes / room.stateBytes, store.heapBytes / room.heapBytes);
  // A voter that has not reported may have more memory than all the others.
  const mayHaveLarger = electorates.some(({ known, size }) => known.length < size);
  const voters = electorates.flatMap(({ known }) => known);

  // The shared limits depend on which voter leads, so try each voter as the leader. The old limit is needed if the
  // store is too full under the shared limits, and the old rule would give that leader more room.
  return voters.some((possibleLeader) => {
    const sharedFullness = fullnessIn(lowestOf(requiredHolders(possibleLeader, electorates)));
    const isTooFull = sharedFullness > threshold;
    const oldRuleMayHelp = mayHaveLarger || fullnessIn(possibleLeader) < sharedFullness;
    return isTooFull && oldRuleMayHelp;
  });
}
