// The format of a history: the record of the clients' calls and results that the linearizability checker reads, as in
// Jepsen. (The store's past revisions, also called its history, are unrelated.) This file has the event types, their
// validation, and the `HistoryRecorder` with which a test writes a history.

import { errorWithCode, isCount } from "../runtime/index.js";

/**
 * The kind of an operation. `HistoryEvent` has a table of them all.
 *
 * `read` is a get that also returns the key's version, and `putif` is a put that requires a certain version. A key's
 * version grows by 1 with each write. A new key starts at version 1 until the store has deleted some key. From then on
 * it may start higher, so that a key that is deleted and created again never repeats a version.
 */
export type HistoryFunction =
  | "get"
  | "put"
  | "append"
  | "cas"
  | "delete"
  | "read"
  | "putif"
  // These need histories whose answers name their revisions.
  | "putfor"
  | "list"
  | "deleterange"
  | "txn"
  | "others";

/** `invoke` starts an operation and the other types end it. `info` means that the outcome is unknown. */
export type HistoryEventType = "invoke" | "ok" | "fail" | "info";

/** The argument or result of an operation. `HistoryEvent` lists the shape for each kind of operation. */
export type HistoryValue =
  | string
  | boolean
  | null
  | readonly [expected: string | null, value: string | null]
  | { readonly value: string | null; readonly version: number }
  | { readonly ok: boolean; readonly version: number }
  | { readonly value: string; readonly ttlMs: number }
  | number
  | HistoryRange
  | HistoryList
  | readonly HistoryStep[];

/** The indexes in the tuple `[expected, value]` of a cas. */
export const HistoryValueAt = { expected: 0, value: 1 } as const;

/** A range of the keys with a prefix. `after` and `before` are exclusive bounds, and `from` is inclusive. */
export interface HistoryRange {
  readonly after?: string;
  readonly from?: string;
  readonly before?: string;
  /** The revision at which the list reads the store. */
  readonly at?: number;
}

/**
 * The result of a list, in key order. Values are null in a keys-only list. `more` is true if the range has further
 * keys.
 */
export interface HistoryList {
  readonly entries: readonly (readonly [key: string, value: string | null, version: number])[];
  readonly more: boolean;
}

/**
 * One step of a transaction, in Jepsen's notation: "r" read the value and "w" writes it. Null means that the key is
 * absent.
 */
export type HistoryStep = readonly ["r" | "w", key: string, value: string | null];

/** The indexes in a `HistoryStep`. */
export const HistoryStepAt = { key: 1, value: 2 } as const;

/**
 * One line of a history, in the shape of Jepsen's.
 *
 * | f      | value of the invocation      | value of the "ok"                                               |
 * |--------|------------------------------|-----------------------------------------------------------------|
 * | get    | -                            | the string read, or null if the key was absent                  |
 * | put    | text                         | -                                                               |
 * | append | text                         | -                                                               |
 * | cas    | [expected, new]              | -                                                               |
 * | delete | -                            | whether the key existed; omit it if that is not known           |
 * | read   | -                            | { value, version }, or null if the key was absent               |
 * | putif  | { value, version } (0 = new) | { ok, version }: the new version, or the stored one (0 = none)  |
 *
 * A key starts absent. An operation can end in three ways:
 *
 * - "ok" means that it happened.
 * - "fail" means that it certainly had no effect. For a cas without an `error`, it also means that the key held another
 *   value.
 * - "info" means that it may take effect at any later time, or never. The same holds if it has no completion. After an
 *   "info", the client must go on under a new process number.
 *
 * A result may include the store's `revision`: the one that a write created or that a read saw. Revisions count all
 * changes of the store, starting at 1. If one result includes a revision, all must. Such a history supports more
 * operations:
 *
 * | f           | key    | value of the invocation         | value of the "ok"                                     |
 * |-------------|--------|---------------------------------|-------------------------------------------------------|
 * | putfor      | key    | { value, ttlMs }                | - (the key may expire until it is written again)      |
 * | list        | prefix | { after?, from?, before?, at? } | { entries: [[key, value, version], ...], more }       |
 * | deleterange | prefix | { from?, before? }              | how many keys there were                              |
 * | txn         | ""     | its steps, or nothing           | [["r", key, value read], ["w", key, new value], ...]  |
 * | others      | prefix | -                               | never: an unrecorded client writes keys of the prefix |
 *
 * `others` is no real call. Invoke it and never complete it, to declare that clients outside the history write the keys
 * with that prefix.
 *
 * A txn may be invoked without steps, because they are often known only once it has run. If such a txn ends in "info",
 * that event must list the steps that it may have carried out.
 */
export interface HistoryEvent {
  readonly process: number;
  readonly type: HistoryEventType;
  /** The kind of operation. Jepsen calls it the function. */
  readonly f: HistoryFunction;
  readonly key: string;
  readonly value?: HistoryValue | undefined;
  readonly revision?: number | undefined;
  /** The reason for a "fail". A cas that fails with an error did not happen, and says nothing about the key's value. */
  readonly error?: unknown;
  /** Nanoseconds since an arbitrary origin. Events with equal times keep their order. */
  readonly time: number;
}

