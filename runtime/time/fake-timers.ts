// Recognizes the fake timers of test runners, and reads their time.
//
// vitest and Jest use @sinonjs/fake-timers, which marks each of its functions with its clock. node:test has its own,
// whose timer functions are bound methods. Jest's legacy timers have no time that could be read, so they are only
// avoided.

/** Node cannot wait longer than this in one timer; longer waits are made of several. */
export const MAX_TIMEOUT_MS = 2 ** 31 - 1;

/** node:test starts its clock at 0 unless it is given a date. A time below this is taken for such a clock. */
const TEN_YEARS_MS = 10 * 365 * 86_400_000;

/** One installation of fake timers, from turning them on to turning them off. */
export interface FakeTimers {
  /** Tells this installation from the next. */
  readonly identity: unknown;
  /** Returns the fake time. It goes back if a test sets an earlier date. */
  now(): number;
  /** Estimates how far the time has been advanced since the installation, given the real time of day. */
  advancedMs(realTimeMs: number): number;
  /** Sets a fake timer, and returns a function that clears it. */
  setTimer(fn: () => void, ms: number): () => void;
}

interface SinonClock {
  readonly now: number;
  hrtime?(): [seconds: number, nanoseconds: number];
  setTimeout(fn: () => void, ms: number): unknown;
  clearTimeout(timer: unknown): void;
}

/** Whether a test runner has replaced this timer function, so that it may never call back. */
export function isFakeTimer(set: { readonly name: string } | undefined): boolean {
  return set === undefined || "clock" in set || "_isMockFunction" in set || set.name.startsWith("bound ");
}

/** The property under which a simulation's virtual global keeps the function that it stands in for. */
export const REAL_FUNCTION = Symbol.for("kvraft.realFunction");

/** Returns the function behind a simulation's virtual global, or `fn` itself if it is none. */
export function realFunction<F extends object>(fn: F): F {
  const mark = (fn as { [REAL_FUNCTION]?: { readonly standIn: F; readonly real: F } })[REAL_FUNCTION];
  // A spy copies the properties of the function that it replaces.
  return mark?.standIn === fn ? mark.real : fn;
}

export function isFakeDate(date: DateConstructor): boolean {
  return "clock" in date || "isMock" in date || date.name === "MockDate";
}

/** The last result of `detect`, with the global `Date` and `setTimeout` for which it holds. */
let seen: { readonly date: unknown; readonly set: unknown; readonly timers: FakeTimers | null } | undefined;

/** Returns the fake timers that are on now, or null. */
export function fakeTimers(): FakeTimers | null {
  if (seen?.date !== Date || seen.set !== setTimeout) seen = { date: Date, set: setTimeout, timers: detect() };
  return seen.timers;
}

function detect(): FakeTimers | null {
  const { Date: date, setTimeout: set, clearTimeout: clear } = globalThis;
  const clock = (date as { clock?: SinonClock }).clock ?? (set as { clock?: SinonClock }).clock;
  if (clock !== undefined) return ofSinon(clock);
  const isOfNode = set.name.startsWith("bound ");
  const setTimer = (fn: () => void, ms: number): (() => void) => {
    const timer = isOfNode ? set(fn, ms) : undefined;
    return () => {
      if (timer) clear(timer);
    };
  };
  if (isFakeDate(date)) return ofReading(date, () => date.now(), setTimer);
  // If node:test fakes only the timers, its time shows in the due time of a new one.
  const dueTime = (): number => {
    const probe = set(() => {}, 1);
    clear(probe);
    return (probe as unknown as { runAt: number }).runAt - 1;
  };
  return isOfNode && Number.isFinite(dueTime()) ? ofReading(set, dueTime, setTimer) : null;
}

function ofSinon(clock: SinonClock): FakeTimers {
  return {
    identity: clock,
    now: () => clock.now,
    advancedMs: (realTimeMs) => {
      const [seconds, nanoseconds] = clock.hrtime?.() ?? [0, 0];
      return Math.max(seconds * 1000 + nanoseconds / 1e6, clock.now - realTimeMs);
    },
    setTimer: (fn, ms) => {
      const timer = clock.setTimeout(fn, ms);
      return () => clock.clearTimeout(timer);
    },
  };
}

function ofReading(identity: unknown, now: () => number, setTimer: FakeTimers["setTimer"]): FakeTimers {
  const advancedMs = (realTimeMs: number): number => Math.max(0, now() < TEN_YEARS_MS ? now() : now() - realTimeMs);
  return { identity, now, advancedMs, setTimer };
}

/** Whether `process.nextTick` is a fake of Sinon's library, which marks each of its functions with a `clock`. */
export function isNextTickFaked(): boolean {
  return "clock" in process.nextTick;
}
