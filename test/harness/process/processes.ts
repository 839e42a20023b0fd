import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { fileURLToPath } from "node:url";

import { onTestFinished } from "vitest";

import { isWindows } from "../platform.js";

const root = fileURLToPath(new URL("../../../", import.meta.url));

/** The program, which `test/harness/runner/compiled.ts` has built of today's sources. */
export const PROGRAM = join(root, "dist/tools/cli/main.js");

/** The bundle from which `kvraft` runs short commands. It starts in less than half the time. */
export const BUNDLED_PROGRAM = join(root, "dist/tools/cli/kvraft.cjs");

export type Json = Readonly<Record<string, unknown>>;

export interface ProgramOptions {
  /** The script of the `kvraft` command. Default: `PROGRAM`. */
  readonly script?: string;
  /** A wrapper command. It receives the program's command as further arguments, and must exec it. */
  readonly starter?: readonly string[];
  /** What it writes to its standard error also goes to the end of this file. */
  readonly logFile?: string;
  /** Each line of its standard error. */
  readonly onErrorLine?: (line: string) => void;
}

/**
 * A `kvraft --json` child process, which is killed when the test ends. If the test's own process is killed, the child exits
 * because their IPC channel closes.
 */
export class Program {
  readonly process: ChildProcess;
  /** Resolves to the exit code, or the signal. */
  readonly ended: Promise<number | string>;
  readonly #events: Json[] = [];
  readonly #errors: string[] = [];
  #changed: () => void = () => {};
  #isOver = false;

  constructor(args: readonly string[], options: ProgramOptions = {}) {
    const { script = PROGRAM, starter = [], logFile, onErrorLine } = options;
    const [file, ...rest] = [...starter, process.execPath, script, ...args, "--json"];
    this.process = spawn(file, rest, { stdio: ["ignore", "pipe", "pipe", "ipc"] });
    // The channel exists only to detect the parent's death, so it must not keep the test running.
    this.process.channel?.unref();
    onTestFinished(() => void this.process.kill("SIGKILL"));
    this.#read("stdout", (line) => this.#events.push(JSON.parse(line) as Json));
    this.#read("stderr", (line) => {
      this.#errors.push(line);
      if (logFile !== undefined) appendFileSync(logFile, `${line}\n`);
      onErrorLine?.(line);
    });
    // Node emits no "close" for a child that its parent has disconnected, so this waits for the exit and both streams.
    const streams = [this.process.stdout, this.process.stderr].map((stream) => once(stream as Readable, "close"));
    this.ended = Promise.all([once(this.process, "exit"), ...streams]).then(([[code, signal]]) => {
      this.#isOver = true;
      this.#changed();
      return (code ?? signal) as number | string;
    });
  }

  get pid(): number {
    return this.process.pid as number;
  }

  get errors(): string {
    return this.#errors.join("\n");
  }

  signal(signal: NodeJS.Signals): void {
    // On Windows every signal kills at once. A closed IPC channel asks for the same graceful stop as these two.
    if (isWindows && (signal === "SIGINT" || signal === "SIGTERM")) this.process.disconnect();
    else this.process.kill(signal);
  }

  /** The next line of standard output that fits; those before it are dropped. */
  async event(fits: (event: Json) => boolean): Promise<Json> {
    for (;;) {
      for (let next = this.#events.shift(); next !== undefined; next = this.#events.shift())
        if (fits(next)) return next;
      await this.#more();
    }
  }

  /** Resolves once a line of standard error holds `text`. */
  async said(text: string): Promise<void> {
    while (!this.errors.includes(text)) await this.#more();
  }

  async #more(): Promise<void> {
    if (this.#isOver) throw new Error(`the process has ended; it said: ${this.errors}`);
    await new Promise<void>((resolve) => {
      this.#changed = resolve;
    });
  }

  #read(stream: "stdout" | "stderr", onLine: (line: string) => void): void {
    createInterface({ input: this.process[stream] as NodeJS.ReadableStream }).on("line", (line) => {
      onLine(line);
      this.#changed();
    });
  }
}
