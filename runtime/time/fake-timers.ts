// Recognizes what has replaced the global timer functions: a test runner's fake timers, whose time it also reads, or a
// simulation's stand-ins.
//
// vitest and Jest use @sinonjs/fake-timers, which marks each of its functions with its clock. node:test has its own,
// whose timer functions are bound methods. Jest's legacy timers have no time that could be read, so `isFakeTimer`
// recognizes them, but `fakeTimers` does not.

/** The longest delay that this package gives to one timer, real or fake. Node cannot wait longer in one timer. */
export const MAX_TIMEOUT_MS = 2 ** 31 - 1;

const TEN_YEARS_MS = 10 * 365 * 86_400_000;

/** One installation of fake timers, from turning them on to turning them off. */
export interface FakeTimers {
  /** Tells this installation from the next. It is an object or function that each installation creates anew. */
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
  if (timerFn === undefined) return true;
  // These are the marks of Sinon, of Jest's legacy timers and of node:test.
  return "clock" in timerFn || "_isMockFunction" in timerFn || isNodeTestTimer(timerFn);
}

/** The timer functions of node:test are bound methods, and `bind` puts this word before a function's name. */
function isNodeTestTimer(timerFn: { readonly name: string }): boolean {
  return timerFn.name.startsWith("bound ");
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
let cached: { readonly Date: unknown; readonly setTimeout: unknown; readonly timers: FakeTimers | null } | undefined;

/** Returns the fake timers that are on now, or null. */
export function fakeTimers(): FakeTimers | null {
  if (cached?.Date !== Date || cached.setTimeout !== setTimeout) cached = { Date, setTimeout, timers: detect() };
  return cached.timers;
}

function detect(): FakeTimers | null {
  // The result keeps using these functions, even after the test runner has put the real ones back.
  const { Date, setTimeout, clearTimeout } = globalThis;
  const clock = (Date as { clock?: SinonClock }).clock ?? (setTimeout as { clock?: SinonClock }).clock;
  if (clock !== undefined) return fromSinonClock(clock);

  const isNodeTest = isNodeTestTimer(setTimeout);
  // If only `Date` is fake, there is no fake timer to set, and this does nothing.
  const setTimer = (fn: () => void, ms: number): (() => void) => {
    const timer = isNodeTest ? setTimeout(fn, ms) : undefined;
    return () => {
      if (timer) clearTimeout(timer);
    };
  };
  if (isFakeDate(Date)) return withoutClockObject({ identity: Date, now: () => Date.now(), setTimer });
  if (!isNodeTest) return null;

  // If node:test fakes only the timers and not `Date`, its time shows in the due time of a new timer.
  const probeNow = (): number => {
    const probe = setTimeout(() => {}, 1);
    clearTimeout(probe);
    return (probe as unknown as { runAt: number }).runAt - 1;
  };
  if (!Number.isFinite(probeNow())) return null;
  return withoutClockObject({ identity: setTimeout, now: probeNow, setTimer });
}

function fromSinonClock(clock: SinonClock): FakeTimers {
  return {
    identity: clock,
    now: () => clock.now,
    advancedMs: (realTimeMs) => {
      const [seconds, nanoseconds] = clock.hrtime?.() ?? [0, 0];
      // A test moves the time ahead in two ways: it advances the timers, which `hrtime` counts, or it sets a date.
      const byTimersMs = seconds * 1000 + nanoseconds / 1e6;
      const byDateMs = clock.now - realTimeMs;
      return Math.max(byTimersMs, byDateMs);
    },
    setTimer: (fn, ms) => {
      const timer = clock.setTimeout(fn, ms);
      return () => clock.clearTimeout(timer);
    },
  };
}

/** Describes fake timers that expose no clock object, so that their time can only be read through `now`. */
function withoutClockObject({ identity, now, setTimer }: Omit<FakeTimers, "advancedMs">): FakeTimers {
  const advancedMs = (realTimeMs: number): number => {
    // node:test starts its clock at 0 unless it is given a date. A later clock is assumed to have begun at the real
    // time.
    const startMs = now() < TEN_YEARS_MS ? 0 : realTimeMs;
    return Math.max(0, now() - startMs);
  };
  return { identity, now, advancedMs, setTimer };
}

/** Whether `process.nextTick` is a fake of Sinon's library, which marks each of its functions with a `clock`. */
export function isNextTickFaked(): boolean {
  return "clock" in process.nextTick;
}