/** Thrown for a malformed history. Code `BAD_HISTORY`; the message names the line or event, and the field. */
export class HistoryError extends errorWithCode("BAD_HISTORY") {
  static kvraftName = "HistoryError";
}

const FUNCTIONS = "get put append cas delete read putif putfor list deleterange txn others".split(" ");
const TYPES = ["invoke", "ok", "fail", "info"];

type JsonObject = Record<string, unknown>;

const isText = (value: unknown): boolean => typeof value === "string";
const isTextOrNull = (value: unknown): boolean => typeof value === "string" || value === null;
const isNothing = (value: unknown): boolean => value === undefined || value === null;
const isObject = (value: unknown): value is JsonObject => typeof value === "object" && value !== null;

const isListOf = (value: unknown, isElement: (element: unknown[]) => boolean): boolean =>
  Array.isArray(value) && value.every((element) => Array.isArray(element) && isElement(element));
const isSteps = (value: unknown): boolean =>
  isListOf(value, ([kind, key, found]) => (kind === "r" || kind === "w") && isText(key) && isTextOrNull(found));
const isRange = (value: unknown): boolean =>
  isNothing(value) ||
  (isObject(value) &&
    [value["after"], value["from"], value["before"]].every((one) => one === undefined || isText(one)) &&
    (value["at"] === undefined || isCount(value["at"])));

interface Shape {
  readonly is: (value: unknown) => boolean;
  /** Describes the valid values. An error message prints it after "expected". */
  readonly words: string;
}

/** The required shape of an invocation's value, by function. Functions that are not listed accept any value. */
const ARGUMENT_SHAPES: Partial<Record<HistoryFunction, Shape>> = {
  put: { is: isTextOrNull, words: "the string to store, or null to make the key absent" },
  append: { is: isText, words: "the string to append" },
  cas: {
    is: (value) => Array.isArray(value) && value.length === 2 && value.every(isTextOrNull),
    words: "[expected, new], each a string or null",
  },
  putif: {
    is: (value) => isObject(value) && isText(value["value"]) && isCount(value["version"]),
    words: "{ value, version } with a string and an integer, 0 = create",
  },
  putfor: {
    is: (value) => isObject(value) && isText(value["value"]) && isCount(value["ttlMs"]),
    words: "{ value, ttlMs } with a string and an integer",
  },
  list: { is: isRange, words: "{ after, from, before, at } with strings and a revision, or nothing" },
  deleterange: { is: isRange, words: "{ from, before } with strings, or nothing" },
  txn: { is: (value) => isNothing(value) || isSteps(value), words: 'a list of ["r" or "w", key, value], or nothing' },
};

/** The required shape of the value of an "ok", by function. */
const RESULT_SHAPES: Partial<Record<HistoryFunction, Shape>> = {
  get: { is: isTextOrNull, words: "the string read, or null if the key was absent" },
  delete: {
    is: (value) => typeof value === "boolean" || isNothing(value),
    words: "whether the key existed, or null if that is not known",
  },
  read: {
    is: (value) => value === null || (isObject(value) && isText(value["value"]) && isCount(value["version"])),
    words: "{ value, version }, or null if the key was absent",
  },
  putif: {
    is: (value) => isObject(value) && typeof value["ok"] === "boolean" && isCount(value["version"]),
    words: "{ ok, version } with a boolean and an integer",
  },
  list: {
    is: (value) =>
      isObject(value) &&
      typeof value["more"] === "boolean" &&
      isListOf(value["entries"], ([key, found, version]) => isText(key) && isTextOrNull(found) && isCount(version)),
    words: "{ entries, more } with a list of [key, value, version] and a boolean",
  },
  deleterange: { is: isCount, words: "how many keys there were" },
  txn: { is: isSteps, words: 'a list of ["r" or "w", key, value]' },
};

/** Formats an invalid value for an error message, truncating it if it is long. */
export function show(value: unknown): string {
  const text = JSON.stringify(value) ?? String(value);
  return text.length <= 60 ? text : `${text.slice(0, 57)}...`;
}

