// The child processes and scratch directories of one judge file. Importing this module registers the hooks that remove them
// after the file's last test, and that print the end of each running server's output if a test fails.
import { spawn, type ChildProcess } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { afterAll, beforeEach } from "vitest";

import { findProgram, program } from "./programs.js";

/** The deadline of every wait. It only ends tests that hang, so it leaves room for a machine that is overloaded. */
export const DEADLINE_MS = 180_000;
const POLL_MS = 250;
const LAST_LINES = 12;

export interface ChildOptions {
  /** The name in error messages. Default: the name of the program. */
  readonly name?: string;
  readonly cwd?: string;
  /** Variables to add to the environment. */
  readonly env?: Readonly<Record<string, string>>;
  /** The whole standard input. */
  readonly input?: string;
  /** The user and group to run as. This needs root. */
  readonly user?: string;
  /** The signal that it gets if the test's process dies. Default: KILL. TERM lets it stop its own children. */
  readonly orphanSignal?: "KILL" | "TERM";
}

const running = new Set<Child>();
const directories: string[] = [];

/** A child process whose output is collected. On Linux the kernel also kills it if the test's process dies. */
export class Child {
  readonly name: string;
  /** Resolves to the exit code or the signal. */
  readonly ended: Promise<number | string>;
  stdout = "";
  stderr = "";
  readonly #process: ChildProcess;

  constructor(file: string, args: readonly string[], options: ChildOptions = {}) {
    const { name = basename(file), cwd, env, input, user, orphanSignal = "KILL" } = options;
    const setpriv = user === undefined ? findProgram("setpriv") : program("setpriv");
    const identity = user === undefined ? [] : [`--reuid=${user}`, `--regid=${user}`, "--init-groups"];
    const wrapper = setpriv === undefined ? [] : [setpriv, ...identity, `--pdeathsig=${orphanSignal}`];
    const [command = file, ...rest] = [...wrapper, file, ...args];
    // The programs talk only to loopback, and must not pick up the user's own cluster or proxy from the environment.
    const inherited = Object.entries(process.env).filter(
      ([key]) => !/^(ETCD|KVRAFT|PATRONI|PG|KUBE)|_proxy$/i.test(key),
    );
    this.name = name;
    this.#process = spawn(command, rest, { cwd, env: { ...Object.fromEntries(inherited), ...env }, detached: true });
    this.#process.stdin?.on("error", () => {}).end(input);
    this.#process.stdout?.setEncoding("utf8").on("data", (text: string) => (this.stdout += text));
    this.#process.stderr?.setEncoding("utf8").on("data", (text: string) => (this.stderr += text));
    running.add(this);
    this.ended = new Promise<number | string>((resolve) => {
      this.#process.on("error", (error) => resolve(error.message));
      this.#process.on("close", (code, signal) => resolve(code ?? String(signal)));
    }).finally(() => running.delete(this));
  }

  get isRunning(): boolean {
    return running.has(this);
  }

  /** The last lines of its output, for the message of a failure. */
  get tail(): string {
    const lines = [this.stdout, this.stderr].flatMap((text) => text.trimEnd().split("\n").slice(-LAST_LINES));
    return [`${this.name}:`, ...lines.filter(Boolean).map((line) => line.slice(0, 400))].join("\n  ");
  }

  /** Signals the process and its process group, and resolves once it has ended. */
  kill(signal: NodeJS.Signals = "SIGKILL"): Promise<number | string> {
    try {
      if (this.isRunning && this.#process.pid !== undefined) process.kill(-this.#process.pid, signal);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
    return this.ended;
  }

  /** Like `eventually`, but fails at once if this process ends first. */
  async until<T>(what: string, probe: () => T | Promise<T>): Promise<Truthy<T>> {
    const found = await eventually(what, async () => {
      if (!this.isRunning)
        return {
          value: await Promise.resolve()
            .then(probe)
            .catch(() => undefined),
        };
      const value = await probe();
      return value && { value };
    });
    if (!found.value) throw new Error(`the process ended (${await this.ended}) before ${what}\n${this.tail}`);
    return found.value as Truthy<T>;
  }

  /** Resolves once its standard output contains `text`. */
  async prints(text: string): Promise<void> {
    await this.until(`${this.name} prints ${JSON.stringify(text)}`, () => this.stdout.includes(text));
  }
}

/** Runs a program to its end, and returns its standard output. Throws with its output unless it exits with 0. */
export async function run(file: string, args: readonly string[], options: ChildOptions = {}): Promise<string> {
  const child = new Child(file, args, options);
  const how = await child.ended;
  if (how !== 0) throw new Error(`${child.name} ${args.join(" ").slice(0, 300)} ended with ${how}\n${child.tail}`);
  return child.stdout;
}

type Truthy<T> = Exclude<NonNullable<T>, false | "" | 0>;

/** Polls `probe` until it returns a truthy value, and returns that. An exception counts as "not yet". */
export async function eventually<T>(what: string, probe: () => T | Promise<T>): Promise<Truthy<T>> {
  const deadline = performance.now() + DEADLINE_MS;
  let cause: unknown;
  while (performance.now() < deadline) {
    try {
      const value = await probe();
      if (value) return value as Truthy<T>;
    } catch (error) {
      cause = error;
    }
    await sleep(POLL_MS);
  }
  throw new Error(`timed out after ${DEADLINE_MS} ms, waiting until ${what}`, { cause });
}

/** Creates a directory that is removed after the file's last test. */
export function scratchDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "kvraft-judge-"));
  directories.push(directory);
  return directory;
}

beforeEach(({ onTestFailed }) => {
  onTestFailed(() => console.error([...running].map((child) => child.tail).join("\n")));
});

afterAll(async () => {
  await Promise.all([...running].map((child) => child.kill()));
  for (const directory of directories) rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
});
