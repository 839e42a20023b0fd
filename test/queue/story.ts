import { openQueue, type Queue, type TaskStateName } from "../../queue/index.js";
import type { SimulatedCluster } from "../../testing/index.js";
import { simulateStore } from "../harness/sim/simulate-store.js";

export const NAME = "t/mail";
export const EMPTY = { ready: 0, delayed: 0, running: 0, dead: 0 };
export const QUIET = { onError() {}, onDead() {} };

export const forever = (): Promise<never> => new Promise(() => {});
export const range = (length: number): number[] => Array.from({ length }, (_, i) => i);
export const ascending = (numbers: Iterable<number>): number[] => [...numbers].sort((a, b) => a - b);

export async function deadLettersOf(queue: Queue<unknown>) {
  const letters = [];
  for await (const letter of queue.deadLetters()) letters.push(letter);
  return letters;
}

export async function tasksOf(queue: Queue<unknown>, state?: TaskStateName) {
  const tasks = [];
  for await (const task of queue.tasks({ state })) tasks.push(task);
  return tasks;
}

export const dataOf = async (queue: Queue<unknown>, state?: TaskStateName) =>
  (await tasksOf(queue, state)).map(({ data }) => data);

export const untilAborted = (signal: AbortSignal) =>
  signal.aborted || new Promise((resolve) => signal.addEventListener("abort", resolve));

/** Waits until the queue has nothing left to run. */
export async function untilDrained(queue: Queue<unknown>, clock: { sleep(ms: number): Promise<unknown> }, pollMs = 20) {
  for (;;) {
    const { ready, delayed, running } = await queue.counts();
    if (ready + delayed + running === 0) return;
    await clock.sleep(pollMs);
  }
}

/** Runs `body` on a simulated cluster. `spawn` starts a program with one worker. */
export function queueStory(body: (world: ReturnType<typeof worldOf>) => Promise<void>, options = {}): Promise<void> {
  return simulateStore({ seeds: 1, shrink: false, ...options }, (cluster) => body(worldOf(cluster)));
}

function worldOf(cluster: SimulatedCluster) {
  const kv = cluster.clerk();
  return {
    cluster,
    kv,
    queue: openQueue(kv, NAME),
    sleep: (ms: number) => cluster.clock.sleep(ms),
    spawn: (handler, options = {}) =>
      cluster.spawn((clerk) => void openQueue(clerk, NAME).work(handler, { ...QUIET, ...options })),
  };
}
