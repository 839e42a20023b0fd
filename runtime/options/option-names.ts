// The tables by which an unknown name in an object of options is judged. options.ts gives the rule, with examples. A
// *foreign* name is another library's name for an option, such as Redis's `PX` for `ttlMs`.

type Names = readonly string[];

const words = (text: string): string[] => text.split(" ");

/**
 * The names that are real options of some call. If another call gets one of them, it is not treated as a misspelling,
 * even if it resembles one of that call's options.
 */
export const KVRAFT_OPTIONS = words(
  "signal timeoutMs ttlMs lease onRevision limit after before keysOnly at from progress offsetMs skipMissed onError " +
    "value dataDir secret secretFile tls readMode maxRaftState maxLogEntries maxSessions sessionIdleMs maxBytes " +
    "maxWatches maxPendingBytes connectTimeoutMs diskTimeoutMs onWaiting onFailure quorum seed limitMs",
);

/**
 * An unknown name that is the start of an option normally counts as its abbreviation. These options are exempt, because
 * their starts mean something else: `end` is no short form of `endAtReturn`, nor is Redis's `EX` one of `exact`.
 */
export const NEVER_ABBREVIATED = words("minRenewalMs endAtReturn exact");

/**
 * The options that each call has gained since 0.7.0. Earlier releases accepted names that resemble these options, so
 * such a name still causes only a warning.
 */
export const ADDED_OPTIONS: Readonly<Record<string, Names>> = {
  list: ["from"],
  scan: ["from"],
  "tx.list": ["from", "reverse"],
  deleteRange: ["after"],
  "the deleteRange step of compare": ["after"],
  transaction: ["endAtReturn"],
  watch: ["exact"],
  follow: ["exact"],
  sessionStore: ["minRenewalMs"],
  checkLinearizable: ["missingAsEmpty"],
};

/** Options with which other libraries make a write conditional. */
export const CONDITIONS = words("NX XX ifAbsent ifNotExists ifMatch ifVersion version");

/** Names that other libraries use, and the options of kvraft that may be `meant` by them, the most likely first. */
export const FOREIGN_OPTIONS: readonly { readonly names: Names; readonly meant: Names }[] = [
  { names: words("ttl ttlSeconds ttlSec expire expireIn expireAt expires expiresIn expiresAt"), meant: ["ttlMs"] },
  { names: words("expiry expiration expirationTtl maxAge EX PX EXAT PXAT"), meant: ["ttlMs"] },
  { names: words("timeout timeoutSeconds deadline deadlineMs wait waitMs maxWait"), meant: ["timeoutMs"] },
  { names: words("maxTimeMS requestTimeout"), meant: ["timeoutMs"] },
  { names: words("abort abortSignal abortController cancel cancelToken cancellationToken"), meant: ["signal"] },
  { names: ["leaseId"], meant: ["lease"] },
  { names: words("to end endKey rangeEnd lt lte until"), meant: ["before"] },
  { names: words("start startKey startAfter gt gte cursor from"), meant: ["after", "from"] },
  { names: words("after since startRevision fromRevision"), meant: ["from", "after"] },
  { names: words("revision rev"), meant: ["at", "from"] },
  { names: words("count max take pageSize batchSize"), meant: ["limit"] },
  { names: ["progressNotify"], meant: ["progress"] },
  { names: words("dir directory path"), meant: ["dataDir"] },
  { names: ["password"], meant: ["secret"] },
  { names: ["ssl"], meant: ["tls"] },
  // These names are recognized, but no option is suggested for them. `NEVER_IGNORED` says which calls refuse them.
  { names: [...CONDITIONS, ...words("KEEPTTL prevKv prefix reverse offset consistency")], meant: [] },
];

/** How to point a caller from a foreign name to the option that is meant. */
interface Explanation {
  /** The foreign names that mean exactly the same, in the same unit. For these, renaming is enough. */
  readonly synonyms?: Names;
  /** A description of the option, for a caller who has used any other foreign name. */
  readonly definition?: string;
}