/** Throws a HistoryError that begins with `where` ("line 3") unless `event` is well formed. */
export function validateEvent(event: unknown, where: string): asserts event is HistoryEvent {
  const wrong = (field: string, value: unknown, expected: string): HistoryError =>
    new HistoryError(`${where}: ${field} is ${show(value)}, expected ${expected}`);
  if (!isObject(event) || Array.isArray(event)) throw wrong("the event", event, "an object");

  const { process, type, f, key, value, time } = event;
  if (!isCount(process)) throw wrong("process", process, "a non-negative integer");
  if (!TYPES.includes(type as string)) throw wrong("type", type, `one of ${TYPES.join(", ")}`);
  if (!FUNCTIONS.includes(f as string)) throw wrong("f", f, `one of ${FUNCTIONS.join(", ")}`);
  if (typeof key !== "string") throw wrong("key", key, "a string");
  if (event["revision"] !== undefined && (type === "invoke" || !isCount(event["revision"]))) {
    throw wrong("revision", event["revision"], type === "invoke" ? "none before the answer" : "an integer");
  }
  if (!Number.isFinite(time)) throw wrong("time", time, "a number of nanoseconds");

  if (type === "fail" || type === "info") return;
  const shapes = type === "invoke" ? ARGUMENT_SHAPES : RESULT_SHAPES;
  const shape = shapes[f as HistoryFunction];
  if (shape && !shape.is(value)) throw wrong(`value of ${type as string} ${f as string}`, value, shape.words);
}

/** Identifies an operation in flight. Pass it to `ok`, `fail` or `info` of the recorder that returned it. */
export type HistoryToken = HistoryEvent & { readonly type: "invoke" };

/**
 * A further listener for the recorded operations, such as a RunRecorder.
 * @inline
 */
interface OperationLog {
  /**
   * Logs an invocation, and returns the number to pass to `return`. A log numbers servers from 0 up and clients from -1
   * down, so `client` is -1 for caller 0, -2 for caller 1, and so on.
   */
  invoke(client: number, process: number, f: HistoryFunction, key: string, value?: HistoryValue): number;
  return(operation: number, type: "ok" | "fail" | "info", value?: HistoryValue): void;
}

/**
 * Records client operations as a history for `checkLinearizable`. `clock.now()` must return milliseconds.
 *
 * A caller may keep its process number: after an `info` the recorder switches to a fresh number, as the format
 * requires. An operation that is never completed also counts as an unknown outcome, but its process must not invoke
 * again.
 */
export class HistoryRecorder {
  readonly events: HistoryEvent[] = [];
  readonly #clock: { now(): number };
  /**
   * A "caller" is the number that the test passes to `invoke`. This maps each caller to its current process number in
   * the events, which changes after each `info`.
   */
  readonly #processOf = new Map<number, number>();
  /** The caller of every process number that has been assigned. */
  readonly #callerOf = new Map<number, number>();
  readonly #log: OperationLog | undefined;
  /** The number under which `#log` knows each operation. */
  readonly #logNumberOf = new Map<HistoryToken, number>();
  #nextUnusedProcess = 0;

  /** If `log` is a RunRecorder, the operations also appear in the recorded run, with one client for each caller. */
  constructor(clock: { now(): number }, log?: OperationLog) {
    this.#clock = clock;
    this.#log = log;
  }

  invoke(process: number, f: HistoryFunction, key: string, value?: HistoryValue): HistoryToken {
    const caller = process;
    const currentProcess = this.#processOf.get(caller) ?? this.#registerCaller(caller);
    const event = { process: currentProcess, type: "invoke", f, key, value, time: this.#now() } as const;
    this.events.push(event);

    if (this.#log) {
      const clientInLog = -1 - caller;
      const logNumber = this.#log.invoke(clientInLog, currentProcess, f, key, value);
      this.#logNumberOf.set(event, logNumber);
    }
    return event;
  }

  /** Records that the operation succeeded. `revision` is the store revision, if the result includes one. */
  ok(token: HistoryToken, value?: HistoryValue, revision?: number): void {
    this.#complete(token, "ok", value, revision);
  }

  /** Records that the operation definitely had no effect. For a cas, this means that the comparison failed. */
  fail(token: HistoryToken, revision?: number): void {
    this.#complete(token, "fail", token.value, revision);
  }

  /**
   * Records that the outcome is unknown: the operation may take effect at any later time. `value` holds a transaction's
   * steps.
   */
  info(token: HistoryToken, value = token.value): void {
    this.#complete(token, "info", value);
    const caller = this.#callerOf.get(token.process) as number;
    this.#assignProcess(caller, this.#nextUnusedProcess);
  }

  #complete(token: HistoryToken, type: "ok" | "fail" | "info", value?: HistoryValue, revision?: number): void {
    const { process, f, key } = token;
    const event = { process, type, f, key, value, time: this.#now() };
    this.events.push(revision === undefined ? event : { ...event, revision });
    this.#log?.return(this.#logNumberOf.get(token) as number, type, value);
  }

  /** Gives a new caller its first process number, and returns that. It is the caller's own number, if that is free. */
  #registerCaller(caller: number): number {
    const isTaken = this.#callerOf.has(caller);
    const process = isTaken ? this.#nextUnusedProcess : caller;
    this.#assignProcess(caller, process);
    return process;
  }

  #assignProcess(caller: number, process: number): void {
    this.#processOf.set(caller, process);
    this.#callerOf.set(process, caller);
    this.#nextUnusedProcess = Math.max(this.#nextUnusedProcess, process + 1);
  }

  #now(): number {
    return Math.round(this.#clock.now() * 1e6);
  }
}
