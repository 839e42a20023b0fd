import type { Edit, Mutant } from "./mutant.js";

const HISTORY = "kvraft/store/history.ts";
const KEEPER = "kvraft/server/lease-expiry.ts";
const LEASE = "kvraft/client/lease.ts";
const LEASES = "kvraft/store/leases.ts";
const LOCK = "kvraft/client/lock.ts";
const READS = "kvraft/store/reads.ts";
const SERVER = "kvraft/server/server.ts";
const HOST = "kvraft/server/store-host.ts";
const WRITER = "kvraft/store/writer.ts";
const STORE = "kvraft/store/kv-store.ts";
const TRANSACTION = "kvraft/client/transaction.ts";
const WATCHERS = "kvraft/store/watchers.ts";
const leases = ["test/kvraft/leases.test.ts"];
const COORDINATION = "test/kvraft/coordination.test.ts";
const RECIPES = "test/kvraft/recipes.test.ts";
const EDGES = "test/kvraft/edges.test.ts";
const RPCS = "test/kvraft/server.test.ts";
const KEYSPACE = "kvraft/store/keyspace.ts";
const SCALE = "test/kvraft/scale.test.ts";
const ANSWER = "return [view.revision + 1, page];";

/** Creates a mutant that the sweep's coordination workloads must catch within `sweep` seeds. */
const seen = (name: string, bug: string, sweep: number, ...edits: readonly Edit[]): Mutant => ({
  ...{ name, bug, edits, sweep },
  scenario: "coordinated",
  ...(sweep <= 40 && { quick: true }),
});

const watchMutants: readonly Mutant[] = [
  seen("watch-skips-the-last-revision", "a resumed watch misses the last of several revisions", 400, [
    READS,
    ANSWER,
    "return [view.revision + 1, page.slice(0, Math.max(1, page.length - 1))];",
  ]),
  seen("watch-repeats-the-last-revision", "a resumed watch delivers the last revision twice", 400, [
    READS,
    ANSWER,
    "return [view.revision + (page.length > 0 ? 0 : 1), page];",
  ]),
  seen("watch-splits-a-revision", "a watch delivers one key per revision, although several have changed", 400, [
    WATCHERS,
    "[changes[0] + 1, [changes]]",
    "[changes[0] + 1, [changes.slice(0, 2) as never]]",
  ]),
  seen("watch-misses-the-whole-key", "a watch whose prefix is a whole key delivers nothing", 400, [
    "kvraft/store/prefix-tree.ts",
    "if (node.value !== undefined) visit(",
    "if (node.value !== undefined && node.prefix !== key) visit(",
  ]),
  seen("progress-runs-ahead", "an idle watch reports progress up to a future revision", 400, [
    HOST,
    "turn(this.store.revision + 1)",
    "turn(this.store.revision + 2)",
  ]),
  seen("watchers-stay", "the long polls of departed watchers are kept forever", 400, [
    HOST,
    "    store.watchers.onFirst = () => this.#startIdleTimer();\n",
    "",
  ]),
  seen(
    "history-not-in-the-snapshot",
    "a server that starts from a snapshot lacks history that it claims to have",
    400,
    [STORE, "items.copy(this.#revision).scan(), changes)", "items.copy(this.#revision).scan(), [])"],
  ),
  seen(
    "half-forgotten-revision",
    "a store counts a revision as available although its first change is compacted",
    1500,
    [
      HISTORY,
      "this.oldest = revision + 1;\n    this.#changes.drop(",
      "this.oldest = revision;\n    this.#changes.drop(",
    ],
  ),
];

const leaseMutants: readonly Mutant[] = [
  {
    name: "restored-leases-never-end",
    bug: "a leader that restores its state after its election ends none of the leases in it",
    edits: [[STORE, "    listener?.onReplaced();\n", ""]],
    scripts: leases,
    note: "the sweep rarely elects a server before it has restored its snapshot",
  },
  seen("lease-ends-by-its-grant", "a lease expires one TTL after its grant, although it was renewed", 400, [
    LEASES,
    "    this.listener?.onKept(id, lease.ttlMs, lease);\n",
    "",
  ]),
  seen("expiry-not-in-the-log", "the leader expires keys without a log entry", 40, [
    SERVER,
    "this.commit(op as WriteOp)",
    "Promise.resolve(store.apply(op as WriteOp, { rules: this.versions.rules, limits: this.limits }))",
  ]),
  seen("lease-ends-with-its-leader", "a new leader ends all leases at once", 400, [
    KEEPER,
    "start.atMs + leases.remainingMs(lease, start.clockMs)",
    "start.atMs",
  ]),
  seen(
    "lease-outlives-its-key",
    "a rewritten key is deleted when its first lease expires",
    400,
    [KEYSPACE, "      this.leases.detachStored(own.lease, own.key);\n", ""],
    [WRITER, "item?.lease === lease", "item !== undefined"],
  ),
  seen("put-keeps-the-lease", "a key with a TTL expires although it was rewritten without one", 400, [
    KEYSPACE,
    "if (own.lease !== lease) {",
    "if (lease !== 0 && own.lease !== lease) {",
  ]),
];

