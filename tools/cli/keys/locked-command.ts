// The process that `kvraft lock` runs: how it starts, receives signals, and is stopped before the lock passes on.

import { spawn, spawnSync, type ChildProcess } from "node:child_process";
import { existsSync } from "node:fs";
import { constants } from "node:os";
import { delimiter, join, win32 } from "node:path";
import { isatty } from "node:tty";

import crossSpawn from "cross-spawn";

import type { Lock } from "../../../kvraft/internal.js";
import { Exit } from "../outside.js";

/** The exit codes that shells use for the same cases. */
const NOT_EXECUTABLE = 126;
const NOT_FOUND = 127;
const BY_SIGNAL = 128;

export const exitCodeOf = (signal: NodeJS.Signals): number => BY_SIGNAL + constants.signals[signal];

/** In a terminal the command must stay in the foreground process group, so that Ctrl-C and job control reach it. */
const isInTerminal = [0, 1, 2].some((descriptor) => isatty(descriptor));
/** How often to check whether the command's child processes have exited. */
const POLL_INTERVAL_MS = 20;

/**
 * If the user may not read some folder of PATH, a POSIX system reports EACCES even for a command that exists nowhere.
 */
function isMissingFromPath(file: string): boolean {
  if (process.platform === "win32" || file.includes("/")) return false;
  const folders = (process.env.PATH ?? "").split(delimiter);
  return !folders.some((folder) => existsSync(join(folder, file)));
}

/** Runs the command while the lock is held, and resolves to its exit code. */
export function runUnder(
  lock: Lock,
  [file = "", ...args]: readonly string[],
  graceMs: number,
  signals: Signals,
  say: (text: string) => void,
): Promise<number> {
  const watchdog = startWatchdog(graceMs);
  return new Promise<number>((resolve, reject) => {
    // With its own process group, signals also reach the command's child processes.
    const detached = !isInTerminal && process.platform !== "win32";
    const env = { ...process.env, KVRAFT_TOKEN: String(lock.token) };
    // Unlike Node's own spawn, cross-spawn also starts the .cmd files of Windows, such as npm.
    const child = crossSpawn(file, args, { stdio: "inherit", detached, env });
    // A negative id names the whole process group.
    if (child.pid !== undefined) watchdog?.stdin?.write(`${detached ? -child.pid : child.pid}\n`);
    /** Sends a signal to the command or its process group. Returns false if no process is left. */
    const kill = (signal: NodeJS.Signals | 0): boolean => {
      try {
        if (process.platform === "win32") return killTree(child);
        return detached ? process.kill(-(child.pid as number), signal) : child.kill(signal);
      } catch {
        return false;
      }
    };
    let timer: NodeJS.Timeout | undefined;
    let isKilled = false;
    /** Sends `signal`, and SIGKILL after the grace period. */
    const stop = (signal: NodeJS.Signals): void => {
      kill(signal);
      timer ??= setTimeout(() => {
        kill("SIGKILL");
        isKilled = true;
      }, graceMs);
    };
    const onLost = (): void => {
      say(`${(lock.signal.reason as Error).message} [LOCK_LOST]`);
      stop("SIGTERM");
    };
    if (lock.signal.aborted) {
      onLost();
    } else {
      lock.signal.addEventListener("abort", onLost);
    }
    signals.pass = (signal) => void kill(signal);
    child.once("error", (error: NodeJS.ErrnoException) => {
      lock.signal.removeEventListener("abort", onLost);
      clearTimeout(timer);
      if (error.syscall?.startsWith("spawn") !== true) return reject(error);
      const code = error.code === "EACCES" && isMissingFromPath(file) ? "ENOENT" : error.code;
      say(`${file} cannot be started (${code})`);
      resolve(code === "ENOENT" ? NOT_FOUND : NOT_EXECUTABLE);
    });
    child.once("exit", (code, signal) => {
      lock.signal.removeEventListener("abort", onLost);
      const ended = code ?? exitCodeOf(signal as NodeJS.Signals);
      const isStopped = lock.signal.aborted || signals.first !== null;
      // A script may leave background processes on purpose, so stop them only if the script itself was told to stop.
      if (isStopped && detached) stop("SIGTERM");
      const finish = (): void => {
        if (isStopped && detached && !isKilled && kill(0)) return void setTimeout(finish, POLL_INTERVAL_MS);
        clearTimeout(timer);
        // If the lock was lost, the caller must not see success, even if the command exited with 0.
        resolve(ended === 0 && lock.signal.aborted ? Exit.unavailable : ended);
      };
      finish();
    });
  }).finally(() => watchdog?.kill("SIGKILL"));
}

const TASKKILL_TIMEOUT_MS = 5000;

/**
 * Terminates a process on Windows together with its descendants, because a .cmd file's real work runs in a child of
 * cmd.exe. It blocks, so that the lock is not released before they have all been terminated.
 */
function killTree(child: ChildProcess): boolean {
  // The id of a process that has exited may already belong to another one.
  if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return false;
  const taskkill = win32.join(process.env["SystemRoot"] ?? "C:\\Windows", "System32", "taskkill.exe");
  const options = { stdio: "ignore", windowsHide: true, timeout: TASKKILL_TIMEOUT_MS } as const;
  return spawnSync(taskkill, ["/pid", String(child.pid), "/t", "/f"], options).status === 0 || child.kill();
}

/**
 * Starts a shell that stops the command if this process dies. It reads a process or group id, and then waits for our
 * end of the pipe to close. Returns null on Windows, which terminates the children of a Node.js process automatically.
 */
function startWatchdog(graceMs: number): ChildProcess | null {
  if (process.platform === "win32") return null;
  const script = `read id || exit; read end; kill -s TERM -- "$id" && { sleep ${graceMs / 1000}; kill -s KILL -- "$id"; }`;
  const shell = spawn("/bin/sh", ["-c", script], { stdio: ["pipe", "ignore", "ignore"], detached: true });
  // On a system without a shell the command runs unguarded.
  for (const emitter of [shell, shell.stdin]) emitter?.on("error", () => {});
  return shell;
}

/** Handles termination signals. They cancel the wait for the lock, and are forwarded to the command once it runs. */
export class Signals {
  /** The first signal that has arrived. */
  first: NodeJS.Signals | null = null;
  /** Forwards a signal to the command. It is null until the command runs. */
  pass: ((signal: NodeJS.Signals) => void) | null = null;
  readonly #stop = new AbortController();
  readonly #listener = (signal: NodeJS.Signals): void => {
    this.first ??= signal;
    // A terminal sends Ctrl-C and Ctrl-Break to the whole foreground process group, so the command already has them.
    const isShared = signal === "SIGBREAK" || (signal === "SIGINT" && (isInTerminal || process.platform === "win32"));
    if (this.pass === null) {
      this.#stop.abort();
    } else if (!isShared) {
      this.pass(signal);
    }
  };

  constructor() {
    for (const signal of SIGNALS) process.on(signal, this.#listener);
  }

  get stop(): AbortSignal {
    return this.#stop.signal;
  }

  close(): void {
    for (const signal of SIGNALS) process.off(signal, this.#listener);
  }
}

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK"] as const;
