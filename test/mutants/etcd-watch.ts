import type { Edit, Mutant } from "./mutant.js";

const FEED = "etcd/watch/feed.ts";
const STREAM = "etcd/watch/stream.ts";

const tested = (name: string, bug: string, script: string, edit: Edit): Mutant => ({
  ...{ name, bug, edits: [edit], scripts: [`test/etcd/watch/${script}.test.ts`] },
});

/** The Watch service of etcd's API. */
export const etcdWatchMutants: readonly Mutant[] = [
  tested("etcd-watch-ignores-snapshot", "a watch skips the revisions that a snapshot has brought", "model", [
    FEED,
    "if (revision > this.#seen) this.#skip(",
    "if (revision < this.#seen) this.#skip(",
  ]),
  tested("etcd-watch-skips-when-slow", "a watch loses the revision at which it falls behind", "model", [
    STREAM,
    "else this.fallBehind(watch, revision);",
    "else this.fallBehind(watch, revision + 1);",
  ]),
  tested("etcd-watch-repeats-backlog", "a new watch receives the earlier revisions in the backlog", "model", [
    FEED,
    "if (next <= revision && batch",
    "if (next > 0 && batch",
  ]),
  tested("etcd-progress-overtakes", "a progress response overtakes the events in the backlog", "load", [
    FEED,
    "first === undefined ? this.#store.revision : first.revision - 1",
    "first === undefined ? this.#store.revision : this.#seen",
  ]),
  tested("etcd-watch-notifies-lagging", "a watch that is behind gets a progress notification", "semantics", [
    STREAM,
    "watch.isIdle && !this.#lagging.has(watch) &&",
    "watch.isIdle &&",
  ]),
  tested("etcd-watch-drops-large-revision", "a revision that is too large to collect is skipped silently", "load", [
    FEED,
    "yield* this.#evict(group.subscribers, revision, revision);",
    "yield;",
  ]),
  tested("etcd-watch-outlives-right", "a watch keeps sending after its user has lost the right to read", "semantics", [
    STREAM,
    "if (cancelReason === undefined) return response;",
    'if (cancelReason !== "") return response;',
  ]),
];
