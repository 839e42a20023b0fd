// Tracks which simulated machine the calling code belongs to. A run (one simulation) needs this if it has the option
// `globals: "virtual"`, with which functions such as `setTimeout` and `Date.now` act on the caller's machine.
//
// A boot lasts from a machine's start to its crash or exit. A `Scope` holds the clock, random source and `exit` of one
// boot, and an AsyncLocalStorage carries it along with the calling code. Each run has one `Scopes` object, which enters
// its scopes and holds the state that they share.

import { AsyncLocalStorage } from "node:async_hooks";

import { KvraftError, type Clock, type Random } from "../../runtime/index.js";

/** The date at which every run with virtual globals begins. */
export const VIRTUAL_EPOCH_MS = Date.UTC(2030, 0, 1);

/** What the globals stand for in one boot of a machine, or in a simulation's `main`. */
export interface Scope {
  readonly clock: Clock;
  readonly random: Random;
  /** Returns whole milliseconds since 1970. */
  timeOfDay(): number;
  /** False once the boot has crashed or exited. */
  isAlive(): boolean;
  /** Ends the boot, because its code has called `process.exit`. */
  exit(code: number): void;
  /** Set if the boot runs a whole Node program. */
  program?: ScopeProgram;
}

/** A program with an event loop and error handlers of its own. */
export interface ScopeProgram {
  /** Says whether a timer, a socket or the like keeps the event loop from ending. */
  keepAlive(handle: object, isKept: boolean): void;
  /** Receives an uncaught exception, or an unhandled rejection with its promise. It must not throw. */
  onUncaught(error: unknown, promise?: unknown): void;
}

/** One call of a function of Node that the simulator has wrapped (wrap.ts). */
export interface WrappedCall<This = unknown> {
  readonly self: This;
  readonly args: unknown[];
  /** The wrapper itself. Given to `Error.captureStackTrace`, it yields a stack that starts at the caller. */
  readonly callee: (...args: never[]) => unknown;
  /** Makes the real call. */
  readonly proceed: () => unknown;
}

/**
 * A run's simulated replacements for functions of Node. The map's key is the object that holds the real functions, such
 * as `globalThis`. Its value has the replacements by function name, such as "fetch".
 */
export type StandIns = ReadonlyMap<object, Readonly<Record<string, (call: WrappedCall<never>) => unknown>>>;

/**
 * All runs share one storage. In Node 20, each AsyncLocalStorage stores its value under a property of its own on async
 * resources, so a storage for each run would pile up property names. The first run creates the storage, because a
 * browser can load this module but has no AsyncLocalStorage.
 */
let storage: ScopeStorage | undefined;

type ScopeStorage = AsyncLocalStorage<{ readonly owner: Scopes; readonly scope: Scope }>;

function sharedStorage(): ScopeStorage {
  storage ??= new AsyncLocalStorage();
  return storage;
}

/** The number of runs that have not been garbage-collected. */
let reachableRuns = 0;

/**
 * Disables the storage once the last run has been garbage-collected, because before Node 24 an enabled storage slows
 * down every promise. The end of a run would be too early: its code can still wake up as long as the run is reachable.
 */
const collectedRuns = new FinalizationRegistry(() => {
  reachableRuns--;
  if (reachableRuns === 0) storage?.disable();
});

const unwinding = new WeakSet<object>();

/**
 * Marks an error whose cause has been dealt with, and which only stops the code that gets it. It does not count as an
 * uncaught error.
 */
export function asUnwinding(error: Error): Error {
  unwinding.add(error);
  return error;
}

export const isUnwinding = (error: unknown): boolean => unwinding.has(error as object);

/**
 * Returns the `Scopes` of the run that has started the calling code, or null if no run has. This also works between the
 * run's batches of events, and after its end.
 */
export function enteredScopes(): Scopes | null {
  const entered = storage?.getStore();
  if (entered === undefined) return null;

  // A hook of node:test, such as `after`, runs in the scope in which it was registered, but belongs to the test.
  const { owner, scope } = entered;
  const mayBeTestHook = owner.hasTestHooks && scope === owner.main;
  return owner.hasEnded && mayBeTestHook ? null : owner;
}

/** Runs `act`, and all that it starts, outside any simulation. */
export function outsideScopes<T>(act: () => T): T {
  return storage === undefined ? act() : storage.exit(act);
}

/** The error of a run in which `who` has called `process.exit`. */
export function exitError(who: string, code: number): KvraftError {
  const remedy = "a run goes on only if a machine's program exits with 0";
  return new KvraftError("PROCESS_EXITED", `${who} has exited with code ${code}; ${remedy}`);
}

/** One run with virtual globals: it switches between the run's scopes, and holds the state that they all share. */
export class Scopes {
  readonly main: Scope;
  /** The real `process.exitCode` at the start of the run, which belongs to the test runner. */
  readonly realExitCode: number | string | undefined = process.exitCode;
  /** The timers whose number the program has asked for, by that number. */
  readonly numberedTimers = new Map<number, object>();
  /** The number of virtual timers so far, from which each new timer takes its number. */
  timerCount = 0;
  hasEnded = false;
  /** Whether the run has registered a hook of node:test, which will run in its context. */
  hasTestHooks = false;
  standIns: StandIns | undefined;
  /**
   * The queue of jobs that need real time, such as importing a module or compressing data. The scheduler starts them
   * before the next event, outside the run, and virtual time stands still until they have settled.
   */
  readonly realWork: (() => Promise<unknown>)[] = [];
  /** Fails the run. Its scheduler sets this. */
  fail: (error: Error) => void = () => {};
  readonly #storage = sharedStorage();
  readonly #exited = new WeakSet<Scope>();

  constructor(main: Omit<Scope, "isAlive" | "exit">) {
    this.main = { ...main, isAlive: () => true, exit: (code) => this.fail(exitError("the test", code)) };
    reachableRuns++;
    collectedRuns.register(this, undefined);
  }

  get current(): Scope {
    const entered = this.#storage.getStore();
    return entered?.owner === this ? entered.scope : this.main;
  }

  /**
   * Whether the calling code belongs to a boot that has called `process.exit`. The simulated `exit` stops code only by
   * throwing, so code that catches the error runs on. The errors of such code are to be ignored.
   */
  get hasExited(): boolean {
    return this.#exited.has(this.current);
  }

  /**
   * Runs `act`, and all that it starts, in `scope`. An error of `act` is ignored if the boot has exited. Otherwise it
   * goes to the handlers of the scope's program, or to the caller if the scope has no program.
   */
  enter(scope: Scope, act: () => void): void {
    try {
      this.#storage.run({ owner: this, scope }, act);
    } catch (error) {
      if (this.#exited.has(scope)) return;
      if (scope.program === undefined) throw error;
      this.#storage.run({ owner: this, scope }, () => scope.program?.onUncaught(error));
    }
  }

  /** Ends the caller's boot, and stops its code. */
  exit(code: number): never {
    const scope = this.current;
    this.#exited.add(scope);
    if (scope.isAlive()) scope.exit(code);
    throw asUnwinding(new Error("the simulated process has exited"));
  }
}
