import { onAbort } from "../../runtime/index.js";
import { reportTo } from "../../transport/index.js";
import type { NodeParts } from "../parts/node-parts.js";

/** One of the background tasks that `Assembly` lists. It may reject once its signal is aborted. */
export interface Task {
  /** The subject of the log line "... has failed". */
  readonly name: string;
  readonly run: (signal: AbortSignal) => unknown;
  /** Makes the task periodic: it runs after each pause of this length, even if it has failed. 0 turns it off. */
  readonly everyMs?: number;
  /** Set if the node cannot go on without the task. It gets the error, which is then not logged. */
  readonly onFatal?: (error: unknown) => void;
}

/** Runs a task until it ends or the node closes. */
export function startTask(task: Task, node: Pick<NodeParts, "runtime" | "logger" | "shutdown">): void {
  // Node warns of a leak if more than ten sleeps share a signal.
  const stop = new AbortController();
  const { signal } = stop;
  onAbort(node.shutdown, () => stop.abort());
  const onError = task.onFatal ?? reportTo(node, `${task.name} has failed`);
  const runOnce = async (): Promise<unknown> => await task.run(signal);
  const report = (error: unknown): void => (signal.aborted ? undefined : onError(error));
  const repeat = async (everyMs: number): Promise<void> => {
    if (everyMs <= 0) return;
    while (!signal.aborted) await node.runtime.clock.sleep(everyMs, signal).then(runOnce).catch(report);
  };
  (task.everyMs === undefined ? runOnce() : repeat(task.everyMs)).catch(report);
}
