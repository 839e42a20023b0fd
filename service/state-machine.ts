import type { SnapshotChunks } from "./snapshot-chunks.js";

/** Where in the log an entry stands: the same on every server. */
export interface LogPosition {
  readonly index: number;
  readonly term: number;
}

/**
 * How large a state may get. The leader writes its limits into the log, so that each command meets the same ones on every
 * server. Infinity: no limit.
 */
export interface StateLimits {
  /** Of a single value. */
  readonly valueBytes: number;
  /** Of all keys and values together. */
  readonly stateBytes: number;
  readonly keys: number;
  /** A state machine may remember this many bytes of its last changes. Default: 0, and 16 MiB with `startKVServer`. */
  readonly historyBytes?: number;
}

export const NO_LIMITS: StateLimits = { valueBytes: Infinity, stateBytes: Infinity, keys: Infinity };

/** As limits stand in the log and in snapshots. 0: there is none, and no history. */
export type WrittenLimits = readonly [valueBytes: number, stateBytes: number, keys: number, historyBytes?: number];

export function writtenLimits({ valueBytes, stateBytes, keys, historyBytes = 0 }: StateLimits): WrittenLimits {
  const written = (limit: number): number => (limit === Infinity ? 0 : limit);
  return [written(valueBytes), written(stateBytes), written(keys), historyBytes];
}

export function limitsIn([valueBytes, stateBytes, keys, historyBytes = 0]: WrittenLimits): StateLimits {
  const read = (written: number): number => written || Infinity;
  return { valueBytes: read(valueBytes), stateBytes: read(stateBytes), keys: read(keys), historyBytes };
}

export interface ApplyContext extends LogPosition {
  /**
   * The rules by which the command must be applied. A service whose `apply` changes its meaning raises its `rules`; the log
   * tells every server from which entry on they hold, so that a server that replays older entries comes to the same state.
   */
  readonly rules: number;
  /** A command that would exceed them must change nothing, and say so in its answer. */
  readonly limits: StateLimits;
}

/**
 * The state of a service, the same on every server. Equal commands in equal order must give equal states and answers
 * everywhere: no clock, no randomness, no I/O. A method that throws stops its server, and is never called again there.
 */
export interface StateMachine<C, R, Q = never, A = unknown> {
  /** Carries out a command and returns its answer: plain data, or undefined. */
  apply(command: C, context: ApplyContext): R;
  /**
   * Answers a question and changes nothing. The answer is plain data, or a promise of it where the question must wait for
   * later commands; it then holds up nobody else.
   */
  query(question: Q): A | Promise<A>;
  /**
   * Returns whether the answer is right even if other servers have applied later commands, as for a question about the past. The
   * leader then answers without asking a majority. Default: false.
   */
  isHistorical?(question: Q): boolean;
  /** @deprecated Use `isHistorical`. */
  isTimeless?(query: Q): boolean;
  /**
   * Returns the lowest state machine version (`rules`) that can apply a command. While a lower one is in force, the call fails
   * with a VersionError and the command does not enter the log. Undefined, the default, stands for any version.
   */
  minRules?(command: C): number | undefined;
  /** Called with the state machine version after each version entry and each restore, for queries that depend on it. */
  onRules?(rules: number): void;
  /** True for the state machines of kvraft itself: their version is the cluster version. */
  readonly followsClusterVersion?: boolean;
  /** The whole state in as many parts as it likes. Each is copied before the next one is asked for. */
  snapshot(): Iterable<Uint8Array>;
  /**
   * True where later commands do not change the parts that an earlier `snapshot()` still has to give. Then they are asked
   * for one at a time, while commands go on; otherwise all at once, and everything waits.
   */
  readonly hasStableSnapshots?: boolean;
  /**
   * Replaces the whole state by the parts that `snapshot` gave. With many it is better asynchronous: `for await` over them
   * lets everything else go on. No other method is called until it has ended.
   */
  restore(parts: Iterable<Uint8Array>): void | Promise<void>;
}

/** What a log keeps equal on every server: a state machine, or one with the sessions of its clients around it. */
export interface Replicated<E, R> {
  apply(entry: E, place: LogPosition): R;
  snapshot(): Iterable<Uint8Array>;
  readonly hasStableSnapshots?: boolean;
  /** Stable snapshots go to the disk in pieces of at least this size. Default: 256 KB. */
  readonly pieceBytes?: number;
  /** `index`: of the last entry in it. */
  restore(parts: SnapshotChunks, index: number): void | Promise<void>;
}
