// Node does not exit while a write to the disk is in flight, and busy guests may always have one. So the owner holds
// their requests back for a moment at intervals, until its disk is idle. If nothing else is left to do, the process
// ends.

import { RemoteError, type Services } from "../../labrpc/internal.js";
import { poll, type Clock } from "../../runtime/index.js";

const INTERVAL_MS = 500;
const MAX_DRAIN_MS = 1000;
/** A timer of one millisecond may be due at once, so the event loop would not run empty. */
const WINDOW_MS = 2;
/** A pause of the guests that lasts this long, and leaves the disk idle, serves as a window. */
const PAUSE_MS = 100;

export interface ExitWindowOptions {
  /** Its timers must not keep the process alive. */
  readonly clock: Clock;
  /** Whether the process stays anyway, for a call of its own. */
  readonly isBusy: () => boolean;
  readonly isDiskIdle: () => boolean;
}

export function withExitWindows(services: Services, { clock, isBusy, isDiskIdle }: ExitWindowOptions): Services {
  let dueAtMs = 0;
  let lastRequestMs = -Infinity;
  let window: Promise<void> | undefined;
  const open = async (): Promise<void> => {
    await poll(clock, { intervalMs: 1, timeoutMs: MAX_DRAIN_MS }, isDiskIdle);
    await clock.sleep(WINDOW_MS);
    dueAtMs = clock.now() + INTERVAL_MS;
    window = undefined;
  };
  return {
    accept: (method) => {
      const handler = services.accept(method);
      const nowMs = clock.now();
      if (nowMs - lastRequestMs >= PAUSE_MS && isDiskIdle()) dueAtMs = nowMs + INTERVAL_MS;
      lastRequestMs = nowMs;
      if (window === undefined && !isBusy() && nowMs >= dueAtMs) window = open();
      const held = window;
      if (held === undefined || handler instanceof RemoteError) return handler;
      return (args, caller) => held.then(() => handler(args, caller));
    },
  };
}
