// Tests on real sockets use short timeouts so that they end soon. On the wall clock, a stall of the test's process
// would expire all of them at once: leaders would be deposed, and calls would time out before their replies were read.
// The clock here follows the wall clock while the event loop turns, and stands still while it does not.
import { realRuntime, sleepOn, type Clock, type Runtime } from "../../../runtime/index.js";

const TICK_MS = 5;
/** The most time that can pass between two ticks, however long the process is stalled. */
const MAX_STEP_MS = 10;
/** The ticks take 2 % of a core, so they stop once the clock has been unused for this many. */
const IDLE_TICKS = 400;

/** Bound now, because a simulation replaces `performance.now` while it runs, and the ticks go on. */
const wallMs = performance.now.bind(performance);
let tickWallMs = wallMs();
let tickMs = tickWallMs;

/** The timers that have neither fired nor been cleared. */
const pending = new Set<Timer>();
/**
 * The ticks left until the ticker stops. Each use of the clock renews them, and they do not count down while a timer is
 * pending.
 */
let ticksLeft = 0;
const ticker = setTimeout(tick, TICK_MS).unref();

function now(): number {
  if (ticksLeft === 0) resume();
  ticksLeft = IDLE_TICKS;
  return tickMs + Math.min(wallMs() - tickWallMs, MAX_STEP_MS);
}

/** No timer has been pending since the last tick, so all of that time may count. */
function resume(): void {
  advance(Infinity);
  ticker.refresh();
}

function tick(): void {
  advance(MAX_STEP_MS);
  if (ticksLeft > 0 && pending.size === 0) ticksLeft--;
  if (ticksLeft > 0) ticker.refresh();
}

function advance(maxStepMs: number): void {
  const wall = wallMs();
  tickMs += Math.min(wall - tickWallMs, maxStepMs);
  tickWallMs = wall;
}

const real = realRuntime().clock;

interface Timer {
  handle: object | undefined;
}

/** A monotonic clock that leaves out the time for which this process is stalled. */
export const stallFreeClock: Clock = {
  now,
  setTimeout(fn, ms) {
    const dueMs = now() + ms;
    const timer: Timer = { handle: undefined };
    const fire = (): void => {
      const leftMs = dueMs - now();
      if (leftMs > 0) {
        timer.handle = real.setTimeout(fire, leftMs);
        return;
      }
      pending.delete(timer);
      fn();
    };
    pending.add(timer);
    timer.handle = real.setTimeout(fire, ms);
    return timer;
  },
  clearTimeout(timer) {
    pending.delete(timer as Timer);
    real.clearTimeout((timer as Timer).handle as object);
  },
  sleep: (ms, signal) => sleepOn(stallFreeClock, ms, signal),
};

/** The real runtime with `stallFreeClock`, for nodes and clients in the test's own process. */
export const stallFreeRuntime = (): Runtime => ({ ...realRuntime(), clock: stallFreeClock });
