import type { Edit, Mutant } from "./mutant.js";

const [KV, HISTORY, LOCKS] = ["etcd/kv.ts", "etcd/kv-history.ts", "etcd/concurrency.ts"];

const mutant = (name: string, bug: string, test: string, edit: Edit): Mutant => ({
  name,
  bug,
  edits: [edit],
  scripts: [`test/etcd/${test}.test.ts`],
});

/** Bugs in etcd's KV, Lease and Lock services. */
export const etcdServiceMutants: readonly Mutant[] = [
  mutant("etcd-compare-needs-no-right", "a user learns the value of any key through comparisons", "kv", [
    KV,
    'for (const [key, rangeEnd] of txn.compares) rights.check("read", key, rangeEnd);',
    "",
  ]),
  mutant("etcd-compact-answers-early", "a serializable read misses a compaction that its node has answered", "kv", [
    KV,
    "await replica.linearize();\n      return { header",
    "return { header",
  ]),
  mutant("etcd-writes-despite-lost-history", "a transaction writes although its range cannot be read", "kv", [
    HISTORY,
    "missing.size === 0",
    "missing.size >= 0",
  ]),
  mutant("etcd-lists-foreign-leases", "a user learns the ids of other users' leases", "leases", [
    "etcd/leases.ts",
    "owner === user",
    "owner !== undefined",
  ]),
  mutant("etcd-lock-outlives-lease", "a waiter acquires a lock after its lease has ended", "concurrency", [
    LOCKS,
    "own?.createRevision !== created",
    "own?.createRevision === 0",
  ]),
  mutant(
    "etcd-cleanup-deletes-retry",
    "the cleanup of a cancelled call releases the lock of its retry",
    "concurrency",
    [LOCKS, "CompareTarget.modified", "CompareTarget.created"],
  ),
];