/** Creates a mutant that a test file must catch, because the sweep's clients never trigger it. */
const told = (name: string, bug: string, script: string, ...edits: readonly Edit[]): Mutant => ({
  ...{ name, bug, edits, scripts: [script] },
});

const toldMutants: readonly Mutant[] = [
  told("future-counts-as-past", "a deposed leader answers a read at a revision that it does not have", RPCS, [
    STORE,
    "(revision <= this.#revision || query[0] === QueryKind.changes)",
    "true",
  ]),
  told(
    "one-timeless-question-is-enough",
    "a read skips the read barrier if it is batched with a historical read",
    RPCS,
    ["service/server/queries.ts", "queries.every(this.#isHistorical", "queries.some(this.#isHistorical"],
  ),
  told("leader-trusted-for-ever", "a leader that is cut off keeps its watchers", RPCS, [
    "service/server/queries.ts",
    "TRUSTED_MS = 100;",
    "TRUSTED_MS = Infinity;",
  ]),
  told("compare-reads-without-end", "one request makes all servers keep gigabytes as its result", COORDINATION, [
    "kvraft/store/transactions.ts",
    "const exceedsReadLimit = readBytes > MAX_READ_BYTES;",
    "const exceedsReadLimit = false;",
  ]),
  told("watch-gets-all-at-once", "a resumed watch requests more than fits into a reply", "test/kvraft/store.test.ts", [
    READS,
    "page.length > 1 && bytes + count * ITEM_BYTES > pageBytes",
    "false",
  ]),
  told("reads-at-two-revisions", "reads of a transaction that overlap see different revisions", COORDINATION, [
    TRANSACTION,
    "if (found[0] !== (this.#revision ??= found[0])) found = this.#unlessCompacted<T>(await send());\n    if (found[0] !== this.#revision)",
    "this.#revision ??= found[0];\n    if (this.#revision < 0)",
  ]),
  told("endless-body-has-no-limit", "a transaction whose function waits for something else never ends", COORDINATION, [
    TRANSACTION,
    "await unlessAborted(host.signal, () => body(attempt))",
    "await body(attempt)",
  ]),
  told("job-stands-in-another-line", "the state of the job a/b counts as a waiter in the queue of the job a", RECIPES, [
    "kvraft/commands.ts",
    ' && key[queue.length] !== "."',
    "",
  ]),
  told("sleeper-repeats-a-period", "a paused process repeats a period that another one has run", RECIPES, [
    "kvraft/client/jobs/every.ts",
    "      if (!(await lock.isStillHeld(signal))) return;\n",
    "",
  ]),
  told(
    "large-answers-end-sessions",
    "large results for one client evict the sessions of others",
    "test/service/service.test.ts",
    [
      "service/server/sessions.ts",
      "if (context.rules === 0) this.#evictSessions(Infinity);",
      "if (context.rules >= 0) this.#evictSessions(Infinity);",
    ],
  ),
];

