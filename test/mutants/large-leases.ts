import type { Edit, Mutant } from "./mutant.js";

const GUARD = "kvraft/server/lease-guard.ts";
const ITEMS = "kvraft/store/item-map.ts";
const GUARD_TEST = "test/kvraft/lease-guard.test.ts";
const MEMORY_TEST = "test/kvraft/memory.test.ts";
const LARGE_TEST = "test/kvraft/large-leases.test.ts";

const mutant = (name: string, bug: string, script: string, edit: Edit): Mutant => ({
  name,
  bug,
  edits: [edit],
  scripts: [script],
});

/** Leases with many keys or several users, and the heap. */
export const largeLeaseMutants: readonly Mutant[] = [
  mutant("foreign-key-takes-the-lease", "a key is attached to a lease whose owner may not write it", GUARD_TEST, [
    GUARD,
    " ?? ofAttachment(caller, op)",
    "",
  ]),
  mutant(
    "keep-alive-checks-each-key",
    "the permission check of a keep-alive visits every key of the lease",
    GUARD_TEST,
    [GUARD, "prefix === undefined ?", "true ?"],
  ),
  mutant(
    "lease-judged-before-catch-up",
    "a new leader allows everything for a lease that it has not applied",
    GUARD_TEST,
    [GUARD, "(isCurrent() ||", "(true ||"],
  ),
  mutant("large-lease-in-one-step", "the keys of a large lease are deleted one by one in a single step", LARGE_TEST, [
    "kvraft/store/writer.ts",
    "keyCount > LARGE_LEASE_KEYS && context.rules >= 2",
    "false",
  ]),
  mutant(
    "revoked-keys-are-counted",
    "deleteRange counts the keys of a revoked lease until they are purged",
    LARGE_TEST,
    [ITEMS, " - this.hiddenIn(from, to)", ""],
  ),
  mutant("revoked-keys-in-the-snapshot", "a snapshot brings back the keys of a revoked lease", LARGE_TEST, [
    ITEMS,
    "this.isHidden(item) ? null : item",
    "item",
  ]),
  mutant("block-misses-a-version", "a version comes back after a large deleteRange", LARGE_TEST, [
    "kvraft/store/ordered-map.ts",
    "    change?.(own);\n    this.replace(item, own);\n",
    "    this.replace(item, own);\n    change?.(own);\n",
  ]),
  mutant("no-dry-run", "a refused transaction deletes a large range and puts every key back", LARGE_TEST, [
    "kvraft/store/dry-run.ts",
    "!ops.some(isLarge)",
    "true",
  ]),
  mutant("young-generation-is-room", "the default limits count on the young generation of the heap", MEMORY_TEST, [
    "runtime/heap.ts",
    "given > 0 && given < limit",
    "false",
  ]),
  mutant(
    "history-for-each-group",
    "each group keeps the full default history, however small the heap is",
    MEMORY_TEST,
    ["server/config/state-limits.ts", "Math.min(maxHistoryBytes, historyShare)", "maxHistoryBytes"],
  ),
  mutant(
    "small-entries-fill-the-heap",
    "only the log's size in bytes triggers a snapshot",
    "test/service/rsm-snapshots.test.ts",
    ["service/server/rsm.ts", "++this.#newEntries >= this.#maxLogEntries", "false"],
  ),
  mutant(
    "replay-decodes-too-much",
    "a restart decodes 64 entries at once, however large they are",
    "test/consensus/apply-channel.test.ts",
    ["consensus/apply-channel.ts", "const BATCH_BYTES = 1 << 20;", "const BATCH_BYTES = Infinity;"],
  ),
];
