// Workers are simulated clients that use locks, leases and transactions, and watchers are those that watch. This file
// has their format in a plan, and generates them. ../workload/ runs them.

import { requiredFields, listOf, number, oneOf, integer, boolean, type Random } from "../../../runtime/index.js";
import { chance, pick } from "./random.js";
import { kinds, ms, text, type Of } from "./shape.js";

const ttlMs = integer(1, 1e6);

/**
 * A fault that hits a worker's process `afterMs` into a task: the process crashes, pauses, or is cut off from the
 * servers.
 */
const clientFault = requiredFields({ kind: oneOf(["dies", "sleeps", "cutOff"]), afterMs: ms, forMs: ms });

/** Each task begins after `thinkMs`, and is abandoned after `timeoutMs`. A timeout of 0 means none. */
const every = { thinkMs: ms, timeoutMs: ms };
/** The optional fields of every task. */
const may = { trouble: clientFault };

const amount = integer(-1e6, 1e6);

/** One call in the transaction of a sale, or a series of calls. */
const saleStep = kinds(
  "kind",
  {
    increment: { key: text, by: amount },
    get: { key: text },
    put: { key: text, value: amount },
    delete: { key: text },
    deleteRange: { prefix: text },
    /**
     * Makes `count` increments by 1, which go round `keys` numbered keys with this prefix. With `value`, it puts that.
     */
    spread: { prefix: text, keys: integer(1, 9000), count: integer(1, 9000) },
  },
  { increment: { atLeast: amount, atMost: amount, ttlMs }, deleteRange: { after: text }, spread: { value: amount } },
);
export type SaleStep = Of<typeof saleStep>;

const task = kinds(
  "kind",
  {
    /**
     * Holds one of `places` permits for a while and uses the protected resource. If `isPatient` is true, it waits in
     * the queue.
     */
    lock: { ...every, name: text, places: integer(1, 100), ttlMs, holdMs: ms, isPatient: boolean },
    /** Moves money between two accounts, in a transaction that also records the transfer's number. */
    transfer: { ...every, from: text, to: text },
    /** Runs `atOnce` transactions on one Clerk. Each has these steps on keys below "account/", and stores an order. */
    sale: { ...every, atOnce: integer(1, 100), steps: listOf(saleStep, "steps") },
    /** Reads all keys with this prefix at one revision, in pages of `limit` keys. 0 means as many as fit. */
    list: { ...every, prefix: text, limit: integer() },
    /** Puts a key with this TTL. 0 means that the key never expires. */
    expire: { ...every, key: text, ttlMs: integer(0, 1e6) },
    /** Puts keys that exist as long as the worker renews their lease. */
    attach: { ...every, keys: listOf(text, "keys"), ttlMs, holdMs: ms },
  },
  { lock: may, transfer: may, sale: may, list: may, expire: may, attach: may },
);
export type Task = Of<typeof task>;

/** A client that runs its tasks in sequence. `rate` is the speed of its clock. */
export const worker = requiredFields({ rate: number(0.1, 10), errands: listOf(task, "errands") });
export type WorkerPlan = Of<typeof worker>;

/** A client that watches until the end of the run. */
export const watcher = requiredFields({
  prefix: text,
  /** If true, the watch starts at the first revision, and otherwise at the current one. */
  isFromStart: boolean,
  hearsProgress: boolean,
  /** The time that the watcher spends on each item. */
  paceMs: ms,
  /** The watcher stops after a while, and later resumes where it left off. With `dies`, its process crashes. */
  breaks: listOf(requiredFields({ afterMs: ms, awayMs: ms, dies: boolean }), "breaks"),
});
export type WatcherPlan = Of<typeof watcher>;

/** The key prefixes of accounts and of expiring keys. */
export const ACCOUNTS = "account/";
export const EPHEMERAL_KEYS = "passing/";
/** The prefix of keys that only one worker writes. */
const OWN = "own/";

/** Generates the fields that every task has: its pause of up to `paceMs`, its timeout, and perhaps a client fault. */
export function generateTaskTimes(random: Random, paceMs: number): Pick<Task, "thinkMs" | "timeoutMs" | "trouble"> {
  const thinkMs = random.int(0, Math.round(paceMs));
  const timeoutMs = chance(random, 0.15) ? random.int(1, 1500) : 0;
  const kind = pick(random, ["dies", "sleeps", "cutOff"] as const);
  const struck = { trouble: { kind, afterMs: random.int(0, 400), forMs: random.int(100, 3000) } };
  return { thinkMs, timeoutMs, ...(chance(random, 0.25) && struck) };
}

export function generateWorkers(random: Random, chaosMs: number): WorkerPlan[] {
  const count = random.int(2, 4);
  const each = random.int(3, 7);
  const paceMs = (chaosMs * 0.8) / each;
  const names = random.int(1, 2);
  const places = pick(random, [1, 1, 1, 2]);
  const locks = pick(random, [0.3, 0.6, 0.9]);
  const generateTask = (who: number): Task => {
    const common = generateTaskTimes(random, paceMs);
    if (chance(random, locks)) {
      const name = `l${random.int(1, names)}`;
      const times = { ttlMs: random.int(300, 1500), holdMs: random.int(0, 600) };
      return { kind: "lock", ...common, name, places, ...times, isPatient: places > 1 || chance(random, 0.85) };
    }
    const roll = random.next();
    const account = (): string => `${ACCOUNTS}${random.int(0, 3)}`;
    if (roll < 0.5) return { kind: "transfer", ...common, from: account(), to: account() };
    if (roll < 0.8) {
      const which = random.int(0, 2);
      const forMs = chance(random, 0.3) ? 0 : random.int(50, 1500);
      if (roll < 0.7) return { kind: "expire", ...common, key: `${EPHEMERAL_KEYS}${which}`, ttlMs: forMs };
      const keys = Array.from({ length: which + 1 }, (_, i) => `${OWN}${who}/${i}`);
      return { kind: "attach", ...common, keys, ttlMs: 300 + forMs, holdMs: forMs };
    }
    return { kind: "list", ...common, prefix: pick(random, ["", ACCOUNTS, "k"]), limit: random.int(0, 3) };
  };
  return Array.from({ length: count }, (_, who) => ({
    rate: 0.97 + random.int(0, 6) / 100,
    errands: Array.from({ length: each }, () => generateTask(who)),
  }));
}

export function generateWatchers(random: Random, chaosMs: number): WatcherPlan[] {
  return Array.from({ length: random.int(1, 3) }, () => ({
    prefix: pick(random, ["", "k", "k0", ACCOUNTS, EPHEMERAL_KEYS, "locks/"]),
    isFromStart: chance(random, 0.5),
    hearsProgress: chance(random, 0.6),
    paceMs: pick(random, [0, 0, 5, 100]),
    breaks: Array.from({ length: random.int(0, 3) }, () => ({
      afterMs: random.int(0, Math.round(chaosMs / 2)),
      awayMs: random.int(0, 800),
      dies: chance(random, 0.5),
    })),
  }));
}
