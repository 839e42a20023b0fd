// Stands in for Node's `setImmediate` and `EventEmitter` in the visualizer's page, which runs the simulator in a
// browser.

type Task = () => void;

/**
 * A macrotask queue. Each task is triggered by a MessageChannel message, which arrives only after all microtasks have
 * run.
 */
class TaskQueue {
  readonly #tasks: Task[] = [];
  readonly #channel = new MessageChannel();

  constructor() {
    this.#channel.port1.addEventListener("message", () => this.#tasks.shift()?.());
    this.#channel.port1.start();
  }

  readonly add = (task: Task): void => {
    this.#tasks.push(task);
    this.#channel.port2.postMessage(null);
  };
}

const { add } = new TaskQueue();

/** Replaces the Node global that the simulation uses. It runs its tasks in order, after all microtasks. */
export const setImmediate = add;

/**
 * A base class for simulated sockets. It can be empty, because the page runs no whole nodes and so creates no sockets.
 */
export class EventEmitter {}
