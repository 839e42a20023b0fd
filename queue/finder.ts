// Finds the task that `remove` names, and reads its key through the transaction, so that the commit fails if it moves.

import type { Transaction } from "../kvraft/internal.js";
import { getOrMake, InvalidArgumentError, visibleJson, type CallOptions } from "../runtime/index.js";
import type { QueueContext } from "./context.js";
import { decodeRecord } from "./ids.js";
import { idOf, isTask, stateOf, stemOf, type TaskKey, type TaskState } from "./layout.js";
import { findTask } from "./scans.js";

/** The keys of the tasks that each transaction has removed. A scan outside that transaction still finds them. */
const removedKeys = new WeakMap<Transaction, Set<string>>();

type Matches = (key: string) => boolean;

export function taskOf({ keys }: QueueContext, key: string): TaskKey {
  return { key, state: stateOf(keys.prefixOf(key), key) };
}

export class Finder {
  readonly #context: QueueContext;
  readonly #tx: Transaction;
  readonly #call: CallOptions;
  readonly #removed: Set<string>;

  constructor(context: QueueContext, tx: Transaction, call: CallOptions) {
    this.#context = context;
    this.#tx = tx;
    this.#call = call;
    this.#removed = getOrMake(removedKeys, tx, () => new Set());
  }

  noteRemoved({ key }: TaskKey): void {
    this.#removed.add(key);
  }

  /** Finds the task that has or had this key. */
  async byKey({ key, state }: TaskKey): Promise<TaskKey | undefined> {
    const matches = this.#matching(state.unique, ({ unique }) => unique);
    const stem = stemOf(this.#context.keys.prefixOf(key), state);
    return (await this.#list(stem, matches)) ?? (await this.#scan(matches));
  }

  /** @throws InvalidArgumentError if a dead letter and a later task have this id. */
  async byId(id: string): Promise<TaskKey | undefined> {
    const context = this.#context;
    const { keys } = context;
    const matches = this.#matching(id, idOf);
    const record = decodeRecord(context, await this.#tx.entry(keys.ids + id));
    const task = (record && (await this.#list(record.stem, matches))) ?? (await this.#scan(matches));
    if (task === undefined || task.state.id === "" || task.key.startsWith(keys.dead)) return task;

    const letter = await findTask(
      context,
      [keys.dead],
      (key) => matches(key) && !key.includes(task.state.unique),
      this.#call,
    );
    if (letter === undefined) return task;
    throw new InvalidArgumentError(
      `a dead letter and a later task both have the id ${visibleJson(id)}, so nothing was removed; pass the key of one, ` +
        `which is ${visibleJson(letter.key)} for the letter and ${visibleJson(task.key)} for the task`,
    );
  }

  #matching(name: string, nameOf: (state: TaskState) => string): Matches {
    return (key) => {
      if (!key.includes(name) || this.#removed.has(key)) return false;
      const prefix = this.#context.keys.prefixOf(key);
      return isTask(prefix, key) && nameOf(stateOf(prefix, key)) === name;
    };
  }

  async #list(prefix: string, matches: Matches): Promise<TaskKey | undefined> {
    const { entries } = await this.#tx.list(prefix, { keysOnly: true });
    const found = entries.find(({ key }) => matches(key));
    return found && taskOf(this.#context, found.key);
  }

  /** A list of all tasks through the transaction would conflict with every worker, so this scan is outside it. */
  async #scan(matches: Matches): Promise<TaskKey | undefined> {
    const { keys } = this.#context;
    const found = await findTask(this.#context, [...keys.lanes, keys.dead], matches, this.#call);
    if (found === undefined || (await this.#tx.entry(found.key)) !== null) return found;
    // The task has moved since the snapshot. These lists make the transaction run again.
    return (await this.#list(keys.tasks, matches)) ?? (await this.#list(keys.dead, matches));
  }
}
