// A child process for tests and benchmarks. It collects the output, so that a caller can wait for a text, and a failure
// can quote the last lines.

import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { appendFileSync } from "node:fs";
import { basename } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";

/** The lines of each output stream that go into the message of a failure, and their greatest length. */
const TAIL_LINES = 12;
const TAIL_LINE_LENGTH = 400;

export interface ChildOptions {
  /** The name in error messages. Default: the name of the program. */
  readonly name?: string | undefined;
  readonly cwd?: string | undefined;
  /** The whole environment. Default: that of this process. */
  readonly env?: NodeJS.ProcessEnv | undefined;
  /** The whole standard input. Default: empty. */
  readonly input?: string | undefined;
  /** Opens an IPC channel. A `kvraft` process stops when that closes, so it ends even if this process is killed. */
  readonly hasChannel?: boolean;
  /** Gives the child its own process group, so that signals reach its children too. */
  readonly hasGroup?: boolean;
  /** A file to which its standard error is appended. */
  readonly logFile?: string;
  readonly onErrorLine?: (line: string) => void;
}

const running = new Set<Child>();
process.on("exit", () => running.forEach((child) => child.signal("SIGKILL")));

/** A child process whose output is collected. It is killed when this process exits. */
export class Child {
  readonly name: string;
  readonly process: ChildProcess;
  /**
   * Resolves to the exit code, the signal, or the reason why it could not start. All its output has been read by then.
   */
  readonly ended: Promise<number | string>;
  stdout = "";
  stderr = "";
  readonly #options: ChildOptions;
  readonly #waiters: (() => void)[] = [];

  constructor(file: string, args: readonly string[], options: ChildOptions = {}) {
    const { name = basename(file), cwd, env, input, hasChannel, hasGroup, logFile, onErrorLine } = options;
    this.name = name;
    this.#options = options;
    const stdin = input === undefined ? "ignore" : "pipe";
    const channel = hasChannel ? (["ipc"] as const) : [];
    this.process = spawn(file, args, { cwd, env, detached: hasGroup, stdio: [stdin, "pipe", "pipe", ...channel] });
    running.add(this);
    this.process.channel?.unref();
    // A child may end without reading its input.
    this.process.stdin?.on("error", () => {}).end(input);

    const stdout = (this.process.stdout as Readable).setEncoding("utf8");
    const stderr = (this.process.stderr as Readable).setEncoding("utf8");
    stdout.on("data", (text: string) => {
      this.stdout += text;
      this.#wake();
    });
    stderr.on("data", (text: string) => {
      this.stderr += text;
      if (logFile !== undefined) appendFileSync(logFile, text);
      this.#wake();
    });
    if (onErrorLine !== undefined) createInterface({ input: stderr }).on("line", onErrorLine);

    // Node emits no "close" for a child that its parent has disconnected, so this waits for the exit and both streams.
    this.ended = Promise.all([once(this.process, "exit"), once(stdout, "close"), once(stderr, "close")])
      .then(([[code, signal]]) => (code ?? signal) as number | string)
      .catch((error: Error) => error.message)
      .finally(() => {
        running.delete(this);
        this.#wake();
      });
  }

  get pid(): number {
    return this.process.pid as number;
  }

  get isRunning(): boolean {
    return running.has(this);
  }

  /** The last lines of its output, for the message of a failure. */
  get tail(): string {
    const lines = [this.stdout, this.stderr].flatMap((text) => text.trimEnd().split("\n").slice(-TAIL_LINES));
    return [`${this.name}:`, ...lines.filter(Boolean).map((line) => line.slice(0, TAIL_LINE_LENGTH))].join("\n  ");
  }

  /** Sends a signal, unless the child has ended. */
  signal(signal: NodeJS.Signals): void {
    if (!this.isRunning || this.process.pid === undefined) return;
    // On Windows every signal kills at once. A closed IPC channel asks for the same graceful stop as these two.
    const isGraceful = signal === "SIGINT" || signal === "SIGTERM";
    if (process.platform === "win32" && isGraceful && this.process.connected) return this.process.disconnect();
    if (!this.#options.hasGroup) return void this.process.kill(signal);
    try {
      process.kill(-this.pid, signal);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
  }

  /** Sends a signal, and resolves like `ended`. */
  kill(signal: NodeJS.Signals = "SIGKILL"): Promise<number | string> {
    this.signal(signal);
    return this.ended;
  }

  /** Resolves once its standard error contains `text`. Throws if it exits first. */
  async said(text: string): Promise<void> {
    while (!this.stderr.includes(text)) await this.moreOutput();
  }

  /** Resolves when the child writes or ends. Throws if it has ended already. */
  protected async moreOutput(): Promise<void> {
    if (!this.isRunning) throw new Error(`the process has ended (${await this.ended})\n${this.tail}`);
    await new Promise<void>((resolve) => this.#waiters.push(resolve));
  }

  #wake(): void {
    for (const resolve of this.#waiters.splice(0)) resolve();
  }
}
