// The keys of a queue. They are stored data, so docs/reference/formats.md lists them too.
//
//     NAME/.tasks/ready/TASK      the task's data as JSON
//     NAME/.tasks/delayed/TASK    the same, for a task that has a due time
//     NAME/.dead/TASK             the data, a line break, and the last error
//     NAME/.ids/ID                empty, with a TTL
//     NAME/.workers/WORKER        the worker's concurrency, on its lease; 0 while it closes or is stalled
//     NAME/.claims/WORKER/CLAIM   a JSON list of the tasks that the worker was given at once, as "ready/TASK"
//     NAME/.claims/WORKER/.NOTE   the worker's notes; see takeover.ts
//     NAME/.dispatcher            the dispatching worker, on its lease
//
//     TASK = TIME-UNIQUE/MOVES.ATTEMPT.FAILURES.LOSSES.STRIKES/ID
//
// A task stays in its key while it runs, so its data is written once. Any other change *moves* it: one transaction
// deletes the key and puts a new one. MOVES rises each time, so no key is used twice, and an attempt may end its task
// exactly while its key exists. The task's state is in the key, so that a move never makes a value too large for the
// store.

import { QUEUE_TASKS, QUEUE_WORKERS } from "../kvraft/internal.js";

/** Ready tasks are apart from delayed ones, so that they start at once even if their adder's clock is ahead. */
export const LANES = ["ready", "delayed"] as const;
export type Lane = (typeof LANES)[number];

export interface TaskState {
  /** When the task is or was due, or became a dead letter, in milliseconds since 1970. */
  readonly timeMs: number;
  /** Orders the tasks of one millisecond. It never changes, and is the task's id if `id` is empty. */
  readonly unique: string;
  readonly id: string;
  readonly moves: number;
  readonly attempt: number;
  /** How often the handler has thrown. */
  readonly failures: number;
  /** How often in a row the task was lost with its worker; see takeover.ts. */
  readonly losses: number;
  /** How many of those losses fell into its turn. */
  readonly strikes: number;
}

export interface StoredTask {
  readonly key: string;
  readonly lane: Lane;
  readonly state: TaskState;
  /** The task's data. */
  readonly json: string;
}

export const FIRST_ATTEMPT = { attempt: 1, failures: 0, losses: 0, strikes: 0 } as const;

const TIME_DIGITS = 14;
const TASK = /^(\d{14})-([^/]+)\/(\d+)\.(\d+)\.(\d+)\.(\d+)\.(\d+)\/(.*)$/s;

export class Layout {
  /** Each of these five is a prefix. */
  readonly tasks: string;
  readonly dead: string;
  readonly ids: string;
  readonly workers: string;
  readonly claims: string;
  readonly dispatcher: string;
  readonly #origin: string;
  #count = 0;

  /** `origin` is random, and makes the names that this object creates unique. */
  constructor(name: string, origin: string) {
    this.tasks = name + QUEUE_TASKS;
    this.dead = `${name}/.dead/`;
    this.ids = `${name}/.ids/`;
    this.workers = name + QUEUE_WORKERS;
    this.claims = `${name}/.claims/`;
    this.dispatcher = `${name}/.dispatcher`;
    this.#origin = origin;
  }

  /** Returns a new name, which sorts after this object's earlier ones. */
  unique(): string {
    return this.#origin + (this.#count++).toString(36).padStart(6, "0");
  }

  lane(lane: Lane): string {
    return `${this.tasks}${lane}/`;
  }

  claimsOf(worker: string): string {
    return `${this.claims}${worker}/`;
  }

  laneOf(key: string): Lane {
    return key.startsWith("ready/", this.tasks.length) ? "ready" : "delayed";
  }

  encodeClaim(taskKeys: readonly string[]): string {
    return JSON.stringify(taskKeys.map((key) => key.slice(this.tasks.length)));
  }

  decodeClaim(value: unknown): string[] {
    return (JSON.parse(String(value)) as string[]).map((task) => this.tasks + task);
  }
}

/** Returns the bound that sorts after the tasks of earlier times, and before those of this time. */
export function keyAt(prefix: string, timeMs: number): string {
  return prefix + String(timeMs).padStart(TIME_DIGITS, "0");
}

/** Returns a task's key, below the prefix of a lane or of the dead letters. */
export function keyOf(
  prefix: string,
  { timeMs, unique, moves, attempt, failures, losses, strikes, id }: TaskState,
): string {
  return `${keyAt(prefix, timeMs)}-${unique}/${moves}.${attempt}.${failures}.${losses}.${strikes}/${id}`;
}

export function keyAfterMove(prefix: string, state: TaskState, changes: Partial<TaskState>): string {
  return keyOf(prefix, { ...state, ...changes, moves: state.moves + 1 });
}

/** Returns the id that programs see. */
export const idOf = ({ id, unique }: TaskState): string => id || unique;

/** Reads only the time from a task's key. */
export function timeOf(prefix: string, key: string): number {
  return Number(key.slice(prefix.length, prefix.length + TIME_DIGITS));
}

/** Whether the queue has made this key. It leaves all others alone. */
export function isTask(prefix: string, key: string): boolean {
  return key.startsWith(prefix) && TASK.test(key.slice(prefix.length));
}

export function stateOf(prefix: string, key: string): TaskState {
  const [, time, unique, moves, attempt, failures, losses, strikes, id] = TASK.exec(
    key.slice(prefix.length),
  ) as RegExpExecArray;
  return {
    timeMs: Number(time),
    unique: unique as string,
    id: id as string,
    moves: Number(moves),
    attempt: Number(attempt),
    failures: Number(failures),
    losses: Number(losses),
    strikes: Number(strikes),
  };
}
