// Stands in for Node's `setImmediate` and `EventEmitter` in the visualizer's page, which runs the simulator in a
// browser.

type Task = () => void;

// Each task is triggered by a MessageChannel message, which arrives only after all microtasks have run.
const tasks: Task[] = [];
const channel = new MessageChannel();
channel.port1.addEventListener("message", () => tasks.shift()?.());
channel.port1.start();

/** Replaces the Node global that the simulation uses. It runs its tasks in order, after all microtasks. */
export function setImmediate(task: Task): void {
  tasks.push(task);
  channel.port2.postMessage(null);
}

/**
 * A base class for simulated sockets. It can be empty, because the page runs no whole nodes and so creates no sockets.
 */
export class EventEmitter {}
