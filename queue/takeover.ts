// Returns a dead worker's tasks to the queue, and finds the task that kills its workers.
//
// A crash *loses* all the tasks of a process, and nothing shows which of them is to blame. So a loss is no failure.
// Instead, a task that was lost twice in a row becomes a *suspect*, and starts in a turn of its own (isolation.ts). For
// that turn, its worker keeps the note `ALONE`. Only a loss with that note is a *strike*, so the tasks that
// a dead worker was given and never started stay out of the dead letters. One such loss is no proof, because a worker
// can also be cut off, even between the note and the start. So it takes two.
//
// A worker that has left the note `CLOSING` was stopped on purpose, and none of its losses count.

import type { CallOptions } from "../runtime/index.js";
import { ALONE, CLOSING, isNote, readClaims, readTasks } from "./claims.js";
import type { QueueContext } from "./context.js";
import type { StoredTask, TaskState } from "./layout.js";
import { Mover } from "./moves.js";

const SUSPECT_LOSSES = 2;
const MAX_STRIKES = 2;
const KILLED = "its worker has died or lost its lease twice while this task was the last that had started";
const FIRST_TURN_MS = 10_000;
const MAX_TURN_MS = 600_000;

export const isSuspect = ({ losses }: TaskState): boolean => losses >= SUSPECT_LOSSES;

/** A suspect's turn doubles with each loss, so that a task which takes long to kill its process is caught too. */
export function turnMsOf({ losses }: TaskState): number {
  return Math.min(FIRST_TURN_MS * 2 ** (losses - SUSPECT_LOSSES), MAX_TURN_MS);
}

/** The worker's key must be gone, so that it gets no further claim. */
export async function takeOver(context: QueueContext, worker: string, call: CallOptions): Promise<void> {
  const { kv, keys } = context;
  const prefix = keys.claimsOf(worker);
  const claims = await readClaims(context, prefix, call);
  const alone = claims.find(({ key }) => key === prefix + ALONE)?.tasks;
  const wasClosing = claims.some(({ key }) => key === prefix + CLOSING);
  const mover = new Mover(context, [keys.workers + worker, "version", "=", 0], call);

  const moveLost = async (task: StoredTask): Promise<void> => {
    const { key, state } = task;
    const losses = state.losses + Number(!wasClosing);
    const strikes = state.strikes + Number(!wasClosing && alone?.has(key) === true);
    if (strikes >= MAX_STRIKES) return await mover.bury(task, KILLED);
    // The task keeps its time, and so its place ahead of a backlog.
    await mover.requeue(task, task.lane, { attempt: state.attempt + 1, losses, strikes });
  };

  const ordinary = claims.filter(({ key }) => !isNote(key));
  const lost = await Promise.all(ordinary.map(({ tasks }) => readTasks(context, [...tasks], call)));
  await Promise.all(lost.flat().map(moveLost));
  await kv.deleteRange(prefix, call);
}
