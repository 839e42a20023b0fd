/**
 * A durable work queue in the store.
 * @module kvraft/queue
 */

export { openQueue } from "./queue.js";
export type { AddOptions, Counts, DeadLetter, Queue, Task, Worker, WorkOptions } from "./contract.js";
