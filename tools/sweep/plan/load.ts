// The operations of the ordinary clients: their format in a plan, and their generation from a seed. workload/load.ts
// runs them, and records the history that is checked for linearizability.

import { requiredFields, forkRandom, listOf, oneOf, integer, boolean, type Random } from "../../../runtime/index.js";
import type { HistoryFunction } from "../../../sim/internal.js";
import { chance, pick } from "./random.js";
import { ms, text, type Of } from "./shape.js";

/** The upper bound of a value's size, which is more than a server accepts. */
const MOST_BYTES = 1 << 26;

/**
 * "renew" abandons this Clerk with its operations in flight, and continues with a new one, like a restarted client.
 * "close" does the same, but the Clerk first finishes its operations and closes its session.
 */
const plainKinds = ["get", "read", "put", "append", "putIf", "delete", "renew", "close"] as const;

/**
 * These occur only where answers name their revisions. putFor writes a key that expires. list and deleteRange cover the
 * keys that begin with `key`. A transaction writes to another key, and deletes this one if it is there.
 */
export const REVISED_KINDS = ["putFor", "list", "deleteRange", "transaction"] as const;
const operationKind = oneOf([...plainKinds, ...REVISED_KINDS]);
export type OperationKind = Of<typeof operationKind>;

/** The name of each operation kind in a history. The last two are never recorded. */
export const HISTORY_NAMES: Readonly<Record<OperationKind, HistoryFunction>> = {
  get: "get",
  read: "read",
  put: "put",
  append: "append",
  putIf: "putif",
  delete: "delete",
  putFor: "putfor",
  list: "list",
  deleteRange: "deleterange",
  transaction: "txn",
  renew: "read",
  close: "read",
};

const operation = requiredFields(
  {
    kind: operationKind,
    key: text,
    /** For put, append and putIf; unique in the plan. putIf takes the version this client has seen last. */
    value: text,
    /** Pause before the operation. */
    thinkMs: ms,
    /** The client's timeout for the operation. 0 means none. */
    timeoutMs: ms,
    /** If true, the timeout is enforced by an AbortSignal rather than the call's `timeoutMs`. */
    byAbort: boolean,
    /** Starts the next operation without waiting for this one. */
    pipelined: boolean,
  },
  {
    /** The pause before the operation lasts at least until this time. */
    notBeforeMs: ms,
    /** The value is padded to this length. */
    bytes: integer(1, MOST_BYTES),
    /** For putFor. */
    ttlMs: integer(1, 1e6),
    /** For transaction: the key that it writes. */
    to: text,
    /** A list or deleteRange stops before this key. */
    before: text,
  },
);
export type Operation = Of<typeof operation>;

/** The operations that one client runs in sequence. */
export const clientPlan = requiredFields(
  { operations: listOf(operation, "operations") },
  {
    /** The client begins no operation after this time. Default: it runs all of them. */
    untilMs: ms,
  },
);
export type ClientPlan = Of<typeof clientPlan>;

/** Terminates each string that clients write, so that an appended value can be split again. */
export const MARK = ";";

/** Values of a single byte, for the first writes of a plan. They include neither a digit nor `MARK`. */
const SHORTEST = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

export const MOST_CLIENTS = 5;

/** Weights of the kinds of operations. */
type Mix = Readonly<Partial<Record<OperationKind, number>>>;

export const MIXES: readonly Mix[] = [
  { get: 3, append: 3, put: 1, read: 1, putIf: 1, delete: 0.3 },
  { append: 4, get: 4 },
  { putIf: 3, read: 3, delete: 1 },
  { get: 6, put: 2 },
];

/** A read-only client stays with an isolated leader, because reads are all that such a leader could wrongly serve. */
const READER: Mix = { get: 1 };

/**
 * Generates the clients' operations, enough for a worthwhile run and spread over the chaos phase. `boots` is the number
 * of rounds of a long run. It multiplies the operations, and the keys too, because a key with many writes of unknown
 * outcome is expensive to check.
 */
