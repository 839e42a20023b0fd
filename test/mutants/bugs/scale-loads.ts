import type { ScenarioName } from "../../../tools/sweep/index.js";
import type { Edit, Mutant } from "../mutant.js";

const FANOUT = "kvraft/store/watches/fanout.ts";
const HISTORY = "kvraft/store/history/history.ts";
const KEEPER = "kvraft/server/term-expiry.ts";
const DEADLINES = "kvraft/server/deadlines.ts";
const LEASE_CLOCK = "kvraft/store/leases/lease-clock.ts";
const WALL_CLOCKS = "service/server/wall-clocks.ts";

/** Returns a maker of mutants that the sweep must find in this scenario, within `sweep` seeds. */
const foundIn =
  (scenario: ScenarioName) =>
  (name: string, bug: string, sweep: number, ...edits: readonly Edit[]): Mutant => ({
    name,
    bug,
    edits,
    sweep,
    scenario,
  });

const expiring = foundIn("expiring");
const queued = foundIn("queued");
const watched = foundIn("watched");

/** Bugs that show only with many TTLs, a long lock queue, or many watches of a long history. */
export const scaleLoadMutants: readonly Mutant[] = [
  expiring("lease-clock-stands-still", "checkpoints do not advance the lease clock, so restarts prolong TTLs", 100, [
    LEASE_CLOCK,
    "this.ms = Math.max(this.ms, ms);",
    "",
  ]),
  expiring("ttl-counts-from-an-old-checkpoint", "a new leader charges a TTL with time from before its put", 200, [
    LEASE_CLOCK,
    "epoch.startMs = this.ms;",
    "epoch.startMs = Math.max(0, this.ms - 1000);",
  ]),
  expiring("expiry-one-by-one", "a leader proposes an entry for each lease that is due", 100, [
    DEADLINES,
    "keysLeft -= Math.max(1, lease.keyCount);",
    "keysLeft = 0;",
  ]),
  expiring("expiry-beyond-an-entry", "a batch of expiries ignores the largest size of an entry", 100, [
    KEEPER,
    "Math.min(this.#batches.maxKeys, this.#maxIds)",
    "this.#batches.maxKeys",
  ]),
  expiring("expiry-proposed-again", "a leader proposes an expiry again while it is in the log", 200, [
    KEEPER,
    "this.#batches.add(dueAt);",
    "this.#batches.add(dueAt);\n    for (const id of ids) this.deadlines.release(id);",
  ]),
  expiring("deadline-heap-never-sifts-up", "a short TTL waits behind the longer ones that were put before it", 200, [
    "runtime/collections/heap.ts",
    "while (hole > 0)",
    // Only leases have a TTL. The simulator's own events must stay in order.
    'while (hole > 0 && !("ttlMs" in element))',
  ]),
  expiring("ttl-queue-loses-the-rest", "the TTLs that are not due leave the queue with those that are", 200, [
    "kvraft/store/tree/priority-list.ts",
    "if (!isTaken) leaf",
    "if (!isTaken && weight >= minWeight) leaf",
  ]),
  expiring("downtime-not-counted", "a new leader continues the TTL clock where the last one has left it", 100, [
    KEEPER,
    "this.#startTime(), majorityWallMs)",
    "this.#startTime(), Math.min(0, majorityWallMs))",
  ]),
  expiring("downtime-by-the-fastest-clock", "one wall clock that is ahead lengthens the downtime", 200, [
    WALL_CLOCKS,
    "times.at(-majority)",
    "times.at(-1)",
  ]),
  expiring("stamp-by-the-slowest-clock", "one wall clock that is behind makes the downtime begin too early", 200, [
    WALL_CLOCKS,
    "times[majority - 1]",
    "times[0]",
  ]),
  expiring("read-before-overdue-keys-expire", "a new leader serves keys that ran out during the downtime", 100, [
    "kvraft/server/store-host.ts",
    "catchingUp !== null && queries.some(readsKeys)",
    "catchingUp !== null && queries.some(readsKeys) && false",
  ]),
  expiring("keep-ttl-drops-it", "a put that should keep the TTL makes its key permanent", 100, [
    "kvraft/store/writes/key-commands.ts",
    "keepsLease(op) ? (item?.lease ?? NO_LEASE) : NO_LEASE",
    "keepsLease(op) ? NO_LEASE : NO_LEASE",
  ]),
  expiring("increment-restarts-the-ttl", "an increment with a TTL also gives it to an existing counter", 100, [
    "kvraft/store/writes/key-commands.ts",
    "item === undefined && ttlMs !== undefined",
    "ttlMs !== undefined",
  ]),
  queued("queue-length-wraps", "the stored length of a lock queue wraps around at 16", 100, [
    "kvraft/store/lock-queues.ts",
    "sizeOf(this.#membersOf(queue));",
    "sizeOf(this.#membersOf(queue)) % 16;",
  ]),
  watched("fanout-wakes-one-watch", "only the first of several watches of a prefix gets a change", 100, [
    FANOUT,
    "for (const subscriber of subscribers) {",
    "for (const subscriber of [...subscribers].slice(0, 1)) {",
  ]),
  watched("range-tree-drops-a-branch", "a watch that ends takes the watches of other prefixes with it", 100, [
    "kvraft/store/watches/range-tree.ts",
    "return node.left ?? node.right;",
    "return null;",
  ]),
  watched("indexed-changes-out-of-order", "a watch that is far behind gets its changes key by key", 100, [
    HISTORY,
    "return Float64Array.from(found).sort();",
    "return Float64Array.from(found);",
  ]),
  watched("index-keeps-compacted-changes", "compaction removes the wrong positions from the history's index", 200, [
    "kvraft/store/history/change-index.ts",
    "positions.slice(first)",
    "positions.slice(first + 1)",
  ]),
  watched("old-append-shows-later-text", "a late watch sees text that was appended after the revision", 100, [
    HISTORY,
    "itemBeforeAppend(before, appendedAt, text.value)",
    "{ ...before, value: text.value }",
  ]),
  watched("old-append-has-no-size", "the value from before an append has the size 0", 20, [
    "kvraft/store/history/change-log.ts",
    "return { ...before, value, bytes: sizeOf(value) };",
    "return { ...before, value };",
  ]),
  watched("restored-append-loses-length", "a restore forgets how long a text was before an append", 50, [
    "kvraft/store/snapshots/restored-state.ts",
    "? cell : WHOLE_VALUE;",
    "? 0 : WHOLE_VALUE;",
  ]),
  watched("old-list-misses-deleted-keys", "a list far in the past lacks the keys that were deleted since", 200, [
    HISTORY,
    "isReverse ? this.#byKey.below(bound) : this.#byKey.from(bound)",
    "[] as { key: string }[]",
  ]),
  watched("next-page-skips-a-revision", "a watch that catches up in pages loses a revision between them", 100, [
    "kvraft/store/reads.ts",
    "return [revision, page.slice(0, -1)];",
    "return [revision + 1, page.slice(0, -1)];",
  ]),
];
