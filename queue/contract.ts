// The public interface of the work queue. queue.ts implements it.

import type { Transaction } from "../kvraft/internal.js";
import type { CallOptions } from "../runtime/index.js";

/** A durable queue of tasks, each with data of the type `T`. Any number of processes may add to it and work on it. */
export interface Queue<T> {
  /**
   * Adds a task, whose data is stored as JSON. Resolves to false, and adds nothing, if `id` is known.
   * @throws InvalidArgumentError if JSON cannot represent the data, or if it takes over 8 MiB.
   *
   * @example
   * ```ts
   * await kv.transaction(async (tx) => {
   *   tx.putJSON("acme/users/7", user);
   *   await mail.add({ to: user.email }, { tx, id: "welcome-7" });
   * });
   * ```
   */
  add(data: T, options?: AddOptions): Promise<boolean>;
  /**
   * Starts a worker, which calls `handler` for each task that it is given. The task is done when the handler returns,
   * and has failed if it throws.
   *
   * @example
   * ```ts
   * const worker = mail.work(({ data, signal }) => send(data, signal), { concurrency: 16 });
   * // At shutdown:
   * await worker.close();
   * ```
   */
  work(handler: (task: Task<T>) => unknown, options?: WorkOptions<T>): Worker;
  /** Counts the tasks in each state. It takes several reads, so a task that changes its state may be miscounted. */
  counts(options?: CallOptions): Promise<Counts>;
  /** Returns whether the queue is paused, how long its oldest due task has waited, and its workers. */
  status(options?: CallOptions): Promise<QueueStatus>;
  /**
   * Yields the tasks of one state in the order in which they are due, or those of each state in turn. A task that
   * changes its state meanwhile may be missed, or appear twice.
   *
   * @example
   * ```ts
   * for await (const { id, worker } of mail.tasks({ state: "running" })) console.log(id, worker?.host);
   * ```
   */
  tasks(options?: TasksOptions): AsyncIterable<TaskInfo<T>>;
  /** Yields the tasks that have failed for good, oldest first. */
  deadLetters(options?: CallOptions): AsyncIterable<DeadLetter<T>>;
  /**
   * Removes a task in any state, and frees its id. It takes the task's id, or its `key` from `tasks`, which is much
   * faster than a generated id. Resolves to false if there is no such task. If the task runs, it cannot finish, and its
   * signal aborts within four seconds.
   * @throws InvalidArgumentError if a dead letter and a later task have the id.
   */
  remove(idOrKey: string, options?: TxOptions): Promise<boolean>;
  /** Removes the tasks that are in one state when the call begins, as `remove` does. Resolves to their number. */
  clear(options: ClearOptions): Promise<number>;
  /** Makes a dead letter a ready task again, with all its attempts. Resolves to false if the letter is gone. */
  retry(key: string, options?: TxOptions): Promise<boolean>;
  /**
   * Gives the workers no further task until `resume`, also across restarts. They still run those that they have.
   * @throws KvraftError with the code VERSION_TOO_LOW while a worker of release 0.14.0 is registered.
   */
  pause(options?: CallOptions): Promise<void>;
  /** Ends a pause. */
  resume(options?: CallOptions): Promise<void>;
}

/** Options of the calls that can be part of a transaction. */
export interface TxOptions extends CallOptions {
  /**
   * The call takes effect if and when this transaction commits. The transaction's own timeout and signal then apply.
   */
  readonly tx?: Transaction | undefined;
}

/** Options of `Queue.add`. */
export interface AddOptions extends TxOptions {
  /** The task starts no sooner than this many milliseconds from now. Default: 0. */
  readonly delayMs?: number | undefined;
  /**
   * An idempotency key of up to 256 characters. The queue knows it until a day after the task is due, and beyond that
   * while the task waits.
   */
  readonly id?: string | undefined;
}

/** One attempt at a task, as its handler gets it. */
export interface Task<T> {
  /** The data that was added, after its round trip through JSON. */
  readonly data: T;
  /** The `id` that the task was added with, or else a generated one. It is the same in all attempts. */
  readonly id: string;
  /** 1 in the first attempt. It rises with each failure, and each time the task is taken from a dead worker. */
  readonly attempt: number;
  /** How often the handler has thrown or run out of time before this attempt. */
  readonly failures: number;
  /**
   * Aborts at the time limit, when the task is removed, or when another worker may get it. The handler should then
   * stop.
   */
  readonly signal: AbortSignal;
  /**
   * Runs `body` as a transaction that also ends the task. Of all the attempts at a task, at most one commits it. If
   * the call fails, so does the attempt, unless a later call succeeds. It waits for the store while the worker's lease
   * lasts.
   * @throws LeaseEndedError if the task is no longer this worker's, or has been finished.
   */
  readonly finish: <R>(body: (tx: Transaction) => R | Promise<R>, options?: CallOptions) => Promise<R>;
}

