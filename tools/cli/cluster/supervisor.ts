// The process supervisor with which `kvraft cluster` runs each node (see cluster-supervisor.ts).

import { spawn, type ChildProcess } from "node:child_process";
import { closeSync, fchmodSync, fstatSync, readSync } from "node:fs";

import * as retrying from "../../../runtime/retrying-fs.js";
import { PRIVATE_FILE } from "../private-files.js";
import type { ReadyMessage, WarningMessage } from "./serve.js";

export interface SupervisorOptions {
  /** The program and its arguments. */
  readonly command: readonly string[];
  /** The variables that the process gets besides those of this process. */
  readonly variables?: Readonly<Record<string, string>>;
  readonly onReady: (message: ReadyMessage, pid: number) => void;
  readonly onWarning?: (text: string) => void;
  /**
   * Called when the process exits, with its last error output. It restarts after `restartMs`, or never if that is null.
   */
  readonly onExit: (how: string, errorOutput: string, restartMs: number | null, code: number | null) => void;
  /** The process's standard error is appended to this file. */
  readonly logFile: string;
  /** The exit codes that a restart would only repeat. */
  readonly finalCodes: readonly number[];
}

const INITIAL_BACKOFF_MS = 200;
const MAX_BACKOFF_MS = 10_000;
/** A process that ran for this long resets the backoff. */
const BACKOFF_RESET_MS = 10_000;

const LAST_LINES = 3;
const TAIL_BYTES = 64 << 10;

/** Runs a process and restarts it with exponential backoff whenever it exits, until `stop` is called. */
export class Supervisor {
  readonly #options: SupervisorOptions;
  #child: ChildProcess | undefined;
  #timer: NodeJS.Timeout | undefined;
  #backoffMs = INITIAL_BACKOFF_MS;
  #isStopping = false;
  #isRetired = false;
  #isReady = false;
  #isReloadPending = false;
  /** Resolves the wait in `stop`. */
  #ended: (() => void) | undefined;

  constructor(options: SupervisorOptions) {
    this.#options = options;
  }

  start(): void {
    const [program, ...args] = this.#options.command as [string, ...string[]];
    const startedAt = performance.now();
    // The child gets its own process group, so that Ctrl-C reaches only the supervisor, which stops it gracefully. If
    // the supervisor dies, the IPC channel closes and the child exits.
    const log = openLog(this.#options.logFile);
    const logStart = log?.size ?? 0;
    const child = spawn(program, args, {
      stdio: ["ignore", "ignore", log?.fd ?? "ignore", "ipc"],
      env: { ...process.env, ...this.#options.variables },
      detached: true,
      windowsHide: true,
    });
    if (log !== null) closeSync(log.fd);
    this.#child = child;
    this.#isReady = false;
    this.#isReloadPending = false;
    child.on("message", (message: ReadyMessage | WarningMessage) => {
      if (message.type === "warning") return this.#options.onWarning?.(message.text);
      this.#isReady = true;
      if (this.#isReloadPending) this.reload();
      this.#options.onReady(message, child.pid as number);
    });
    // If the spawn fails, there is an "error" event but no "exit".
    child.once("error", (error) => this.#onEnd(error.message, null, startedAt, logStart));
    child.once("exit", (code, signal) => this.#onEnd(signal ?? `exit code ${code}`, code, startedAt, logStart));
  }

  /** Asks the process to stop, and kills it after `timeoutMs`. Resolves when the process has exited. */
  async stop(timeoutMs: number): Promise<void> {
    this.#isStopping = true;
    clearTimeout(this.#timer);
    const child = this.#child;
    if (child === undefined) return;
    const ended = new Promise<void>((resolve) => {
      this.#ended = resolve;
    });
    // On Windows every signal kills at once, but a node also stops gracefully when its IPC channel closes.
    if (process.platform !== "win32") {
      child.kill("SIGTERM");
    } else if (child.connected) {
      child.disconnect();
    }
    const timer = setTimeout(() => child.kill("SIGKILL"), timeoutMs);
    await ended;
    clearTimeout(timer);
  }

  /** Sends SIGHUP. A process that is starting gets it once it is ready, because it may have no handler before that. */
  reload(): void {
    this.#isReloadPending = !this.#isReady;
    if (this.#isReady) this.#child?.kill("SIGHUP");
  }

  /** Lets the process run, but never restarts it. Returns whether it is running. */
  retire(): boolean {
    this.#isRetired = true;
    clearTimeout(this.#timer);
    return this.#child !== undefined;
  }

  /** Kills the process immediately. */
  kill(): void {
    this.#isStopping = true;
    this.#child?.kill("SIGKILL");
  }

  #onEnd(how: string, code: number | null, startedAt: number, logStart: number): void {
    if (this.#child === undefined) return;
    this.#child = undefined;
    this.#ended?.();
    if (this.#isStopping) return;
    // A process that was killed by a signal has printed no error.
    const output = code === null ? "" : errorOutput(this.#options.logFile, logStart);
    const isFinal = this.#isRetired || (code !== null && this.#options.finalCodes.includes(code));
    if (isFinal) return this.#options.onExit(how, output, null, code);
    if (performance.now() - startedAt >= BACKOFF_RESET_MS) this.#backoffMs = INITIAL_BACKOFF_MS;
    const backoffMs = this.#backoffMs;
    this.#backoffMs = Math.min(2 * backoffMs, MAX_BACKOFF_MS);
    this.#timer = setTimeout(() => this.start(), backoffMs);
    this.#options.onExit(how, output, backoffMs, code);
  }
}

/** Opens the log for appending. Returns null if that fails, because a node without a log is better than no node. */
function openLog(file: string): { readonly fd: number; readonly size: number } | null {
  let fd: number;
  try {
    fd = retrying.openSync(file, "a+", PRIVATE_FILE);
  } catch {
    return null;
  }
  const stats = fstatSync(fd);
  try {
    if (stats.isFile()) fchmodSync(fd, PRIVATE_FILE);
  } catch {
    // Some file systems have no permissions.
  }
  return { fd, size: stats.size };
}

/**
 * Returns the last plain-text lines of the log file after offset `start`. These are fatal errors; JSON log lines are
 * skipped.
 */
function errorOutput(file: string, start: number): string {
  const log = openLog(file);
  if (log === null) return "";
  const from = Math.max(start, log.size - TAIL_BYTES);
  const tail = Buffer.alloc(Math.max(0, log.size - from));
  try {
    readSync(log.fd, tail, 0, tail.length, from);
  } catch {
    return "";
  } finally {
    closeSync(log.fd);
  }
  const lines = tail.toString("utf8").trimEnd().split(/\r?\n/);
  // A tail that was cut begins in the middle of a line.
  return lines
    .slice(from > start ? 1 : 0)
    .filter((line) => !line.startsWith("{"))
    .slice(-LAST_LINES)
    .join("\n");
}
