// A generated program. Two builds never have the same timing, so no outcome that is compared may depend on it.

export const HOSTS = [
  "makeClerk",
  "simulateStore",
  "openStore",
  "simulated openStore",
  "connect",
  "startNode",
] as const;

/** The settings of a store. Those that are left out have their defaults. */
export interface Limits {
  readonly maxValueBytes?: number;
  readonly maxKeys?: number;
}

export interface Call {
  /** The time of the call. If it has none, the program awaits it before the next call. */
  readonly atMs?: number;
  readonly method: string;
  readonly key: string;
  readonly otherKey?: string;
  readonly value: string;
  /** The caller awaits this many microtasks before it uses the result, as a library around the Clerk does. */
  readonly awaits?: number;
  readonly timeoutMs?: number;
  /** With 0, the caller aborts directly after the call. */
  readonly abortAfterMs?: number;
  /** The name of a further option. Its value is a function that records the revisions that it gets. */
  readonly callback?: "onRevision" | "onRevison";
}

export interface Program {
  readonly seed: number;
  /**
   * The function from which the program gets its Clerk. "openStore" runs in real time, and "simulated openStore" in
   * virtual time with a short default timeout. "connect" and "startNode" run one whole node in virtual time. None of
   * these four has an outage.
   */
  readonly host: (typeof HOSTS)[number];
  /** Most programs have one server, because the heartbeats of three take most of the time of a run. */
  readonly servers: number;
  /** Only "simulated openStore", "connect" and "startNode" take them. */
  readonly limits?: Limits;
  /** How the program wraps the Clerk that it gives to the adapters. */
  readonly wrapper: "none" | "proxy" | "heir" | "replaced methods" | "promise";
  readonly outage: "none" | "cut links" | "crashed servers";
  /** Whether the program subscribes to "kvraft:call". */
  readonly isTraced: boolean;
  readonly calls: readonly Call[];
  /** The program closes its Clerk with the method `closeBy`, directly before the call with this index. */
  readonly closeBefore: number;
  readonly closeBy: string;
}

/** A longer pause separates two bursts of calls. */
export const LONG_PAUSE_MS = 1000;
export const OUTAGE = { fromMs: 10_000, untilMs: 70_000 };
/** The timeout of the adapters, and of some calls of the Clerk. It ends only the first two bursts of the outage. */
export const TIMEOUT_MS = 40_000;

export const isSequential = ({ calls }: Program): boolean => calls[0].atMs === undefined;

export function listingOf({ calls, ...settings }: Program): string[] {
  return [JSON.stringify(settings), ...calls.map((call, index) => `${index} ${JSON.stringify(call)}`)];
}
