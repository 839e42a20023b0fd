import type { Edit, Mutant } from "../mutant.js";

const RANGES = "kvraft/store/etcd/ranges.ts";
const READS = "kvraft/store/etcd/reads.ts";
const WRITES = "kvraft/store/etcd/writes.ts";
const REPLICA = "etcd/replica.ts";

const found = (name: string, bug: string, sweep: number, edit: Edit): Mutant => ({
  name,
  bug,
  edits: [edit],
  sweep,
  scenario: "etcd",
});

/** Bugs in etcd's commands, reads and watches, which the sweep must find under the etcd load. */
export const etcdSweepMutants: readonly Mutant[] = [
  found("etcd-failure-keeps-writes", "a transaction that fails midway keeps its earlier steps", 200, [
    WRITES,
    "      yield* undo();\n",
    "",
  ]),
  found("etcd-ignore-lease-detaches", "a put with ignore_lease detaches the key from its lease", 100, [
    WRITES,
    "keepsLease ? (item as Item).lease :",
    "keepsLease ? 0 :",
  ]),
  found("etcd-compaction-moves-back", "a compaction at an older revision lowers the mark", 50, [
    WRITES,
    "if (op[CompactAt.revision] <= keys.compacted) return { failure: Failure.compacted };",
    "",
  ]),
  found("etcd-compares-first-key", "a comparison over a range looks only at its first key", 50, [
    RANGES,
    "if (!satisfies(order, result)) return false;",
    "return satisfies(order, result);",
  ]),
  found("etcd-version-never-restarts", "a key that is created again continues its old version", 50, [
    RANGES,
    "etcdVersionOf(item), lease]",
    "item.version, lease]",
  ]),
  found("etcd-old-count-is-present", "a range at an earlier revision counts the present keys", 50, [
    "kvraft/store/etcd/past-keys.ts",
    "count += Number(existedBefore) - Number(existsNow);",
    "count += 0;",
  ]),
  found("etcd-reads-lost-history", "a range is read at a revision that has left the history", 100, [
    READS,
    "Math.max(compacted, history.oldest - 1)",
    "compacted",
  ]),
  found("etcd-follower-skips-read-index", "a linearizable read does not wait for the leader's index", 50, [
    REPLICA,
    "this.server.lastApplied >= index",
    "index >= 0",
  ]),
  found("etcd-misses-own-write", "a serializable read does not wait for the writes that its node has answered", 50, [
    REPLICA,
    "this.store.revision >= revision",
    "revision >= 0",
  ]),
  found("etcd-watch-repeats-a-revision", "a resumed watch gets its last revision again", 50, [
    "etcd/watch/catch-up.ts",
    "history.changesFrom(next,",
    "history.changesFrom(Math.max(history.oldest, next - 1),",
  ]),
  found("etcd-watch-skips-a-snapshot", "a watch misses the revisions that arrive in a snapshot", 400, [
    "etcd/watch/feed.ts",
    "if (revision > this.#seenRevision) this.#pushGap(this.#seenRevision + 1, revision);",
    "",
  ]),
];
