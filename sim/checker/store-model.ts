// The sequential model of the whole store. The linearizability checker replays recorded operations on it in revision
// order (replay.ts), and `differenceOf` compares each recorded result with the model's.

import { HistoryStepAt, type HistoryList, type HistoryRange, type HistoryStep, type HistoryValue } from "../history.js";
import type { Operation } from "./operations.js";

/** What the model holds under a key. */
export interface Held {
  readonly value: string;
  readonly version: number;
  /**
   * Whether `version` is only the least version that the key can have, instead of the exact one. A new key starts above
   * all deleted versions, so its version is uncertain if clients outside the history may have deleted keys.
   */
  readonly isLeast: boolean;
  /** Whether the key has a TTL, and so may expire. */
  readonly expires: boolean;
  /** The revisions that created it and last changed it. */
  readonly created: number;
  readonly revision: number;
  /** The operation that wrote the key. */
  readonly by: Operation;
}

/** A mismatch between a recorded result and the model's. */
export interface Difference {
  /** The key that differs, or undefined if the mismatch concerns no single key, as with a wrong count. */
  readonly key: string | undefined;
  /** Only the versions differ. */
  readonly isVersion?: boolean;
}

type UndoRecord = readonly [key: string, before: Held | undefined, deletedVersion: number];

/** A minimal model of the store, with an undo log for backtracking. */
export class StoreModel {
  readonly #held = new Map<string, Held>();
  /** The highest version that a deleted key had. A new key begins above it. */
  #deletedVersion = 0;
  readonly #undoLog: UndoRecord[] = [];
  readonly #othersDelete: boolean;

  /** If `othersDelete` is true, keys outside the history are deleted, so a new key may begin at any higher version. */
  constructor(othersDelete: boolean) {
    this.#othersDelete = othersDelete;
  }

  /** The number of changes so far. Pass it to `undo` to return to this state. */
  get changes(): number {
    return this.#undoLog.length;
  }

  get(key: string): Held | undefined {
    return this.#held.get(key);
  }

  /** Returns the keys that were changed after the first `changes` changes, with their previous values. */
  changedSince(changes: number): (readonly [key: string, before: string | null])[] {
    const changed = new Map<string, string | null>();
    for (const [key, before] of this.#undoLog.slice(changes)) {
      if (!changed.has(key)) changed.set(key, before?.value ?? null);
    }
    return [...changed];
  }

  /**
   * Returns all state that can affect later results, for the replay's memo. A key's revisions and its writer cannot.
   */
  digest(): unknown {
    const entries = [...this.#held.keys()].toSorted().map((key) => {
      const { value, version, isLeast, expires } = this.#held.get(key) as Held;
      return [key, value, version, isLeast, expires];
    });
    return [this.#deletedVersion, entries];
  }

  undo(changes: number): void {
    while (this.#undoLog.length > changes) {
      const [key, before, deletedVersion] = this.#undoLog.pop() as UndoRecord;
      if (before === undefined) {
        this.#held.delete(key);
      } else {
        this.#held.set(key, before);
      }
      this.#deletedVersion = deletedVersion;
    }
  }

  remove(key: string): boolean {
    const before = this.#held.get(key);
    if (before === undefined) return false;
    this.#undoLog.push([key, before, this.#deletedVersion]);
    this.#held.delete(key);
    this.#deletedVersion = Math.max(this.#deletedVersion, before.version);
    return true;
  }

  /**
   * Sets a key, or deletes it if `value` is null. Returns the model's result of a put: the new version, or the number
   * of deleted keys.
   */
  #write(key: string, value: string | null, revision: number, by: Operation, expires = false): number {
    if (value === null) return this.remove(key) ? 1 : 0;
    const before = this.#held.get(key);
    const version = (before?.version ?? this.#deletedVersion) + 1;
    const isLeast = before?.isLeast ?? this.#othersDelete;
    this.#undoLog.push([key, before, this.#deletedVersion]);
    this.#held.set(key, { value, version, isLeast, expires, created: before?.created ?? revision, revision, by });
    return version;
  }

