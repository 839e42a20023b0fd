// The check of every options object in the public API, so that no argument is dropped silently.
//
// A name is refused if ignoring it would lose what it asks for: a misspelling of one of the call's options, another
// library's name for such an option, or an entry of `NEVER_IGNORED`. Any other unknown name only causes a warning,
// because a program may pass one object to several calls. For example, for `put`:
//
//   { ttlMS: 5 }      throws: did you mean ttlMs?
//   { ttl: 5 }        throws: use ttlMs, which is a duration in milliseconds
//   { NX: true }      throws: for a conditional write, use putIf or a transaction
//   { color: "red" }  warns once
//
// The file begins with the tables of names. In the functions, `call` is the name of the call, `known` lists its
// options, and `name` is what the user wrote.

import { nearest, plain, unknownField } from "./checks.js";
import { InvalidArgumentError } from "../errors.js";
import { emitWarning } from "../real.js";

/** The names in `CallOptions`. */
export const CALL_OPTIONS: readonly string[] = ["signal", "timeoutMs"];

const words = (text: string): string[] => text.split(" ");

/**
 * The names that are real options of some call. If another call gets one of them, it is not treated as a misspelling,
 * even if it resembles one of that call's options.
 */
const KVRAFT_OPTIONS = words(
  "signal timeoutMs ttlMs lease onRevision limit after before keysOnly at from progress offsetMs skipMissed onError " +
    "value dataDir secret secretFile tls readMode maxRaftState maxLogEntries maxSessions sessionIdleMs maxBytes " +
    "maxWatches maxPendingBytes connectTimeoutMs diskTimeoutMs onWaiting onFailure quorum seed limitMs",
);

/**
 * An unknown name that is the start of an option normally counts as its abbreviation. These options are exempt, because
 * their starts mean something else: `end` is no short form of `endAtReturn`, nor is Redis's `EX` one of `exact`.
 */
const NEVER_ABBREVIATED = words("minRenewalMs endAtReturn exact");

/**
 * The options that each call has gained since 0.7.0. Earlier releases accepted names that resemble these options, so
 * such a name still causes only a warning.
 */