/** The explanation of each option that `FOREIGN_OPTIONS` suggests. */
export const EXPLANATIONS: Readonly<Record<string, Explanation>> = {
  ttlMs: { synonyms: ["expireIn", "PX"], definition: "a duration in milliseconds, not seconds or a date" },
  timeoutMs: {
    synonyms: ["timeout", "maxTimeMS", "requestTimeout"],
    definition: "the longest that the call may take, in milliseconds, not seconds or a date",
  },
  signal: { synonyms: ["abortSignal"], definition: "an AbortSignal, such as the signal of an AbortController" },
  lease: { definition: "a lease or { id }, not the id alone" },
  after: { synonyms: ["startAfter"] },
  from: {
    synonyms: ["revision", "rev", "startRevision", "fromRevision"],
    definition: "the first revision to report (inclusive), not a key or a date",
  },
  at: { synonyms: ["revision", "rev"] },
  limit: { synonyms: ["take"], definition: "the most entries that the whole call returns, not the size of a batch" },
  progress: { synonyms: ["progressNotify"] },
  dataDir: { synonyms: ["dir", "directory"], definition: "a directory, not a file" },
  secret: { definition: "a secret of the cluster or of one of its users" },
  tls: { definition: "kvraft's own object of TLS settings" },
};

// Groups of calls. A call goes by the name that it has in error messages, and for a step of `compare` that is a phrase.
const KEY_READS = words("get getJSON read entry");
const VALUE_WRITES = [
  ...words("put putJSON putIf append increment touch set transaction compare tx.put tx.putJSON"),
  "the put step of compare",
];
const RANGE_DELETES = ["deleteRange", "the deleteRange step of compare"];
const WRITES = [...VALUE_WRITES, ...RANGE_DELETES, "delete"];
const RANGE_CALLS = [...RANGE_DELETES, ...words("list scan tx.list countKeys watch")];
const LOCKS = words("lock tryLock withLock semaphore");
const CLIENTS = words("makeClerk Clerks makeShardClerk ShardController Client makePaxosKV Proposer");
const SERVERS = words(
  "makeRaft makePaxos startAcceptor startKVServer startKVSrv startShardServer startService startRsm makeRsm",
);

/**
 * Options that would be harmful to ignore, each with the calls that throw if they get it but do not support it. The
 * names that other libraries use for an option count as that option. Each comment says what ignoring it would do.
 */
export const NEVER_IGNORED: readonly { readonly options: Names; readonly calls: Names | "all" }[] = [
  // The key or the lock would never expire.
  { options: ["ttlMs", "lease", "KEEPTTL"], calls: VALUE_WRITES },
  { options: ["lease"], calls: [...LOCKS, "elect", "every"] },
  // The write would be unconditional.
  { options: [...CONDITIONS, "revision", "rev"], calls: WRITES },
  // The call would return other data than the caller asks for, or delete other keys.
  { options: ["at", "version"], calls: [...KEY_READS, ...RANGE_CALLS, "observe", "transaction"] },
  { options: ["from"], calls: ["observe"] },
  { options: ["limit", "after", "before", "from", "prefix", "reverse", "offset"], calls: RANGE_CALLS },
  { options: ["prefix", "rangeEnd"], calls: [...KEY_READS, "delete"] },
  { options: ["prevKv"], calls: [...WRITES, "watch"] },
  { options: ["value"], calls: [...LOCKS, "delete"] },
  // The work would go on forever.
  { options: ["signal", "timeoutMs"], calls: [...CLIENTS, ...words("call simulate watch observe every run")] },
  // The data would not be on disk.
  { options: ["dataDir"], calls: [...SERVERS, "openStorage"] },
  // The call would run without the credentials or the encryption.
  { options: ["secret", "secretFile", "tls"], calls: "all" },
];

/**
 * Options of other calls that these calls seem to take. Released programs may pass them, so they can be neither refused
 * nor obeyed. The warning says what the call does instead, and which call does what was meant.
 */
export const MISPLACED: readonly { readonly call: string; readonly options: Names; readonly advice: string }[] = [
  {
    call: "increment",
    options: ["atLeast", "atMost"],
    advice:
      "it has no bounds, and stores any sum. For a bounded counter, use " +
      "incrementOnCommit(tx, key, by, { atLeast, atMost }) in a transaction",
  },
  {
    call: "deleteRange",
    options: ["exact"],
    advice: "it deletes every key that begins with the prefix. To delete one key, use delete(key)",
  },
  {
    call: "the deleteRange step of compare",
    options: ["exact"],
    advice: 'it deletes every key that begins with the prefix. To delete one key, use the step ["delete", key]',
  },
];

/**
 * The members of the `process` object that the simulator gives to a program on a simulated machine. Programs write
 * `{ ...process }` in a server's options, to pass its `me` and `servers`, so the other members must cause no warning.
 */
export const SIMULATED_PROCESS_MEMBERS = words(
  "clock atTurnEnd random me boot life disk sockets servers serve describeWaiting timeOfDay suspendedMs",
);
