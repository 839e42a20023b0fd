// Signal handling for the long-running subcommands of `kvraft`, such as `serve`, `cluster` and `watch`: a graceful stop
// on SIGINT or SIGTERM, and a reload on SIGHUP.

import { closeSync, openSync } from "node:fs";

/**
 * A second SIGINT within this time is a duplicate: the terminal signals both npx and this process, and npx forwards its
 * copy.
 */
const ECHO_MS = 500;
/** Windows has no SIGTERM. Its service managers send SIGINT or SIGBREAK, which exists only there. */
const SIGNALS = ["SIGINT", "SIGTERM", "SIGBREAK"] as const;
const TERMINAL_POLL_MS = 200;

/**
 * Calls `begin` on the first SIGINT or SIGTERM, and exits immediately on a second one. It also calls `begin` if the IPC
 * channel to a parent such as `kvraft cluster` closes, once `starting` has resolved. If that rejects, it leaves no
 * listener behind.
 */
export function onStop(begin: (why: string) => void, starting: Promise<unknown> = Promise.resolve()): void {
  let begunAt: number | undefined;
  const stop = (why: string): void => {
    if (begunAt !== undefined) return;
    begunAt = performance.now();
    begin(why);
  };
  const onSignal = (signal: string): void => {
    const isEcho = begunAt !== undefined && signal === "SIGINT" && performance.now() - begunAt < ECHO_MS;
    if (begunAt === undefined) {
      stop(signal);
    } else if (!isEcho) {
      // As in a shell, the exit code is 128 plus the number of SIGINT or SIGTERM.
      process.exit(signal === "SIGINT" ? 130 : 143);
    }
  };
  for (const signal of SIGNALS) process.on(signal, onSignal);
  starting.then(
    () => onParentGone(() => stop("the parent process has disconnected")),
    () => SIGNALS.forEach((signal) => process.off(signal, onSignal)),
  );
}

function onParentGone(onDisconnect: () => void): void {
  process.on("disconnect", onDisconnect);
  // The channel may have closed while this process was starting.
  if (process.send !== undefined && !process.connected) queueMicrotask(onDisconnect);
  // The "disconnect" listener must not keep an otherwise idle process alive.
  process.channel?.unref();
}

/** Calls `reload` on each SIGHUP, which then no longer ends the process. */
export function onHangUp(reload: () => void): void {
  process.on("SIGHUP", reload);
}

/**
 * Calls `reload` on each SIGHUP, and `end` once a SIGHUP has arrived and the process has lost its controlling terminal.
 * A shell may forward the signal before its terminal is gone, so the terminal is polled from then on.
 */
export function onHangUpInTerminal(reload: () => void, end: () => void): void {
  // On Windows, SIGHUP only ever means that the console has closed.
  if (process.platform === "win32") return onHangUp(end);
  const hadTerminal = hasTerminal();
  let timer: NodeJS.Timeout | undefined;
  const check = (): void => {
    if (hasTerminal()) return;
    clearInterval(timer);
    end();
  };
  onHangUp(() => {
    if (hadTerminal) timer ??= setInterval(check, TERMINAL_POLL_MS).unref();
    reload();
  });
}

/** Returns whether the process has a controlling terminal, even if its standard streams are redirected. */
function hasTerminal(): boolean {
  try {
    closeSync(openSync("/dev/tty", "r"));
    return true;
  } catch {
    return false;
  }
}

/**
 * Calls `end` when a streaming command should stop: on Ctrl-C, SIGTERM or a closed pipe. Returns a function that
 * unsubscribes.
 */
export function onLeave(end: () => void): () => void {
  const listeners = [
    [process, "SIGINT"],
    [process, "SIGTERM"],
    [process.stdout, "error"],
  ] as const satisfies readonly (readonly [NodeJS.EventEmitter, string])[];
  for (const [source, event] of listeners) source.once(event, end);
  return () => {
    for (const [source, event] of listeners) source.off(event, end);
  };
}
