// The child processes and scratch directories of one judge file. Importing this module registers the hooks that remove
// them after the file's last test, and that print the end of each running server's output if a test fails.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";

import { afterAll, beforeEach } from "vitest";

import { Child as LaunchedChild, until } from "../../../tools/launcher/index.js";
import { findProgram, program } from "./programs.js";

/** The deadline of every wait. It only ends tests that hang, so it leaves room for a machine that is overloaded. */
export const DEADLINE_MS = 180_000;
const POLL_MS = 250;
/** Most of the programs are written in Go and run briefly, so fewer garbage collections save much of their CPU time. */
const GO_HEAP_GROWTH_PERCENT = "400";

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

const children: LaunchedChild[] = [];
const directories: string[] = [];

/** Has the hooks of this module report and kill a process. */
export function adopt(child: LaunchedChild): void {
  children.push(child);
}

/**
 * A program of another project, in its own process group. On Linux the kernel also kills it if the test's process dies.
 */
export class Child extends LaunchedChild {
  constructor(file: string, args: readonly string[], options: ChildOptions = {}) {
    const { name = basename(file), cwd, env, input, user, orphanSignal = "KILL" } = options;
    const setpriv = user === undefined ? findProgram("setpriv") : program("setpriv");
    const identity = user === undefined ? [] : [`--reuid=${user}`, `--regid=${user}`, "--init-groups"];
    const wrapper = setpriv === undefined ? [] : [setpriv, ...identity, `--pdeathsig=${orphanSignal}`];
    const [command = file, ...rest] = [...wrapper, file, ...args];
    // The programs talk only to loopback, and must not pick up the user's own cluster or proxy from the environment.
    const inherited = Object.entries(process.env).filter(
      ([key]) => !/^(ETCD|KVRAFT|PATRONI|PG|KUBE|VAULT|TRAEFIK|WEED)|_proxy$/i.test(key),
    );
    const variables = { ...Object.fromEntries(inherited), GOGC: GO_HEAP_GROWTH_PERCENT, ...env };
    super(command, rest, { name, cwd, input, env: variables, hasGroup: true });
    adopt(this);
  }

  /** Like `eventually`, but fails at once if this process ends first. */
  until<T>(what: string, probe: () => T | Promise<T>): Promise<Truthy<T>> {
    return whileRunning(this, what, probe);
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
  let cause: unknown;
  const attempt = async (): Promise<T | undefined> => {
    try {
      return (await probe()) || undefined;
    } catch (error) {
      cause = error;
      return undefined;
    }
  };
  const found = await until(DEADLINE_MS, what, attempt, POLL_MS).catch((error: Error) => {
    throw new Error(error.message, { cause });
  });
  return found as Truthy<T>;
}

/** Like `eventually`, but fails at once if `child` ends first. */
export async function whileRunning<T>(
  child: LaunchedChild,
  what: string,
  probe: () => T | Promise<T>,
): Promise<Truthy<T>> {
  const { value } = await eventually(what, async () => {
    if (child.isRunning) {
      const found = await probe();
      return found && { value: found };
    }
    // The child may have done what is awaited just before it ended.
    const last = Promise.resolve().then(probe);
    return { value: await last.catch(() => undefined) };
  });
  if (!value) throw new Error(`the process ended (${await child.ended}) before ${what}\n${child.tail}`);
  return value as Truthy<T>;
}

/** Creates a directory that is removed after the file's last test. */
export function scratchDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "kvraft-judge-"));
  directories.push(directory);
  return directory;
}

beforeEach(({ onTestFailed }) => {
  onTestFailed(() => console.error(children.flatMap((child) => (child.isRunning ? child.tail : [])).join("\n")));
});

afterAll(async () => {
  await Promise.all(children.map((child) => child.kill()));
  for (const directory of directories) rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
});
