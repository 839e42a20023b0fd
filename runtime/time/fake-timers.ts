// Recognizes what has replaced the global timer functions: a test runner's fake timers, whose time it also reads, or a
// simulation's stand-ins.
//
// vitest and Jest use @sinonjs/fake-timers, which marks each of its functions with its clock. node:test has its own,
// whose timer functions are bound methods. Jest's legacy timers have no time that could be read, so they are only
// avoided.

/** The longest delay that this package gives to one timer, real or fake. Node cannot wait longer in one timer. */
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

/** Whether a timer function may never call back, because a test runner has replaced it or it is missing. */
export function isFakeTimer(timerFn: { readonly name: string } | undefined): boolean {
  // These are the marks of Sinon, of Jest's legacy timers and of node:test.
  return (
    timerFn === undefined || "clock" in timerFn || "_isMockFunction" in timerFn || timerFn.name.startsWith("bound ")
  );
}

/**
 * A simulation replaces global functions, such as `setTimeout`, by stand-ins (sim/guard.ts). Under this property, each
 * stand-in keeps a reference to itself and to the real function.
 */
export const REAL_FUNCTION = Symbol.for("kvraft.realFunction");

/** Returns the real function if `fn` is a simulation's stand-in, and otherwise `fn` itself. */
export function realFunction<F extends object>(fn: F): F {
  const mark = (fn as { [REAL_FUNCTION]?: { readonly standIn: F; readonly real: F } })[REAL_FUNCTION];
  // A test's spy copies the properties of the function that it replaces, including the mark. So the mark counts only if
  // it names `fn` itself.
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
  if (clock !== undefined) return fromSinonClock(clock);

  const isNodeTest = set.name.startsWith("bound ");
  // If only `Date` is fake, there is no fake timer to set, and this does nothing.
  const setTimer = (fn: () => void, ms: number): (() => void) => {
    const timer = isNodeTest ? set(fn, ms) : undefined;
    return () => {
      if (timer) clear(timer);
    };
  };
  if (isFakeDate(date)) return fromNowFunction(date, () => date.now(), setTimer);

  // If node:test fakes only the timers and not `Date`, its time shows in the due time of a new timer.
  const probeNow = (): number => {
    const probe = set(() => {}, 1);
    clear(probe);
    return (probe as unknown as { runAt: number }).runAt - 1;
  };
  return isNodeTest && Number.isFinite(probeNow()) ? fromNowFunction(set, probeNow, setTimer) : null;
}

function fromSinonClock(clock: SinonClock): FakeTimers {
  return {
    identity: clock,
    now: () => clock.now,
    advancedMs: (realTimeMs) => {
      const [seconds, nanoseconds] = clock.hrtime?.() ?? [0, 0];
      // Sinon's `hrtime` counts how far the test has advanced its timers. A date that the test has set in the future
      // shows only in `now`. The larger of the two counts.
      return Math.max(seconds * 1000 + nanoseconds / 1e6, clock.now - realTimeMs);
    },
    setTimer: (fn, ms) => {
      const timer = clock.setTimeout(fn, ms);
      return () => clock.clearTimeout(timer);
    },
  };
}

/** Describes fake timers that expose no clock object, so that their time can only be read through `now`. */
function fromNowFunction(identity: unknown, now: () => number, setTimer: FakeTimers["setTimer"]): FakeTimers {
  const advancedMs = (realTimeMs: number): number => Math.max(0, now() < TEN_YEARS_MS ? now() : now() - realTimeMs);
  return { identity, now, advancedMs, setTimer };
}

/** Whether `process.nextTick` is a fake of Sinon's library, which marks each of its functions with a `clock`. */
export function isNextTickFaked(): boolean {
  return "clock" in process.nextTick;
}
