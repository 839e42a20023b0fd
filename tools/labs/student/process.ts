// Starts the child process (child.ts) in which the lab tester runs a student's code, and limits its memory. A hand-in
// also gets fewer permissions.

import { spawn, type ChildProcess } from "node:child_process";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import inspector from "node:inspector";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { fileURLToPath } from "node:url";

import { MESSAGE_FD, type Message, type Order } from "./job.js";
import { STACK_KB } from "./work.js";

const HEAP_MB = 2048;
/** The heap's limit does not cover byte arrays, so the size of the whole process has a limit too. */
const RESIDENT_MB = HEAP_MB + 512;
const MEMORY_POLL_MS = 100;
/**
 * The variables that Node needs to start. A hand-in's process gets no others, because they may hold the grader's
 * secrets.
 */
const NEEDED_VARIABLES = ["NODE_OPTIONS", "NODE_PATH", "SystemRoot", "LD_LIBRARY_PATH"];

/** How a test process has ended. */
export type Ending =
  | { readonly type: "exit"; readonly how: string }
  | { readonly type: "memory" }
  /** The command line or the operating system has killed it, or it could not start. */
  | { readonly type: "stopped"; readonly why: string };

/**
 * A child process that waits for its order (the tests to run). It can thus start up while the student's files are
 * compiled.
 */
export class TestProcess {
  readonly #isGraded: boolean;
  readonly #child: ChildProcess;
  readonly #ended: Promise<Ending>;
  #ending: Ending | undefined;

  constructor(isGraded = false) {
    this.#isGraded = isGraded;
    const path = fileURLToPath(new URL("./child.js", import.meta.url));
    const flags = [`--max-old-space-size=${HEAP_MB}`, `--stack-size=${STACK_KB}`, ...(isGraded ? confinement() : [])];
    const env = isGraded ? Object.fromEntries(NEEDED_VARIABLES.map((name) => [name, process.env[name]])) : process.env;
    const child = spawn(process.execPath, [...inheritedFlags(isGraded), ...flags, path], {
      stdio: ["pipe", "pipe", "pipe", "pipe"],
      env,
    });
    this.#child = child;
    // The process may end before it has read its order. Its ending then says why.
    child.stdin?.on("error", () => {});
    child.on("error", ({ message }) => this.stop(`the test process cannot start: ${message}`));
    this.#ended = new Promise((resolve) => {
      child.once("close", (code, signal) => resolve(this.#ending ?? endingOf(code, signal)));
    });
  }

  /** Passes on the tester's messages until the process has ended. */
  async run(order: Omit<Order, "token" | "isGraded">, onMessage: (message: Message) => void): Promise<Ending> {
    const { stdin, stdout, stderr, stdio } = this.#child;
    // A process that the system could not even create has no pipes.
    if (!stdin || !stdout || !stderr) return this.#ended;
    const token = randomUUID();
    createInterface({ input: stdio[MESSAGE_FD] as Readable }).on("line", (line) => {
      const message = line.startsWith(token) ? parsed(line.slice(token.length)) : null;
      if (message !== null) onMessage(message);
    });
    stdout.setEncoding("utf8").on("data", (text: string) => onMessage({ type: "output", text }));
    stderr.setEncoding("utf8").on("data", (text: string) => {
      if (/<--- Last few GCs|out of memory|invalid (array length|table size|size error)/i.test(text)) {
        this.#end({ type: "memory" });
      }
      if (this.#ending === undefined) onMessage({ type: "output", text });
    });
    stdin.end(JSON.stringify({ ...order, token, isGraded: this.#isGraded } satisfies Order));
    const poll = setInterval(() => {
      if (residentMb(this.#child.pid) > RESIDENT_MB) this.#end({ type: "memory" });
    }, MEMORY_POLL_MS);
    return this.#ended.finally(() => clearInterval(poll));
  }

  stop(why: string): void {
    this.#end({ type: "stopped", why });
  }

  #end(ending: Ending): void {
    this.#ending ??= ending;
    this.#child.kill("SIGKILL");
  }
}

/**
 * Returns this process's flags for a test process. With `--inspect`, this process gives up the visualizer's port,
 * because the code to debug runs in the test process. Hand-ins run side by side, and get no inspector.
 */
function inheritedFlags(isGraded: boolean): string[] {
  const isInspect = (flag: string): boolean => /^--inspect(-brk|-wait)?(=|$)/.test(flag);
  if (isGraded) return process.execArgv.filter((flag) => !isInspect(flag));
  const fromEnvironment = process.env["NODE_OPTIONS"]?.split(" ") ?? [];
  if ([...process.execArgv, ...fromEnvironment].some(isInspect)) inspector.close();
  return process.execArgv;
}

/**
 * Node's permission model is a second barrier behind the frozen globals of lockdown.ts: it forbids writing files and
 * starting processes.
 */
function confinement(): string[] {
  const model = process.allowedNodeEnvironmentFlags.has("--permission") ? "--permission" : "--experimental-permission";
  return [model, "--allow-fs-read=*", "--disallow-code-generation-from-strings", "--no-warnings"];
}

function endingOf(code: number | null, signal: NodeJS.Signals | null): Ending {
  const isFromOutside = signal !== null && ["SIGKILL", "SIGTERM", "SIGINT", "SIGHUP"].includes(signal);
  if (isFromOutside) return { type: "stopped", why: `the test process was killed by ${signal}` };
  return { type: "exit", how: signal ?? `exit code ${code}` };
}

/** Returns null for the incomplete last line of a process that was killed. */
function parsed(json: string): Message | null {
  try {
    return JSON.parse(json) as Message;
  } catch {
    return null;
  }
}

/** Returns 0 if the size is unknown, as on all systems but Linux. */
function residentMb(pid: number | undefined): number {
  try {
    const [, kilobytes = 0] = /^VmRSS:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8")) ?? [];
    return Number(kilobytes) / 1024;
  } catch {
    return 0;
  }
}
