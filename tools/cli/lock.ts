import { spawn, type ChildProcess } from "node:child_process";
import { constants, hostname } from "node:os";
import { isatty } from "node:tty";

import type { Command } from "commander";

import { InvalidArgumentError, KvraftError, nonEmpty, setting, TimeoutError, integer } from "../../runtime/index.js";
import type { Holder, Lock } from "../../kvraft/internal.js";
import { addCommand, readFlags, type Texts } from "./command.js";
import { clientFlags, withClient, type ClientContext } from "./options.js";
import { Exit, EXIT_CODES_HELP, type Outside } from "./outside.js";
import { checkArguments } from "./value.js";
import { visible } from "./visible.js";

const MAX_MS = 2 ** 31 - 1;
const lockFlags = {
  ttl: setting(
    integer(1000, MAX_MS, "milliseconds"),
    15_000,
    "<ms>",
    "lease TTL; the lock is released this long after this machine dies",
  ),
  wait: setting(
    integer(0, MAX_MS, "milliseconds"),
    undefined,
    "<ms>",
    "give up after this time; 0 does not wait (default: wait forever)",
  ),
};
const electFlags = {
  value: setting(
    nonEmpty,
    undefined,
    "<text>",
    "value that observers see for the leader (default: host name and process id)",
  ),
  ...lockFlags,
};

/** This fraction of --ttl remains when the lock is reported lost. No other process can acquire the lock in that time. */
const GRACE_FRACTION = 0.1;
/** After this long, the user is told that the command is waiting for the lock. */
const WAIT_NOTICE_MS = 500;
/** The exit codes that shells use for the same cases. */
const NOT_EXECUTABLE = 126;
const NOT_FOUND = 127;
const BY_SIGNAL = 128;

const footer = (name: string): string => `
  kvraft ${name} nightly -- backup.sh --full

Without a command, it prints the lock's holder. The command gets its fencing token in KVRAFT_TOKEN. Resources that it
changes should reject lower tokens, because a paused kvraft cannot stop it.

If the lock is lost or kvraft is killed, the command gets SIGTERM, and SIGKILL a tenth of --ttl later, before the next
holder starts. Its child processes get the same signals, except in a terminal: there, a script should start its last
program with "exec". The command's exit code is passed on; 126 and 127 mean that it could not be started.
${EXIT_CODES_HELP}`;

/** Adds `lock` and `elect`, which run a command while this process holds a lock. */
export function lockCommands(program: Command, outside: Outside): void {
  const add = (name: string, description: string, flags: typeof lockFlags | typeof electFlags): void =>
    addCommand(
      program,
      outside,
      { usage: `${name} <name> [command...]`, description, flags: { ...flags, ...clientFlags }, footer: footer(name) },
      (texts, args) => {
        checkArguments(args);
        const [lock = "", ...command] = args;
        if (command[0] === "") throw new InvalidArgumentError('the command is empty; name a program after "--"');
        return withClient(texts, outside, (reached) =>
          command.length === 0 ? show(reached, lock, texts, outside) : hold(reached, lock, command, texts, outside),
        );
      },
    );
  add("lock", "run a command while holding a distributed lock", lockFlags);
  add("elect", "run a command while this process is the elected leader, which others can observe", electFlags);
}

async function show({ client, limits }: ClientContext, name: string, texts: Texts, outside: Outside): Promise<number> {
  const over = AbortSignal.timeout(limits.timeoutMs);
  let holder: Holder | null = null;
  try {
    for await (holder of client.clerk.observe(name, { signal: over })) break;
  } catch (error) {
    throw over.aborted ? new TimeoutError(`no answer within ${limits.timeoutMs} ms`, false) : error;
  }
  if (texts["json"]) outside.out(visible(`${JSON.stringify(holder)}\n`));
  else if (holder === null) outside.err(visible(`the lock "${name}" is not held\n`));
  else outside.out(visible(`${holder.value || "(a lock without a name)"}, token ${holder.token}\n`));
  return holder === null ? Exit.no : Exit.ok;
}

async function hold(
  { client }: ClientContext,
  name: string,
  command: readonly string[],
  texts: Texts,
  outside: Outside,
): Promise<number> {
  const { ttl, wait, value = `${hostname()} (process ${process.pid})` } = readFlags(electFlags, texts);
  const signals = new Signals();
  const say = (text: string): void => outside.err(`kvraft: ${visible(text)}\n`);
  const timer = setTimeout(() => say(`waiting for the lock "${name}" ...`), WAIT_NOTICE_MS);
  const options = { ttlMs: ttl, signal: signals.stop };
  let lock: Lock | null = null;
  try {
    if (wait === 0) lock = await client.clerk.tryLock(name, { ...options, value });
    else lock = await client.clerk.elect(name, value, { ...options, ...(wait !== undefined && { timeoutMs: wait }) });
    clearTimeout(timer);
    if (signals.first === null && lock !== null)
      return await runUnder(lock, command, ttl * GRACE_FRACTION, signals, say);
  } catch (error) {
    const isEnd = error instanceof KvraftError && (error.code === "TIMEOUT" || error.code === "ABORTED");
    if (lock !== null || !isEnd) throw error;
  } finally {
    clearTimeout(timer);
    signals.close();
    await lock?.release();
  }
  if (signals.first !== null) return BY_SIGNAL + constants.signals[signals.first];
  say(
    wait === 0 ? `the lock "${name}" is held by another process` : `did not get the lock "${name}" within ${wait} ms`,
  );
  return Exit.no;
}

/** In a terminal the command must stay in the foreground process group, so that Ctrl-C and job control reach it. */
const isInTerminal = [0, 1, 2].some((descriptor) => isatty(descriptor));
/** How often to check whether the command's child processes have exited. */
const POLL_INTERVAL_MS = 20;

/** Runs the command while the lock is held, and resolves to its exit code. */
function runUnder(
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
    const child = spawn(file, args, { stdio: "inherit", detached, env });
    if (child.pid !== undefined) watchdog?.stdin?.write(`${detached ? -child.pid : child.pid}\n`);
    /** Sends a signal to the command or its process group. Returns false if no process is left. */
    const kill = (signal: NodeJS.Signals | 0): boolean => {
      try {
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
    if (lock.signal.aborted) onLost();
    else lock.signal.addEventListener("abort", onLost);
    signals.pass = (signal) => void kill(signal);
    child.once("error", (error: NodeJS.ErrnoException) => {
      lock.signal.removeEventListener("abort", onLost);
      if (error.syscall?.startsWith("spawn") !== true) return reject(error);
      say(`${file} cannot be started (${error.code})`);
      resolve(error.code === "ENOENT" ? NOT_FOUND : NOT_EXECUTABLE);
    });
    child.once("exit", (code, signal) => {
      lock.signal.removeEventListener("abort", onLost);
      const ended = code ?? BY_SIGNAL + constants.signals[signal as NodeJS.Signals];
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

/**
 * Starts a shell that stops the command if this process dies. It reads a process or group id, and then waits for our end of the
 * pipe to close. Returns null on Windows, which terminates the children of a Node.js process automatically.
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
class Signals {
  first: NodeJS.Signals | null = null;
  pass: ((signal: NodeJS.Signals) => void) | null = null;
  readonly #stop = new AbortController();
  readonly #listener = (signal: NodeJS.Signals): void => {
    this.first ??= signal;
    // A terminal sends SIGINT to the whole foreground process group, so the command already has it.
    if (this.pass === null) this.#stop.abort();
    else if (signal !== "SIGINT" || !isInTerminal) this.pass(signal);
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

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
