// A sample of each method of the Clerk and of each kind of command. The tests of the rules for all calls walk this
// table, so one row subjects a new call to all of them. test/kvraft/samples.test.ts fails if a row is missing.

import { expect } from "vitest";

import { OpKind, type WriteOp } from "../../kvraft/commands.js";
import { StepKind } from "../../kvraft/etcd-commands.js";

/** The key, value and names from which a sample builds its arguments. */
export interface Operands {
  readonly key: string;
  /** An integer, as text. */
  readonly value: string;
  /** A prefix of `key`. */
  readonly prefix: string;
  /** The name of a lock or a job. */
  readonly name: string;
}

export interface CallSample {
  /** The arguments ahead of the options. */
  readonly args: (operands: Operands) => unknown[];
  readonly afterOptions?: readonly unknown[];
  /** The expected result, or an iterator's first item, if `key` is "t/k" and holds "1". */
  readonly result: unknown;
  /** The rights that a user needs to the call's keys. */
  readonly needs: readonly ("read" | "write")[];
  /** Whether `simulateStore` still checks the history of a key after this call. */
  readonly isChecked: boolean;
}

export interface CommandSample {
  /** A command that a store accepts if `key` holds "1". */
  readonly command: (key: string, value: string) => readonly unknown[];
  /** Whether it takes the store's fast path, because its own size bounds its work. */
  readonly isQuick: boolean;
}

const READ = { needs: ["read"], isChecked: true } as const;
const WRITE = { needs: ["write"], isChecked: true } as const;
const LOCK = { needs: ["read", "write"], isChecked: true, result: { token: expect.any(Number) } } as const;

export const ETCD_PUT = [StepKind.put, "k", "2", 0, 0];

/** A method and a kind of command with the same name share a row. */
const SAMPLES: Readonly<Record<string, CallSample | CommandSample | (CallSample & CommandSample)>> = {
  get: { ...READ, args: ({ key }) => [key], result: "1" },
  getJSON: { ...READ, args: ({ key }) => [key], result: 1 },
  read: { ...READ, args: ({ key }) => [key], result: { value: "1" } },
  entry: { ...READ, args: ({ key }) => [key], result: { key: "t/k", value: "1" } },
  delete: { ...WRITE, args: ({ key }) => [key], result: true, command: (key) => [OpKind.delete, key], isQuick: true },
  list: { ...READ, args: ({ prefix }) => [prefix], result: { entries: [{ key: "t/k" }], more: false } },
  scan: { ...READ, args: ({ prefix }) => [prefix], result: { key: "t/k" } },
  put: {
    ...WRITE,
    args: ({ key, value }) => [key, value],
    result: undefined,
    command: (key, value) => [OpKind.put, key, value],
    isQuick: true,
  },
  putJSON: { ...WRITE, args: ({ key, value }) => [key, Number(value)], result: undefined },
  putIf: {
    ...WRITE,
    args: ({ key, value }) => [key, value, 0],
    result: { ok: false },
    command: (key, value) => [OpKind.putIf, key, value, 1],
    isQuick: true,
  },
  append: {
    ...WRITE,
    args: ({ key, value }) => [key, value],
    result: undefined,
    command: (key, value) => [OpKind.append, key, value],
    isQuick: true,
  },
  increment: {
    args: ({ key }) => [key, 2],
    result: 3,
    needs: ["read", "write"],
    isChecked: false,
    command: (key) => [OpKind.increment, key, 1],
    isQuick: true,
  },
  touch: {
    args: ({ key }) => [key, 600_000],
    result: true,
    needs: ["write"],
    isChecked: false,
    command: (key) => [OpKind.touch, key, 7, 1000],
    isQuick: true,
  },
  deleteRange: {
    args: ({ prefix }) => [prefix],
    result: 1,
    needs: ["write"],
    isChecked: false,
    command: (key) => [OpKind.deleteRange, key, "", ""],
    isQuick: false,
  },
  transaction: {
    args: ({ key, value }) => [(tx) => tx.put(key, value)],
    result: undefined,
    needs: ["write"],
    isChecked: false,
    command: (key, value) => [OpKind.transaction, [], [[OpKind.put, key, value]], []],
    isQuick: false,
  },
  compare: {
    args: ({ key, value }) => [[], [["put", key, value]], []],
    result: { ok: true },
    needs: ["write"],
    isChecked: false,
  },
  lease: { ...WRITE, args: () => [], result: { signal: expect.anything() } },
  tryLock: { ...LOCK, args: ({ name }) => [name] },
  lock: { ...LOCK, args: ({ name }) => [name] },
  semaphore: { ...LOCK, args: ({ name }) => [`${name}-permits`, 2] },
  elect: { ...LOCK, args: ({ name, value }) => [name, value] },
  withLock: { ...LOCK, args: ({ name }) => [name], afterOptions: [() => "done"], result: "done" },
  watch: { ...READ, args: ({ prefix }) => [prefix], result: { changes: [{ key: "t/k" }] } },
  follow: { ...READ, args: ({ prefix }) => [prefix], result: { values: expect.any(Map) } },
  observe: { ...READ, args: ({ name }) => [name], result: null },
  every: { ...LOCK, args: ({ name }) => [`${name}-job`, 600_000, () => {}], result: { close: expect.any(Function) } },

  grant: { command: () => [OpKind.grant, 7, 1000], isQuick: false },
  revoke: { command: () => [OpKind.revoke, 7], isQuick: false },
  putFor: { command: (key, value) => [OpKind.putFor, key, value, 7, 1000], isQuick: false },
  expire: { command: () => [OpKind.expire, 1, []], isQuick: false },
  checkpoint: { command: () => [OpKind.checkpoint, 1, 0, []], isQuick: false },
  etcdTxn: { command: () => [OpKind.etcdTxn, [], [ETCD_PUT], []], isQuick: true },
  compact: { command: () => [OpKind.compact, 1], isQuick: false },
  etcdGrant: { command: () => [OpKind.etcdGrant, 7, 1000, ""], isQuick: false },
  etcdRevoke: { command: () => [OpKind.etcdRevoke, 7], isQuick: false },

  // This row stays last, because a test may make all calls on one Clerk.
  close: { args: () => [], result: undefined, needs: [], isChecked: true },
};

const rowsWith = (field: string) => Object.fromEntries(Object.entries(SAMPLES).filter(([, row]) => field in row));

export const CALL_SAMPLES = rowsWith("args") as Readonly<Record<string, CallSample>>;
export const COMMAND_SAMPLES = rowsWith("command") as Readonly<Record<string, CommandSample>>;

/** Returns operands in which the prefix and the lock's name are the key. */
export function onKey(key: string, value = "1"): Operands {
  return { key, value, prefix: key, name: key };
}

/** Returns all arguments of a sample call. `options` are those at the position of its options. */
export function sampleArguments(
  { args, afterOptions = [] }: CallSample,
  operands: Operands,
  ...options: unknown[]
): unknown[] {
  return [...args(operands), ...options, ...afterOptions];
}

export function sampleCommand(kind: string, key = "k", value = "2"): WriteOp {
  return COMMAND_SAMPLES[kind]!.command(key, value) as WriteOp;
}
