// Returns a dead worker's tasks to the queue, and finds the task that kills its workers.
//
// A crash *loses* all the tasks of a process, and nothing shows which of them is to blame. So a loss is no failure.
// Instead, a task that was lost twice in a row becomes a *suspect*, and runs alone (scheduler.ts). Just before it
// starts, its worker records that in a claim. Only a loss with that record counts against a suspect, so the tasks that
// a dead worker was given and never started stay out of the dead letters.
//
// One such loss is no proof: a worker can also be cut off, even between the record and the start. So it takes two.

import type { CallOptions } from "../runtime/index.js";
import { ALONE, readClaims, readTasks } from "./claims.js";
import type { QueueContext } from "./context.js";
import type { StoredTask, TaskState } from "./layout.js";
import { Mover } from "./moves.js";

const SUSPECT_LOSSES = 2;
const MAX_LOSSES = SUSPECT_LOSSES + 2;
const KILLED = "its worker has died or lost its lease twice while it ran only this task";

export const isSuspect = ({ losses }: TaskState): boolean => losses >= SUSPECT_LOSSES;

/** The worker's key must be gone, so that it gets no further claim. */
export async function takeOver(context: QueueContext, worker: string, call: CallOptions): Promise<void> {
  const { kv, keys } = context;
  const prefix = keys.claimsOf(worker);
  const claims = await readClaims(context, prefix, call);
  const alone = claims.find(({ key }) => key === prefix + ALONE)?.tasks;
  const mover = new Mover(context, [keys.workers + worker, "version", "=", 0], call);

  const moveLost = async (task: StoredTask): Promise<void> => {
    const { key, state } = task;
    const isCounted = !isSuspect(state) || alone?.has(key) === true;
    const losses = state.losses + Number(isCounted);
    if (losses >= MAX_LOSSES) return await mover.bury(task, KILLED);
    // The task keeps its time, and so its place ahead of a backlog.
    await mover.requeue(task, task.lane, { attempt: state.attempt + 1, losses });
  };

  // A task that ran alone is in an ordinary claim too.
  const ordinary = claims.filter(({ tasks }) => tasks !== alone);
  const lost = await Promise.all(ordinary.map(({ tasks }) => readTasks(context, [...tasks], call)));
  await Promise.all(lost.flat().map(moveLost));
  await kv.deleteRange(prefix, call);
}