const transactionMutants: readonly Mutant[] = [
  seen("versions-come-back", "a key that was deleted begins again at version 1", 40, [
    WRITER,
    "const version = this.#keys.deletedVersion + 1;",
    "const version = 1;",
  ]),
  seen("versions-come-back-after-a-restart", "a snapshot does not say which versions were deleted", 400, [
    "kvraft/store/store-snapshot.ts",
    "[FORMAT, revision, deletedVersion,",
    "[FORMAT, revision, 0,",
  ]),
  seen("transaction-ignores-absent-keys", "a transaction does not check that a key is still absent", 400, [
    TRANSACTION,
    "this.#readSet.set(key, unchanged(key, row));",
    "if (row !== null) this.#readSet.set(key, unchanged(key, row));",
  ]),
  seen("transaction-checks-nothing", "a transaction writes although others have changed what it read", 400, [
    "kvraft/client/transactor.ts",
    "[OpKind.transaction, conditions, ops, []]",
    "[OpKind.transaction, [], ops, []]",
  ]),
  seen("lost-transaction-is-done", "a transaction reports success after a conflict", 400, [
    TRANSACTION,
    "if (!attempt.hasConflict && (await attempt.commit())) return result as T;",
    "if (!attempt.hasConflict) return (await attempt.commit(), result as T);",
  ]),
  seen("transaction-in-several-revisions", "each write of a transaction gets its own revision", 40, [
    WRITER,
    "if (this.#steps.length === 0) this.#revision++;",
    "this.#revision++;",
  ]),
  seen("pages-of-several-revisions", "each page of a list shows the newest revision", 1500, [
    "kvraft/client/ranges.ts",
    "keysOnly, at] as const",
    "keysOnly, this.#at === undefined ? at : 0] as const",
  ]),
  seen("past-without-what-is-gone", "a list of an earlier revision lacks keys that were deleted since", 1500, [
    READS,
    "if (then !== null) yield then;",
    "if (then !== null && now !== undefined) yield then;",
  ]),
  seen("past-of-the-last-change", "a list of an earlier revision shows what keys were before their last change", 1500, [
    HISTORY,
    "let at = position; at <= this.#changes.last; at++, this.steps++",
    "let at = this.#changes.last; at >= position; at--",
  ]),
];

const lockMutants: readonly Mutant[] = [
  seen("token-begins-again", "the token of a lock is the version of its key", 40, [
    LOCK,
    "return own.created;",
    "return own.version;",
  ]),
  seen("lock-to-the-newest", "a lock goes to the newest waiter", 40, [
    LOCK,
    "created < own.created",
    "created > own.created",
  ]),
  seen("one-holder-too-many", "a lock admits one holder too many", 40, [
    LOCK,
    "if (before.length < this.#permits) return",
    "if (before.length <= this.#permits) return",
  ]),
  seen("lock-lost-in-silence", "a partitioned holder is not notified that its lock is lost", 1500, [
    LEASE,
    "    this.#isConfirmed = true;\n    this.#armExpiryTimer();\n",
    "    this.#isConfirmed = true;\n",
  ]),
  seen("lease-lost-in-silence", "a lease's owner is not notified that it has expired", 400, [
    LEASE,
    "    this.#isLost = true;\n    this.#lost.abort(this.#options.lostError());\n",
    "    if (this.isClosed) this.#lost.abort(this.#options.lostError());\n",
  ]),
  seen("waiter-misses-the-release", "a lock waiter misses a release that comes right after its check", 1500, [
    LOCK,
    "this.#waitForDelete(watched, revision + 1, signal)",
    "this.#waitForDelete(watched, revision + 2, signal)",
  ]),
  {
    name: "late-lock",
    bug: "a client accepts a lock from a reply so late that another client may hold it",
    edits: [
      [LEASE, "    if (this.#mayHaveExpired || this.#isLost) return false;\n", ""],
      [LEASE, "    if (this.#mayHaveExpired) await this.#renew(signal);\n", ""],
    ],
    scripts: leases,
    note: "needs a reply that takes nearly as long as the lease, and another client that acquires the lock meanwhile",
  },
  {
    name: "kept-after-its-end",
    bug: "a leader confirms the renewal of a lease whose expiry is already in the log",
    edits: [[KEEPER, "      this.ending.add(lease.id);\n", ""]],
    scripts: leases,
    note: "needs a leader that still has a majority, disks that take longer than a lease, and a holder that renews right then",
  },
];

