// The keys of a queue. They are stored data, so docs/reference/formats.md lists them too.
//
//     NAME/.tasks/ready/TASK      the task's data as JSON
//     NAME/.tasks/delayed/TASK    the same, for a task that has a due time
//     NAME/.dead/TASK             the data, a line break, and the last error
//     NAME/.ids/ID                the record of an id, with a TTL; see ids.ts
//     NAME/.errors/UNIQUE         the last error of a task that waits or runs, with a TTL
//     NAME/.workers/WORKER        the worker's concurrency, on its lease; 0 while it closes or is stalled
//     NAME/.claims/WORKER/CLAIM   a JSON list of the tasks that the worker was given at once, as "ready/TASK"
//     NAME/.claims/WORKER/.closing   the worker's note that it has not crashed; see takeover.ts
//     NAME/.dispatcher            the dispatching worker, on its lease
//     NAME/.paused                empty; while it exists, the dispatcher hands out no task
//
//     TASK = TIME-UNIQUE/MOVES.ATTEMPT.FAILURES.LOSSES.0/ID
//
// A task stays in its key while it runs, so its data is written once. Any other change *moves* it: one transaction
// deletes the key and puts a new one. MOVES rises each time, so no key is used twice, and an attempt may end its task
// exactly while its key exists. The task's state is in the key, so that a move never makes a value too large for the
// store. A new task has zeros before MOVES, which its moves use up, so that they do not grow a full store.

import { QueuePart } from "../kvraft/internal.js";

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
  /** How often the task's worker has crashed since the last failure; see takeover.ts. */
  readonly losses: number;
}

/** A task or a dead letter, without its data. */
export interface TaskKey {
  readonly key: string;
  readonly state: TaskState;
}

export interface StoredTask extends TaskKey {
  /** The task's data. */
  readonly json: string;
}

export const FIRST_ATTEMPT = { attempt: 1, failures: 0, losses: 0 } as const;

/** These suffice for the longer name of the delayed lane, and for a few hundred attempts. */
const SPARE_ZEROS = 8;
const TIME_DIGITS = 14;
/** Release 0.14.0 has a count of its own in the last number, which buries the task at 2. So it is written as 0. */
const TASK = /^(\d{14})-([^/]+)\/(\d+)\.(\d+)\.(\d+)\.(\d+)\.\d+\/(.*)$/s;

export class Layout {
  /** Each of these six is a prefix. */
  readonly tasks: string;
  readonly dead: string;
  readonly ids: string;
  readonly errors: string;
  readonly workers: string;
  readonly claims: string;
  /** The prefixes of the ready and the delayed lane. */
  readonly lanes: readonly [ready: string, delayed: string];
  readonly dispatcher: string;
  readonly paused: string;

  constructor(name: string) {
    this.tasks = name + QueuePart.tasks;
    this.dead = name + QueuePart.dead;
    this.ids = name + QueuePart.ids;
    this.errors = name + QueuePart.errors;
    this.workers = name + QueuePart.workers;
    this.claims = `${name}/.claims/`;
    this.lanes = [`${this.tasks}ready/`, `${this.tasks}delayed/`];
    this.dispatcher = `${name}/.dispatcher`;
    this.paused = name + QueuePart.paused;
  }

  lane(lane: Lane): string {
    return this.lanes[lane === "ready" ? 0 : 1];
  }

  claimsOf(worker: string): string {
    return `${this.claims}${worker}/`;
  }

  laneOf(key: string): Lane {
    return key.startsWith("ready/", this.tasks.length) ? "ready" : "delayed";
  }

  /** Returns the prefix of the lane, or of the dead letters, below which a key is. */
  prefixOf(key: string): string {
    return key.startsWith(this.dead) ? this.dead : this.lane(this.laneOf(key));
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

/** Returns the beginning of a task's key, which changes only with the task's lane and time. */
export function stemOf(prefix: string, { timeMs, unique }: TaskState): string {
  return `${keyAt(prefix, timeMs)}-${unique}/`;
}

export const uniqueOf = (stem: string): string => stem.slice(stem.lastIndexOf("-") + 1, -1);

function keyOf(prefix: string, state: TaskState, zeros: number): string {
  const { moves, attempt, failures, losses, id } = state;
  return `${stemOf(prefix, state)}${"0".repeat(zeros)}${moves}.${attempt}.${failures}.${losses}.0/${id}`;
}

/** Returns the key of a new task, below the prefix of its lane. */
export function firstKeyOf(prefix: string, state: TaskState): string {
  return keyOf(prefix, state, SPARE_ZEROS);
}

/** Whether a task has the key that `firstKeyOf` has made. Release 0.14.0 adds its tasks without zeros. */
export function isUnmoved({ key, state }: TaskKey): boolean {
  return state.moves === 0 && key.includes(`${state.unique}/00`);
}

/** Returns a task's next key and state, below the prefix of a lane or of the dead letters. */
export function movedTo(prefix: string, task: TaskKey, changes: Partial<TaskState>): TaskKey {
  const state = { ...task.state, ...changes, moves: task.state.moves + 1 };
  const zeros = Math.max(0, task.key.length - keyOf(prefix, state, 0).length);
  return { key: keyOf(prefix, state, zeros), state };
}

/** A worker's name is `UNIQUE@HOST:PID:TIME`, or `UNIQUE@` in a simulation. In release 0.14.0 it is `UNIQUE` alone. */
export const obeysPause = (worker: string): boolean => worker.includes("@");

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
  const [, time, unique, moves, attempt, failures, losses, id] = TASK.exec(key.slice(prefix.length)) as RegExpExecArray;
  return {
    timeMs: Number(time),
    unique: unique as string,
    id: id as string,
    moves: Number(moves),
    attempt: Number(attempt),
    failures: Number(failures),
    losses: Number(losses),
  };
}