  /** If only a lower bound of the key's version is known, replaces it with the exact version that a result reports. */
  #learnVersion(key: string, version: number): void {
    const held = this.#held.get(key);
    if (held === undefined || !held.isLeast || version < held.version) return;
    this.#undoLog.push([key, held, this.#deletedVersion]);
    this.#held.set(key, { ...held, version, isLeast: false });
  }

  /** Applies an operation, and returns the model's result. */
  perform(operation: Operation, revision: number): HistoryValue {
    const { f, key, input, output } = operation;
    if (this.#othersDelete) {
      for (const [foundKey, version] of versionsFound(operation)) this.#learnVersion(foundKey, version);
    }

    const held = this.#held.get(key);
    const write = (value: string | null, expires?: boolean): number =>
      this.#write(key, value, revision, operation, expires);
    switch (f) {
      case "get":
        return held?.value ?? null;
      case "read":
        return held === undefined ? null : { value: held.value, version: held.version };
      case "put":
        return write(input as string | null);
      case "append":
        return write((held?.value ?? "") + (input as string), held?.expires);
      case "cas": {
        const [expected, value] = input as readonly [string | null, string | null];
        if ((held?.value ?? null) !== expected) return false;
        write(value);
        return true;
      }
      case "delete":
        return this.remove(key);
      case "putif": {
        const { value, version } = input as { value: string; version: number };
        const stored = held?.version ?? 0;
        if (stored !== version) return { ok: false, version: stored };
        write(value);
        // If the put has created the key, the model may know only a lower bound of its version.
        if (output !== undefined) this.#learnVersion(key, (output as { version: number }).version);
        return { ok: true, version: (this.#held.get(key) as Held).version };
      }
      case "putfor":
        return write((input as { value: string }).value, /* expires */ true);
      case "list":
        return this.#list(operation);
      case "deleterange": {
        const keys = this.#keysIn(key, input as HistoryRange | undefined);
        for (const keyInRange of keys) this.remove(keyInRange);
        return keys.length;
      }
      case "txn":
        return stepsOf(operation).map(([kind, stepKey, value]): HistoryStep => {
          if (kind === "r") return ["r", stepKey, this.#held.get(stepKey)?.value ?? null];
          this.#write(stepKey, value, revision, operation);
          return ["w", stepKey, value];
        });
      case "others":
        // This is no real call. It only declares that clients outside the history write the keys of a prefix.
        return null;
    }
  }

  #keysIn(prefix: string, range: HistoryRange | null | undefined): string[] {
    return [...this.#held.keys()].filter((key) => isIn(key, prefix, range));
  }

  /** If the recorded result says that more keys follow, the model lists only as many keys as that result has. */
  #list({ key: prefix, input, output }: Operation): HistoryList {
    const keys = this.#keysIn(prefix, input as HistoryRange | undefined).toSorted();
    const recorded = output as HistoryList;
    const more = recorded.more && keys.length > recorded.entries.length;
    // The call does not say whether it asked only for keys, but the result of such a call has null for each value.
    const keysOnly = recorded.entries.some(([, value]) => value === null);
    const entries = keys.slice(0, more ? recorded.entries.length : undefined).map((key) => {
      const { value, version } = this.#held.get(key) as Held;
      return [key, keysOnly ? null : value, version] as const;
    });
    return { entries, more };
  }
}

/** Returns the versions that keys had before the operation, as far as the operation reveals them. */
function versionsFound({ f, key, input, output }: Operation): readonly (readonly [key: string, version: number])[] {
  if (f === "list") {
    return ((output as HistoryList | undefined)?.entries ?? []).map(([listedKey, , version]) => [listedKey, version]);
  }
  if (f === "read") return [[key, (output as { version: number } | null | undefined)?.version ?? 0]];
  if (f !== "putif") return [];
  const recorded = output as { ok: boolean; version: number } | undefined;
  return [[key, recorded?.ok === false ? recorded.version : (input as { version: number }).version]];
}

/** Whether `key` has the prefix and lies within the range. An empty `before` means that there is no upper bound. */
export function isIn(key: string, prefix: string, range: HistoryRange | null | undefined): boolean {
  const { after, from, before } = range ?? {};
  if (!key.startsWith(prefix) || (after !== undefined && key <= after)) return false;
  return (from === undefined || key >= from) && (before === undefined || before === "" || key < before);
}

/** Returns a transaction's reads and writes: those in its completion, or else those in its invocation. */
export const stepsOf = ({ output, input }: Operation): readonly HistoryStep[] =>
  ((output ?? input) as readonly HistoryStep[] | undefined) ?? [];

/** The keys that an operation names. */
export function keysOf(operation: Operation): readonly string[] {
  const { f, key, output } = operation;
  if (f === "txn") return stepsOf(operation).map(([, stepKey]) => stepKey);
  if (f === "list") return ((output as HistoryList | undefined)?.entries ?? []).map(([listedKey]) => listedKey);
  return f === "deleterange" || f === "others" ? [] : [key];
}

/** Compares the recorded result with the model's. Returns undefined if the recorded result is correct. */
export function differenceOf(operation: Operation, answer: HistoryValue): Difference | undefined {
  const { f, key, output, outcome } = operation;
  switch (f) {
    case "get":
      // Some clients return "" for a missing key. `mayBeMissing` marks a get whose "" may have that meaning.
      return output === answer || (answer === null && operation.mayBeMissing) ? undefined : { key };
    case "cas":
      return (outcome === "ok") === answer ? undefined : { key };
    case "delete":
      return typeof output !== "boolean" || output === answer ? undefined : { key };
    case "deleterange":
      return output === answer ? undefined : { key: undefined };
    case "read": {
      const recorded = output as { value: string; version: number } | null;
      const expected = answer as typeof recorded;
      if (recorded?.value !== expected?.value) return { key };
      return recorded?.version === expected?.version ? undefined : { key, isVersion: true };
    }
    case "putif": {
      const recorded = output as { ok: boolean; version: number } | undefined;
      const expected = answer as typeof recorded;
      return recorded?.ok === expected?.ok && recorded?.version === expected?.version
        ? undefined
        : { key, isVersion: true };
    }
    case "list":
      return differenceOfLists(output as HistoryList, answer as HistoryList);
    case "txn":
      return differenceOfSteps(output as readonly HistoryStep[], answer as readonly HistoryStep[]);
    default:
      return undefined;
  }
}

/** Returns the first difference between a recorded transaction and the model's. */
function differenceOfSteps(recorded: readonly HistoryStep[], expected: readonly HistoryStep[]): Difference | undefined {
  for (let i = 0; i < expected.length; i++) {
    const recordedValue = recorded[i]?.[HistoryStepAt.value];
    const expectedValue = expected[i]?.[HistoryStepAt.value];
    if (recordedValue !== expectedValue) return { key: recorded[i]?.[HistoryStepAt.key] };
  }
  return undefined;
}

/** Returns the first difference between a recorded list and the model's. */
function differenceOfLists(recorded: HistoryList, expected: HistoryList): Difference | undefined {
  for (let i = 0; i < Math.max(recorded.entries.length, expected.entries.length); i++) {
    const recordedEntry = recorded.entries[i];
    const expectedEntry = expected.entries[i];
    if (recordedEntry === undefined || expectedEntry === undefined) {
      return { key: (recordedEntry ?? expectedEntry)?.[0] };
    }

    const [key, value, version] = recordedEntry;
    const [expectedKey, expectedValue, expectedVersion] = expectedEntry;
    if (key !== expectedKey) return { key: key < expectedKey ? key : expectedKey };
    if (value !== expectedValue) return { key };
    if (version !== expectedVersion) return { key, isVersion: true };
  }
  return recorded.more === expected.more ? undefined : { key: undefined };
}