/** Costs and limits at scale, and TTLs across leaders. */
const scaleMutants: readonly Mutant[] = [
  told("ttl-restarts-with-each-leader", "a new leader gives every key its whole TTL again", leases[0]!, [
    LEASES,
    "startMs < 0 ? ttlMs : ttlMs - Math.max(0, clockMs - startMs)",
    "ttlMs",
  ]),
  told("renewal-not-logged", "a lease that its owner renews loses its grace at a failover", leases[0]!, [
    KEEPER,
    "unlogged.length === 0 ? null",
    "unlogged.length >= 0 ? null",
  ]),
  told("expiry-all-at-once", "a leader proposes all due leases in one entry", leases[0]!, [
    KEEPER,
    "const BATCH_KEYS = 1000;",
    "const BATCH_KEYS = Infinity;",
  ]),
  told("rollback-ends-the-ttl", "a refused transaction makes a key with a TTL permanent", leases[0]!, [
    KEYSPACE,
    "clusterVersion < 2 ? this.leases.ended() : null",
    "this.leases.ended()",
  ]),
  told("garbage-fills-the-store", "deleted keys count towards the store's size, so a write is refused", SCALE, [
    KEYSPACE,
    "if (!this.collect(1)) return bytes() <= limit;",
    "return false;",
  ]),
  told("garbage-is-read", "a key of a large deleted range is found until it is collected", SCALE, [
    "kvraft/store/ordered-map.ts",
    "this.#stale === 0 || item === undefined",
    "true",
  ]),
  told("history-is-scanned", "a watch that catches up reads the changes of all keys", SCALE, [
    HISTORY,
    "const SCAN_PER_KEY = 8;",
    "const SCAN_PER_KEY = Infinity;",
  ]),
  told("revision-beyond-a-frame", "a watch is sent a revision that fits into no reply", SCALE, [
    "kvraft/store/fanout.ts",
    "return bytes > this.#maxReplyBytes || ",
    "return ",
  ]),
  told("append-keeps-the-old-text", "each append puts the whole old value into the history", SCALE, [
    WRITER,
    "context.rules >= 2 && !this.leases.isInTransaction",
    "false",
  ]),
];

/** Watches, leases, transactions and locks. */
export const coordinationMutants: readonly Mutant[] = [
  ...watchMutants,
  ...leaseMutants,
  ...transactionMutants,
  ...toldMutants,
  ...lockMutants,
  ...scaleMutants,
  told("write-overtakes-the-watch", "a watch misses the write that its client makes right after it", EDGES, [
    "kvraft/client/watch.ts",
    "goesFirst: this.#next === 0",
    "goesFirst: false",
  ]),
  told("small-log-small-history", "a running server keeps only as much history as its snapshots do", EDGES, [
    SERVER,
    "historyBytes = DEFAULT_HISTORY_BYTES",
    "historyBytes = Math.min(savedHistoryOf(options), DEFAULT_HISTORY_BYTES)",
  ]),
  told("snapshot-claims-the-whole-history", "a snapshot keeps the last changes, and claims to have all", EDGES, [
    STORE,
    "this.#revision, oldest,",
    "this.#revision, this.#history.oldest,",
  ]),
  told("bytes-are-not-copied", "a put stores what its caller writes into the bytes later", EDGES, [
    "kvraft/client/values.ts",
    "return [OpKind.put, key, ownOf(value)];",
    "return [OpKind.put, key, value];",
  ]),
  told("wrapped-conflict-fails", "a transaction fails where its body wraps the error of a read", EDGES, [
    TRANSACTION,
    "if (!attempt.hasConflict) throw error;",
    "throw error;",
  ]),
  {
    name: "future-watcher-kept",
    bug: "a server keeps every long poll of a watch from a future revision",
    edits: [["kvraft/store/watchers.ts", "if (poll.isOld) this", "if (poll.isOld && poll.next <= next) this"]],
    scripts: ["test/kvraft/watch-ahead.test.ts"],
  },
  {
    name: "watch-steps-back",
    bug: "a watch continues from the revision of a server that is behind it",
    edits: [["kvraft/client/watch.ts", "if (next < this.#next) return;", ""]],
    scripts: ["test/kvraft/watch-ahead.test.ts"],
  },
  {
    name: "no-history-by-default",
    bug: "a server without settings keeps no history, so its watches fail",
    edits: [[SERVER, "historyBytes = DEFAULT_HISTORY_BYTES", "historyBytes = 0"]],
    scripts: ["test/repo/contract.test.ts"],
  },
  {
    name: "caught-conflict-commits",
    bug: "a transaction commits after a failed read, if its body has caught the error",
    edits: [[TRANSACTION, "!attempt.hasConflict && ", ""]],
    scripts: [COORDINATION],
  },
  {
    name: "job-error-ends-the-job",
    bug: "a process silently leaves a job when the job uses a closed client",
    edits: [["kvraft/client/jobs/every.ts", 'new JobFailure("the job has failed", { cause: error })', "error"]],
    scripts: [RECIPES],
  },
];
