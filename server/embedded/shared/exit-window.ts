// Lets the owner of a shared store exit when its own program has finished, although its guests keep sending it writes.
// A guest then takes the store over.
//
// Node.js does not exit while a write to the disk is in flight, and busy guests may always have one. So while they are
// busy, every 500 ms the owner opens an exit window: it holds new requests back until its disk is idle (for a second at
// most), and for 2 ms more. If nothing else keeps the event loop alive, the process exits in that window. Otherwise the
// requests go on.

import { RemoteError, type Services } from "../../../labrpc/internal.js";
import { poll, type Clock } from "../../../runtime/index.js";

const INTERVAL_MS = 500;
const MAX_DRAIN_MS = 1000;
/** A timer of one millisecond may be due at once, so the event loop would not run empty. */
const WINDOW_MS = 2;
/** A pause of the guests that lasts this long, and leaves the disk idle, serves as a window. */
const PAUSE_MS = 100;

export interface ExitWindowOptions {
  /** Its timers must not keep the process alive. */
  readonly clock: Clock;
  /** Whether the owner's own program has a call in flight. The process cannot exit then, so it needs no window. */
  readonly isBusy: () => boolean;
  readonly isDiskIdle: () => boolean;
}

/** Wraps the services for guests, so that a request waits while an exit window is open. */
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
