import { spawn, type ChildProcess } from "node:child_process";
import { closeSync, fchmodSync, fstatSync, openSync, readFileSync } from "node:fs";

import { PRIVATE_FILE } from "./private-files.js";
import type { ReadyMessage } from "./serve.js";

export interface SupervisorOptions {
  /** The program and its arguments. */
  readonly command: readonly string[];
  readonly onReady: (message: ReadyMessage, pid: number) => void;
  /** Called when the process exits, with its last error output. It restarts after `restartMs`, or never if that is null. */
  readonly onExit: (how: string, errorOutput: string, restartMs: number | null) => void;
  /** The process's standard error is appended to this file. */
  readonly logFile: string;
  /** The exit code of a failure that a restart would only repeat. */
  readonly fatalCode: number;
}

const INITIAL_BACKOFF_MS = 200;
const MAX_BACKOFF_MS = 10_000;
/** A process that ran for this long resets the backoff. */
const BACKOFF_RESET_MS = 10_000;

const LAST_LINES = 3;

/** Runs a process and restarts it with exponential backoff whenever it exits, until `stop` is called. */
export class Supervisor {
  readonly #options: SupervisorOptions;
  #child: ChildProcess | undefined;
  #timer: NodeJS.Timeout | undefined;
  #backoffMs = INITIAL_BACKOFF_MS;
  #isStopping = false;
  #ended: (() => void) | undefined;

  constructor(options: SupervisorOptions) {
    this.#options = options;
  }

  start(): void {
    const [program, ...args] = this.#options.command as [string, ...string[]];
    const startedAt = performance.now();
    // The child gets its own process group, so that Ctrl-C reaches only the supervisor, which stops it gracefully. If the
    // supervisor dies, the IPC channel closes and the child exits.
    const log = openSync(this.#options.logFile, "a", PRIVATE_FILE);
    fchmodSync(log, PRIVATE_FILE);
    const logStart = fstatSync(log).size;
    const child = spawn(program, args, { stdio: ["ignore", "ignore", log, "ipc"], detached: true, windowsHide: true });
    closeSync(log);
    this.#child = child;
    child.on("message", (message) => this.#options.onReady(message as ReadyMessage, child.pid as number));
    // If the spawn fails, there is an "error" event but no "exit".
    child.once("error", (error) => this.#onEnd(error.message, null, startedAt, logStart));
    child.once("exit", (code, signal) => this.#onEnd(signal ?? `exit code ${code}`, code, startedAt, logStart));
  }

  /** Sends SIGTERM, and SIGKILL after `timeoutMs`. Resolves when the process has exited. */
  async stop(timeoutMs: number): Promise<void> {
    this.#isStopping = true;
    clearTimeout(this.#timer);
    const child = this.#child;
    if (child === undefined) return;
    const ended = new Promise<void>((resolve) => {
      this.#ended = resolve;
    });
    child.kill("SIGTERM");
    const timer = setTimeout(() => child.kill("SIGKILL"), timeoutMs);
    await ended;
    clearTimeout(timer);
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
    if (code === this.#options.fatalCode) return this.#options.onExit(how, output, null);
    if (performance.now() - startedAt >= BACKOFF_RESET_MS) this.#backoffMs = INITIAL_BACKOFF_MS;
    const backoffMs = this.#backoffMs;
    this.#backoffMs = Math.min(2 * backoffMs, MAX_BACKOFF_MS);
    this.#timer = setTimeout(() => this.start(), backoffMs);
    this.#options.onExit(how, output, backoffMs);
  }
}

/** Returns the last plain-text lines of the log file after offset `start`. These are fatal errors; JSON log lines are skipped. */
function errorOutput(file: string, start: number): string {
  const lines = readFileSync(file).subarray(start).toString("utf8").trimEnd().split("\n");
  return lines
    .filter((line) => !line.startsWith("{"))
    .slice(-LAST_LINES)
    .join("\n");
}
