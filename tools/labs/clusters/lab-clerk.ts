// The lab tester's wrapper around a clerk of the store with get, put and append (labs 3A, 3B and 4B).

import type { HistoryRecorder } from "../../../sim/internal.js";
import { checkValue } from "../checks/kv-checks.js";
import type { Clerk } from "../contract.js";
import type { Journal } from "../journal/journal.js";

/** A clerk whose operations are counted and written into the history of the run. */
export class LabClerk {
  readonly #clerk: Clerk;
  readonly #history: HistoryRecorder;
  /** The clerk's id in the history and the journal. */
  readonly #client: number;
  readonly #onOperation: () => void;
  readonly #journal: Journal | null;

  constructor(
    clerk: Clerk,
    history: HistoryRecorder,
    client: number,
    onOperation: () => void,
    journal: Journal | null = null,
  ) {
    this.#clerk = clerk;
    this.#journal = journal;
    this.#history = history;
    this.#client = client;
    this.#onOperation = onOperation;
  }

  async get(key: string): Promise<string> {
    return (await this.#record("get", key, undefined, () => this.#clerk.get(key))) as string;
  }

  async put(key: string, value: string): Promise<void> {
    await this.#record("put", key, value, () => this.#clerk.put(key, value));
  }

  async append(key: string, value: string): Promise<void> {
    await this.#record("append", key, value, () => this.#clerk.append(key, value));
  }

  /** Makes a call, and records it in the history, for the linearizability check, and in the journal, for reports. */
  async #record(kind: "get" | "put" | "append", key: string, value: string | undefined, call: () => Promise<unknown>) {
    this.#onOperation();
    const token = this.#history.invoke(this.#client, kind, key, value);
    const invoked = this.#journal?.invoked(this.#client, kind, key, value ?? "");
    const result = (await call()) as string | undefined;
    this.#history.ok(token, kind === "get" ? result : undefined);
    if (invoked) this.#journal?.returned(invoked, result ?? "");
    return result;
  }

  /** Reads `key`, which must hold `expected`. */
  async check(key: string, expected: string): Promise<void> {
    checkValue(key, await this.get(key), expected);
  }
}
