/**
 * A durable work queue in the store.
 * @module kvraft/queue
 */

export { TaskError, type TaskErrorOptions } from "./errors.js";
export { openQueue } from "./queue.js";
export type {
  AddOptions,
  ClearOptions,
  Counts,
  DeadLetter,
  Queue,
  QueueStatus,
  Task,
  TaskInfo,
  TasksOptions,
  TaskStateName,
  TxOptions,
  Worker,
  WorkerInfo,
  WorkOptions,
} from "./contract.js";