/** Options of `Queue.work`. */
export interface WorkOptions<T = unknown> {
  /** How many tasks the worker runs at a time, up to 10,000. Default: 1. */
  readonly concurrency?: number | undefined;
  /**
   * A task becomes a dead letter when its handler has thrown this many times, other than for a full store. It may be
   * Infinity. Default: 5.
   */
  readonly attempts?: number | undefined;
  /**
   * The delay after a task's first failure, which doubles with each further one, up to an hour. Or a function that
   * returns the delay after that many failures. Default: 1,000.
   */
  readonly backoffMs?: number | ((failures: number) => number) | undefined;
  /** If the worker dies, others take its tasks after this many milliseconds. Default: 10,000. */
  readonly ttlMs?: number | undefined;
  /**
   * After this many milliseconds an attempt fails, its signal aborts, and its slot is free, even if the handler goes
   * on. Default: no limit.
   */
  readonly taskTimeoutMs?: number | undefined;
  /**
   * Called when this worker has made a task a dead letter. Without `onDead`, that is a process warning, at most one a
   * minute.
   */
  readonly onDead?: ((letter: DeadLetter<T>) => unknown) | undefined;
  /**
   * Called with each error of the handler and its task, and with each error of the store and no task. The worker goes
   * on, unless no retry can help, as after a failed disk. Without `onError`, the first error of each kind is a process
   * warning.
   */
  readonly onError?: ((error: unknown, task?: Pick<Task<unknown>, "id" | "attempt">) => unknown) | undefined;
}

/** A running worker, returned by `Queue.work`. Closing its Clerk ends it too, without waiting for its tasks. */
export interface Worker extends AsyncDisposable {
  /**
   * Starts no further task, and waits for the running ones. If `timeoutMs` or `signal` ends that wait, the call
   * rejects, the tasks' signals abort, and other workers take them.
   */
  close(options?: CallOptions): Promise<void>;
}

/** The number of tasks in each state. */
export interface Counts {
  /** Tasks that are due, and wait for a worker. */
  readonly ready: number;
  /** Tasks that are not due yet, because of `delayMs` or a backoff. */
  readonly delayed: number;
  /** Tasks that a worker has. */
  readonly running: number;
  /** Dead letters. */
  readonly dead: number;
}

/** A task that has failed for good. */
export interface DeadLetter<T> extends Pick<Task<T>, "data" | "id" | "attempt"> {
  /** The letter's key in the store, for `Queue.retry` or `Queue.remove`. */
  readonly key: string;
  /**
   * The error of the last attempt and its causes, as text of up to 1,000 characters. It is empty if the store had no
   * room for it.
   */
  readonly error: string;
}

/** The states of a task, as in `Counts`. */
export type TaskStateName = keyof Counts;

/** Options of `Queue.tasks`. */
export interface TasksOptions extends CallOptions {
  /** Default: all states. */
  readonly state?: TaskStateName | undefined;
}

/** Options of `Queue.clear`. */
export interface ClearOptions extends CallOptions {
  readonly state: TaskStateName;
}

/** A task, as `Queue.tasks` yields it. */
export interface TaskInfo<T> extends Pick<Task<T>, "data" | "id" | "attempt" | "failures"> {
  /** The task's key in the store. `Queue.remove` takes it, and `Queue.retry` that of a dead letter. */
  readonly key: string;
  readonly state: TaskStateName;
  /** When the task is or was due, or became a dead letter, in milliseconds since 1970. */
  readonly dueMs: number;
  /** Why the last attempt has ended. It is empty if there was none, or if the store had no room for it. */
  readonly error: string;
  /** The worker of a running task. */
  readonly worker?: WorkerInfo;
  /** When that worker was given the task, in milliseconds since 1970. */
  readonly sinceMs?: number | undefined;
}

/** A registered worker. One that has died stays registered for its `ttlMs`. */
export interface WorkerInfo {
  /** The host and the process id are undefined in a simulation, and for a worker of release 0.14.0. */
  readonly host: string | undefined;
  readonly pid: number | undefined;
  /** It is 0 while the worker takes no tasks, because it closes or all its slots are stuck. */
  readonly concurrency: number;
  /** The number of tasks that it runs. */
  readonly running: number;
}

/** The result of `Queue.status`. */
export interface QueueStatus {
  readonly paused: boolean;
  /** How long the oldest ready task has been due, in milliseconds. It is 0 if there is none. */
  readonly waitMs: number;
  readonly workers: readonly WorkerInfo[];
}