export function generateClients(random: Random, chaosMs: number, boots = 1): ClientPlan[] {
  const clients = random.int(2, MOST_CLIENTS);
  const keys = random.int(1, 4) * boots;
  const heavy = boots > 1 ? boots : random.next() < 0.02 ? 5 : 1;
  const each = Math.ceil((random.int(10, 32) * heavy) / clients);
  const mix = MIXES[random.int(0, MIXES.length - 1)] as Mix;
  const gaveUpRate = random.next() < 0.5 ? 0.1 : 0;
  const renewRate = random.next() < 0.5 ? 0.05 : 0;
  const pipelinedRate = random.next() < 0.3 ? 0.4 : 0;
  const readerRate = random.next() < 0.5 ? 0.5 : 0;
  const hasShortest = random.next() < 0.05;
  const settings = { chaosMs, keys, each, mix, gaveUpRate, renewRate, pipelinedRate, readerRate, hasShortest };
  return Array.from({ length: clients }, (_, c) => generateClient(forkRandom(random, `client ${c}`), c, settings));
}

/** The parameters from which a client's operations are generated. */
export interface LoadSettings {
  readonly chaosMs: number;
  readonly keys: number;
  /** The number of operations of each client. */
  readonly each: number;
  readonly mix: Mix;
  readonly gaveUpRate: number;
  readonly renewRate: number;
  readonly pipelinedRate: number;
  readonly readerRate: number;
  /** The first values take one byte each. */
  readonly hasShortest?: boolean;
}

export function generateClient(random: Random, client: number, settings: LoadSettings): ClientPlan {
  const { chaosMs, keys, each, gaveUpRate, renewRate, pipelinedRate, readerRate, hasShortest } = settings;
  const mix = random.next() < readerRate ? READER : settings.mix;
  const paceMs = (chaosMs * 0.9) / each;
  const operations: Operation[] = [];
  for (let i = 0; i < each; i++) {
    // Every operation consumes the same amount of randomness, whether or not it uses it.
    const kindRoll = random.next();
    const key = random.int(0, keys - 1);
    const thinkRoll = random.next();
    const gaveUpRoll = random.next();
    const renewRoll = random.next();
    const pipelinedRoll = random.next();
    const limitMs = random.int(1, 600);
    const generated: Operation = {
      kind: kindOf(mix, kindRoll),
      key: `k${key}`,
      value: (hasShortest ? SHORTEST[i * MOST_CLIENTS + client] : undefined) ?? `${client}.${i}${MARK}`,
      // Think times mix bursts and pauses, and average `paceMs`.
      thinkMs: Math.round(paceMs * (thinkRoll < 0.5 ? thinkRoll * 0.4 : thinkRoll * 2.4) * 10) / 10,
      timeoutMs: gaveUpRoll < gaveUpRate ? limitMs : 0,
      byAbort: gaveUpRoll < gaveUpRate / 3,
      pipelined: pipelinedRoll < pipelinedRate || renewRoll < renewRate,
    };
    operations.push(generated);
    if (renewRoll < renewRate) {
      const kind = limitMs % 3 === 0 ? "close" : "renew";
      operations.push({ ...generated, kind, thinkMs: limitMs % 30, timeoutMs: 0, byAbort: false });
    }
  }
  return { operations };
}

function kindOf(mix: Mix, roll: number): OperationKind {
  const weights = Object.entries(mix) as [OperationKind, number][];
  let left = roll * weights.reduce((sum, [, weight]) => sum + weight, 0);
  for (const [kind, weight] of weights) {
    left -= weight;
    if (left < 0) return kind;
  }
  return "get";
}

/** Replaces some operations with multi-key or TTL operations. Reads stay reads. */
export function withRevisedKinds(random: Random, clients: readonly ClientPlan[]): ClientPlan[] {
  const keys = [...new Set(clients.flatMap(({ operations }) => operations.map(({ key }) => key)))];
  const revise = (generated: Operation): Operation => {
    // Every operation consumes the same amount of randomness, whether or not it uses it.
    const luck = random.next();
    const to = pick(random, keys);
    const isWhole = chance(random, 0.5);
    const ttlMs = random.int(20, 1500);
    const { bytes: _, ...small } = generated;
    const range = { ...small, key: "k", ...(!isWhole && { before: to }) };
    switch (generated.kind) {
      case "get":
      case "read":
        return luck < 0.15 ? { ...range, kind: "list" } : generated;
      case "put":
      case "append":
      case "putIf":
        if (luck < 0.15) return { ...generated, kind: "transaction", to };
        if (luck < 0.25) return { ...generated, kind: "putFor", ttlMs };
        return luck < 0.28 ? { ...range, kind: "deleteRange" } : generated;
      default:
        return generated;
    }
  };
  return clients.map((client) => ({ ...client, operations: client.operations.map(revise) }));
}
