// `kvraft lock` and `kvraft elect`, which acquire a distributed lock, run a command, and release the lock, like
// flock(1). Without a command they print the lock's holder. locked-command.ts runs the command's process.

import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

import type { Command } from "commander";

import type { Holder, Lock } from "../../../kvraft/internal.js";
import {
  InvalidArgumentError,
  KvraftError,
  nonEmpty,
  setting,
  TimeoutError,
  integer,
  visible,
  visibleJson,
  visibleLine,
} from "../../../runtime/index.js";
import { addCommand, readFlags, type Texts } from "../command.js";
import { storeFlags, withStore, type StoreContext } from "../store-options.js";
import { Exit, EXIT_CODES_HELP, type Outside } from "../outside.js";
import { checkArguments } from "../value.js";
import { exitCodeOf, runUnder, Signals } from "./locked-command.js";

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

/**
 * This fraction of --ttl remains when the lock is reported lost. No other process can acquire the lock in that time.
 */
const GRACE_FRACTION = 0.1;
/** After this long, the user is told that the command is waiting for the lock. */
const WAIT_NOTICE_MS = 500;

const footer = (name: string): string => `
  kvraft ${name} nightly -- backup.sh --full

The command gets every word after "--". Without "--", kvraft takes the flags above even from the command's arguments,
and warns. It passes on --help, --version and all other flags.

Without a command, it prints the lock's holder. The command gets its fencing token in KVRAFT_TOKEN. Resources that it
changes should reject lower tokens, because a paused kvraft cannot stop it.

It exits with 1 if another process holds the lock until the end of --wait, and with 3 if the cluster does not reply
within --timeout, at the start or at the end of that wait.

If the lock is lost or kvraft is killed, the command gets SIGTERM, and SIGKILL a tenth of --ttl later, before the next
holder starts. Its child processes get the same signals, except in a terminal: there, a script should start its last
program with "exec". The command's exit code is passed on; 126 and 127 mean that it could not be started.
On Windows they are terminated at once, and child processes outlive a kvraft that is killed.
${EXIT_CODES_HELP}`;

/** Adds `lock` and `elect`, which run a command while this process holds a lock. */
export function lockCommands(program: Command, outside: Outside): void {
  const add = (name: "lock" | "elect", flags: typeof lockFlags | typeof electFlags): void =>
    addCommand(program, outside, { name, flags: { ...flags, ...storeFlags }, footer: footer(name) }, (texts, args) => {
      checkArguments(args);
      const [lock = "", ...command] = args;
      if (command[0] === "") throw new InvalidArgumentError('the command is empty; name a program after "--"');
      const use = (reached: StoreContext): Promise<number> =>
        command.length === 0 ? show(reached, lock, texts, outside) : hold(reached, lock, command, texts, outside);
      // A lock may wait long, so it must not take one of the connections that a node reserves for operators
      // (`useReserve`).
      return withStore(texts, outside, use, { useReserve: false, mayCreate: command.length > 0 });
    });
  add("lock", lockFlags);
  add("elect", electFlags);
}

/** Says why the cluster does not reply. All nodes may be connected and still have no leader. */
const reasonOf = (client: StoreContext["client"]): string =>
  client.describeOutage() || 'no leader replied; see "kvraft status"';

/** Returns the lock's holder. @throws TimeoutError if the cluster does not reply within --timeout. */
async function holderOf({ client, limits }: StoreContext, name: string, signal?: AbortSignal): Promise<Holder | null> {
  const over = AbortSignal.timeout(limits.timeoutMs);
  const stop = signal === undefined ? over : AbortSignal.any([over, signal]);
  try {
    for await (const holder of client.clerk.observe(name, { signal: stop })) return holder;
  } catch (error) {
    if (!over.aborted) throw error;
  }
  throw new TimeoutError(`no answer within ${limits.timeoutMs} ms. ${reasonOf(client)}`, false);
}

async function show(context: StoreContext, name: string, texts: Texts, outside: Outside): Promise<number> {
  const holder = await holderOf(context, name);
  if (texts["json"]) {
    outside.out(visible(`${JSON.stringify(holder)}\n`));
  } else if (holder === null) {
    outside.err(`the lock ${visibleJson(name)} is not held\n`);
  } else {
    outside.out(`${visibleLine(holder.value || "(a lock without a name)")}, token ${holder.token}\n`);
  }
  return holder === null ? Exit.no : Exit.ok;
}

async function hold(
  context: StoreContext,
  name: string,
  command: readonly string[],
  texts: Texts,
  outside: Outside,
): Promise<number> {
  const { ttl, wait, value = `${hostname()} (process ${process.pid})` } = readFlags(electFlags, texts);
  const signals = new Signals();
  const say = (text: string): void => outside.err(`kvraft: ${visibleLine(text)}\n`);
  let lock: Lock | null = null;
  try {
    lock = await acquire(context, name, { value, ttlMs: ttl, signal: signals.stop }, wait ?? Infinity, say);
    // `signals.first` is the first termination signal that has arrived, or null.
    if (signals.first === null && lock !== null) {
      return await runUnder(lock, command, ttl * GRACE_FRACTION, signals, say);
    }
  } catch (error) {
    if (lock !== null || signals.first === null || !(error instanceof KvraftError)) throw error;
  } finally {
    signals.close();
    // If the cluster does not reply, the lease expires instead.
    if (lock !== null) await Promise.race([lock.release(), sleep(context.limits.timeoutMs, null, { ref: false })]);
  }
  if (signals.first !== null) return exitCodeOf(signals.first);
  say(
    wait === 0
      ? `the lock ${visibleJson(name)} is held by another process`
      : `did not get the lock ${visibleJson(name)} within ${wait} ms`,
  );
  return Exit.no;
}

/**
 * Returns the lock, or null if another process has held it for `waitMs`.
 * @throws TimeoutError if the cluster does not reply within --timeout, at the start or at the end of the wait.
 */
async function acquire(
  context: StoreContext,
  name: string,
  { value, ...options }: { readonly value: string; readonly ttlMs: number; readonly signal: AbortSignal },
  waitMs: number,
  say: (text: string) => void,
): Promise<Lock | null> {
  const { clerk } = context.client;
  const deadline = performance.now() + waitMs;
  // The first attempt does not wait, so that a cluster that is down is reported after --timeout, and not after --wait.
  const lock = await clerk.tryLock(name, { ...options, value, ...context.limits });
  const timeoutMs = Math.ceil(deadline - performance.now());
  if (lock !== null || timeoutMs <= 0) return lock;
  const timer = setTimeout(() => say(`waiting for the lock ${visibleJson(name)} ...`), WAIT_NOTICE_MS);
  try {
    return await clerk.elect(name, value, { ...options, ...(timeoutMs < Infinity && { timeoutMs }) });
  } catch (error) {
    if (!(error instanceof TimeoutError)) throw error;
  } finally {
    clearTimeout(timer);
  }
  // The cluster may have fallen silent since the last keep-alive, and that must not be reported as a held lock.
  await holderOf(context, name, options.signal);
  return null;
}
