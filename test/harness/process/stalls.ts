// Tests on real sockets use short timeouts so that they end soon. On the wall clock, a stall of the test's process would
// expire all of them at once: leaders would be deposed, and calls would time out before their replies were read.
// The clock here follows the wall clock while the event loop turns, and stands still while it does not.
import { realRuntime, sleepOn, type Clock, type Runtime } from "../../../runtime/index.js";

const TICK_MS = 5;
/** The most time that can pass between two ticks, however long the process is stalled. */
const MAX_STEP_MS = 10;

/** Bound now, because a simulation replaces `performance.now` while it runs, and the ticks go on. */
const wallMs = performance.now.bind(performance);
let tickWallMs = wallMs();
let tickMs = tickWallMs;

const now = (): number => tickMs + Math.min(wallMs() - tickWallMs, MAX_STEP_MS);

function tick(): void {
  const wall = wallMs();
  tickMs += Math.min(wall - tickWallMs, MAX_STEP_MS);
  tickWallMs = wall;
}
setInterval(tick, TICK_MS).unref();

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
      if (leftMs > 0) timer.handle = real.setTimeout(fire, leftMs);
      else fn();
    };
    timer.handle = real.setTimeout(fire, ms);
    return timer;
  },
  clearTimeout: (timer) => real.clearTimeout((timer as Timer).handle as object),
  sleep: (ms, signal) => sleepOn(stallFreeClock, ms, signal),
};

/** The real runtime with `stallFreeClock`, for nodes and clients in the test's own process. */
export const stallFreeRuntime = (): Runtime => ({ ...realRuntime(), clock: stallFreeClock });