const ADDED_OPTIONS: Readonly<Record<string, readonly string[]>> = {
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
const CONDITIONS = "NX XX ifAbsent ifNotExists ifMatch ifVersion version";

/** Names that other libraries use, and the options that may be meant by them, the most likely first. */
const FOREIGN_OPTIONS: readonly (readonly [names: string, meant: string])[] = [
  ["ttl ttlSeconds ttlSec expire expireIn expireAt expires expiresIn expiresAt expiry expiration", "ttlMs"],
  ["expirationTtl maxAge EX PX EXAT PXAT", "ttlMs"],
  ["timeout timeoutSeconds deadline deadlineMs wait waitMs maxWait maxTimeMS requestTimeout", "timeoutMs"],
  ["abort abortSignal abortController cancel cancelToken cancellationToken", "signal"],
  ["leaseId", "lease"],
  ["to end endKey rangeEnd lt lte until", "before"],
  ["start startKey startAfter gt gte cursor from", "after from"],
  ["after since startRevision fromRevision", "from after"],
  ["revision rev", "at from"],
  ["count max take pageSize batchSize", "limit"],
  ["progressNotify", "progress"],
  ["dir directory path", "dataDir"],
  ["password", "secret"],
  ["ssl", "tls"],
  // These names are recognized, but no option is suggested for them. `NEVER_IGNORED` says which calls refuse them.
  [`${CONDITIONS} KEEPTTL prevKv prefix reverse offset consistency`, ""],
];

/** Maps an option of kvraft to those of its foreign names that mean exactly the same, in the same unit. */
const SYNONYMS_BY_OPTION: Readonly<Record<string, string>> = {
  ttlMs: "expireIn PX",
  timeoutMs: "timeout maxTimeMS requestTimeout",
  signal: "abortSignal",
  after: "startAfter",
  from: "revision rev startRevision fromRevision",
  at: "revision rev",
  limit: "take",
  progress: "progressNotify",
  dataDir: "dir directory",
};

/** The definition of each option, for a caller who has used a name that may mean something else. */
const DEFINITIONS: Readonly<Record<string, string>> = {
  ttlMs: "a duration in milliseconds, not seconds or a date",
  timeoutMs: "the longest that the call may take, in milliseconds, not seconds or a date",
  signal: "an AbortSignal, such as the signal of an AbortController",
  lease: "a lease or { id }, not the id alone",
  from: "the first revision to report (inclusive), not a key or a date",
  limit: "the most entries that the whole call returns, not the size of a batch",
  dataDir: "a directory, not a file",
  secret: "a secret of the cluster or of one of its users",
  tls: "kvraft's own object of TLS settings",
};

const KEY_READS = words("get getJSON read entry");
const VALUE_WRITES = words("put putJSON putIf append increment touch set transaction compare tx.put tx.putJSON").concat(
  "the put step of compare",
);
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
const NEVER_IGNORED: readonly (readonly [options: string, calls: readonly string[] | "all"])[] = [
  // The key or the lock would never expire.
  ["ttlMs lease KEEPTTL", VALUE_WRITES],
  ["lease", [...LOCKS, "elect", "every"]],
  // The write would be unconditional.
  [`${CONDITIONS} revision rev`, WRITES],
  // The call would return other data than the caller asks for, or delete other keys.
  ["at version", [...KEY_READS, ...RANGE_CALLS, "observe", "transaction"]],
  ["from", ["observe"]],
  ["limit after before from prefix reverse offset", RANGE_CALLS],
  ["prefix rangeEnd", [...KEY_READS, "delete"]],
  ["prevKv", [...WRITES, "watch"]],
  ["value", [...LOCKS, "delete"]],
  // The work would go on forever.
  ["signal timeoutMs", [...CLIENTS, ...words("call simulate watch observe every run")]],
  // The data would not be on disk.
  ["dataDir", [...SERVERS, "openStorage"]],
  // The call would run without the credentials or the encryption.
  ["secret secretFile tls", "all"],
];

/**
 * Options of other calls that these calls seem to take. Released programs may pass them, so they can be neither refused
 * nor obeyed. The warning says what the call does instead, and which call does what was meant.
 */
const MISPLACED: readonly (readonly [call: string, options: string, advice: string])[] = [
  [
    "increment",
    "atLeast atMost",
    "it has no bounds, and stores any sum. For a bounded counter, use " +
      "incrementOnCommit(tx, key, by, { atLeast, atMost }) in a transaction",
  ],
  ["deleteRange", "exact", "it deletes every key that begins with the prefix. To delete one key, use delete(key)"],
  [
    "the deleteRange step of compare",
    "exact",
    'it deletes every key that begins with the prefix. To delete one key, use the step ["delete", key]',
  ],
];

/** Maps each name that means something to kvraft to the options that may be meant. `plain` normalizes the spelling. */
const MEANINGS = new Map<string, readonly string[]>([
  ...KVRAFT_OPTIONS.map((name) => [plain(name), []] as const),
  ...FOREIGN_OPTIONS.flatMap(([names, meant]) => words(names).map((name) => [plain(name), words(meant)] as const)),
]);

/**
 * The members of the `process` object that the simulator gives to a program on a simulated machine. Programs write
 * `{ ...process }` in a server's options, to pass its `me` and `servers`, so the other members must cause no warning.
 */
const SIMULATED_PROCESS_MEMBERS = words(
  "clock atTurnEnd random me boot life disk sockets servers serve describeWaiting timeOfDay suspendedMs",
);

/** Bounds the memory and the output if a program passes objects with ever new keys. */
const MAX_WARNINGS = 100;
/** The names that each call has warned of. */
const warned = new Map<string, Set<string>>();
let warningCount = 0;

/**
 * Checks the names in the options of `call`, which takes those in `known`. It does not check their values. Absent
 * options and options whose value is undefined always pass. A valid object costs one pass over its keys and no
 * allocation.
 *
 * @throws InvalidArgumentError if `options` is not an object of options, or if it has a misspelling or another
 * library's name of an option in `known`, or an option that the call cannot ignore safely. Any other unknown name
 * causes one process warning per call and name.
 */
export function checkOptions(call: string, options: unknown, known: readonly string[]): void {
  if (options === undefined) return;
  if (typeof options !== "object" || options === null || options.constructor !== Object) {
    checkIsOptions(call, options, known);
  }
  for (const name in options as object) {
    if (!known.includes(name) && (options as Record<string, unknown>)[name] !== undefined) {
      // Only an object that was spread from a simulated process has `serve`.
      const isProcessMember = "serve" in (options as object) && SIMULATED_PROCESS_MEMBERS.includes(name);
      if (!isProcessMember) reportUnknown(call, name, known);
    }
  }
}

/**
 * The strict form of `checkOptions`: it refuses every unknown name. It is for settings, which configure a node or a
 * store rather than one call. A function that checks its settings in several parts runs this first, so that the error
 * can suggest a name from any part.
 */
export function checkSettingNames(call: string, options: unknown, known: readonly string[]): void {
  if (options === undefined) return;
  checkIsOptions(call, options, known);
  for (const name of Object.keys(options as object)) if (!known.includes(name)) throw unknownField(name, name, known);
}

/** Refuses a number, a function or the like in place of options. It is for calls that validate the names themselves. */
export function checkIsOptions(call: string, options: unknown, known?: readonly string[]): void {
  const found = describeNonOptions(options);
  if (found === undefined) return;

  const field = `the options of ${call}`;
  throw new InvalidArgumentError(
    `${field} must be an object, not ${found}${hintForNonOptions(call, options, known)}`,
    field,
  );
}

/** Returns the end of the message of `checkIsOptions`: what the caller may have meant by `options`. */
function hintForNonOptions(call: string, options: unknown, known: readonly string[] | undefined): string {
  if (known === undefined) return "";

  // In MIT's labs of 2025, the third argument of Put is a version. As a TTL, it would make the write unconditional.
  const isPutOfStore = (call === "put" || call === "putJSON") && known.includes("ttlMs");
  if (isPutOfStore && typeof options === "number") {
    return "; if that is the key's expected version, use putIf. If it is a duration, pass { ttlMs } or { timeoutMs }";
  }

  const numeric = call === "watch" ? ["from"] : ["ttlMs", "limit", "timeoutMs"];
  const meant = typeof options === "number" ? numeric : isSignal(options) ? ["signal"] : [];
  const fitting = meant.filter((name) => known.includes(name)).map((name) => `{ ${name} }`);
  return fitting.length > 0 ? `; did you mean ${fitting.join(" or ")}?` : `; ${listOptions(known)}`;
}

/** Describes a value that cannot be options, or returns undefined. It shows no string, which may be a secret. */
function describeNonOptions(value: unknown): string | undefined {
  if (value === null || typeof value === "number" || typeof value === "boolean") return String(value);
  if (typeof value !== "object") return `a ${typeof value}`;
  if (Array.isArray(value)) return "an array";
  if (ArrayBuffer.isView(value)) return "a byte array";
  if (isSignal(value)) return "an AbortSignal";
  const [, type] = /^\[object (Promise|Map|Set|Date)\]$/.exec(Object.prototype.toString.call(value)) ?? [];
  return type && `a ${type}`;
}

function isSignal(value: unknown): boolean {
  return typeof value === "object" && value !== null && "aborted" in value && "addEventListener" in value;
}

function listOptions(known: readonly string[]): string {
  return known.length === 0 ? "it takes no options" : `valid options: ${known.join(", ")}`;
}

/** Throws for an unknown name that the call must not ignore, and otherwise warns once. */
function reportUnknown(call: string, name: string, known: readonly string[]): void {
  if (warned.get(call)?.has(name)) return;

  const hint = hintFor(call, name, known);
  // A name that has a hint is refused. But it must also have one without the options added since 0.7.0, so that older
  // programs keep working.
  const olderOptions = known.filter((option) => !ADDED_OPTIONS[call]?.includes(option));
  const mustRefuse = hintFor(call, name, olderOptions) !== undefined;
  if (mustRefuse) throw new InvalidArgumentError(`${call} has no option ${name}; ${hint}`, name);

  if (warningCount === MAX_WARNINGS) return;
  warned.set(call, (warned.get(call) ?? new Set<string>()).add(name));
  const last = ++warningCount === MAX_WARNINGS ? ". Further unknown options are not reported" : "";
  const misplaced = MISPLACED.find(([each, options]) => each === call && words(options).includes(name));
  const [, , advice] = misplaced ?? [];
  emitWarning(`${call} ignores the unknown option ${name}; ${advice ?? hint ?? listOptions(known)}${last}`);
}

/** Returns what to write instead of `name`, or undefined if the call loses nothing by ignoring it. */
function hintFor(call: string, name: string, known: readonly string[]): string | undefined {
  // This is undefined unless kvraft or another library uses the name.
  const candidates = MEANINGS.get(plain(name));
  // An option that is never abbreviated still matches a name that is one letter shorter, which is a typo.
  const matchable = known.filter((option) => !NEVER_ABBREVIATED.includes(option) || name.length >= option.length - 1);

  // A name that nobody uses may be a typo or an abbreviation. For a name in use, try three things in this order: the
  // same option in another spelling, an option that the foreign name stands for, and an option that begins with it.
  const meant =
    candidates === undefined
      ? nearest(name, matchable)
      : (known.find((option) => plain(option) === plain(name)) ??
        candidates.find((option) => known.includes(option)) ??
        matchable.find((option) => plain(option).startsWith(plain(name))));
  if (meant !== undefined) return suggest(call, name, meant, known);

  // The call has no such option, so the name is refused only if ignoring it would do harm.
  if (candidates === undefined || !isNeverIgnored(call, [name, ...candidates])) return undefined;
  const isCondition = words(CONDITIONS).some((condition) => plain(condition) === plain(name));
  return isCondition ? "for a conditional write, use putIf or a transaction" : listOptions(known);
}

/** Says "did you mean" only if renaming the option keeps its meaning. Otherwise it says what `meant` is. */
function suggest(call: string, name: string, meant: string, known: readonly string[]): string {
  const isDuration = meant.endsWith("Ms");
  const rename = `did you mean ${meant}${isDuration ? " (in milliseconds)" : ""}?`;

  const isForeignName = MEANINGS.get(plain(name))?.includes(meant);
  if (!isForeignName) {
    // The name is a typo or an abbreviation. It may end in a unit of seconds, as in ttlS, ttl_s, ttlSecs or ttlSeconds.
    const isInSeconds = /([a-z]S|_s|[sS]ecs?|[sS]econds)$/.test(name) && plain(name) !== plain(meant);
    return isDuration && isInSeconds ? `use ${meant}, which is in milliseconds, not seconds` : rename;
  }

  const isSynonym = words(SYNONYMS_BY_OPTION[meant] ?? "").some((synonym) => plain(synonym) === plain(name));
  // Only the calls on a range of keys have the option `before`.
  const isRangeBound = known.includes("before") && ["from", "after", "before"].includes(meant);

  // Outside a range, `from` is a revision in a watch, but a backup in the calls of `shards`. `DEFINITIONS` describes
  // only the revision.
  if (meant === "from" && !isRangeBound && call.startsWith("shards.")) return listOptions(known);
  if (!isRangeBound) return isSynonym ? rename : `use ${meant}, which is ${DEFINITIONS[meant]}`;

  // In a range, `from` is a key. So its synonyms, such as `startRevision`, are wrong here, because they name a
  // revision.
  if (isSynonym && meant !== "from") return rename;
  const order = known.includes("reverse") ? "; with reverse, it begins at its greatest key" : "";
  return `its bounds are keys: a range begins with from (inclusive) or after (exclusive), and ends with before (exclusive)${order}`;
}

/** Whether `NEVER_IGNORED` lists one of `meanings`, which are a name and the options it may stand for, for `call`. */
function isNeverIgnored(call: string, meanings: readonly string[]): boolean {
  const asked = meanings.map(plain);
  return NEVER_IGNORED.some(
    ([options, calls]) =>
      (calls === "all" || calls.includes(call)) && words(options).some((option) => asked.includes(plain(option))),
  );
}
