// @module-tag slow
// The queue's promises under random crashes, pauses and partitions of its workers and of the servers, while an
// operator pauses the queue and removes tasks.

import { setTimeout as sleep } from "node:timers/promises";

import { expect, test } from "vitest";

import { incrementOnCommit } from "../../kvraft/index.js";
import { openQueue, type Task } from "../../queue/index.js";
import { byDepth } from "../harness/runner/depth.js";
import { ascending, deadLettersOf, NAME, queueStory, QUIET, range, tasksOf } from "./story.js";

const TASKS = 80;
const CHAOS_MS = 40_000;
/** Each task runs within this time after the faults: a lost one may have begun its longest random wait. */
const RECOVERY_MS = 720_000;
/** A task that has never been lost runs within this time after them. */
const FIRST_START_MS = 90_000;

interface Data {
  readonly n: number;
  readonly dueMs: number;
}

const alwaysFails = (n: number): boolean => n % 20 === 7;
const isRemoved = (n: number): boolean => n % 10 === 4;
const usesFinish = (n: number): boolean => n % 2 === 0;

/** Sees every attempt, whichever machine runs it. */
class Oracle {
  readonly violations: string[] = [];
  readonly started = new Set<number>();
  readonly succeeded = new Set<number>();
  /** The tasks that `remove` has found. */
  readonly removed = new Set<number>();
  /** The tasks that were added during the present pause. */
  readonly held = new Set<number>();
  readonly #attempts = new Set<string>();
  readonly #latest = new Map<number, number>();

  onStart({ data: { n, dueMs }, attempt }: Task<Data>): void {
    if (Date.now() < dueMs) this.violations.push(`task ${n} ran early`);
    if (this.#attempts.has(`${n}/${attempt}`)) this.violations.push(`attempt ${attempt} of task ${n} ran twice`);
    if (this.held.has(n)) this.violations.push(`task ${n} started during a pause`);
    this.#attempts.add(`${n}/${attempt}`);
    this.started.add(n);
    this.#latest.set(n, Math.max(attempt, this.#latest.get(n) ?? 0));
  }

  /** Called on the attempt's own machine, whose clock its signal reads. */
  onStep({ data: { n }, attempt, signal }: Task<Data>): void {
    if (attempt < this.#latest.get(n) && !signal.aborted) this.violations.push(`two workers had task ${n}`);
  }
}

test.for([
  ["stop", true],
  ["go on", false],
] as const)(
  "no task is lost, and each finish commits once, if handlers %s when their signals abort",
  ([, obeys], { signal }) =>
    queueStory(
      async ({ cluster, kv, queue }) => {
        const oracle = new Oracle();
        const handler = async (task: Task<Data>) => {
          const { n } = task.data;
          oracle.onStart(task);
          await sleep(Math.random() * 3000, undefined, obeys ? { signal: task.signal } : {});
          oracle.onStep(task);
          if (alwaysFails(n) || (task.attempt === 1 && Math.random() < 0.2)) throw new Error("no");
          if (usesFinish(n)) await task.finish((tx) => incrementOnCommit(tx, `t/effects/${n}`));
          oracle.succeeded.add(n);
        };
        const options = { concurrency: 3, attempts: 3, backoffMs: 200, ttlMs: 4000, ...QUIET };
        for (const _ of range(3)) cluster.spawn((clerk) => void openQueue<Data>(clerk, NAME).work(handler, options));

        const chaos = cluster.chaos(CHAOS_MS);
        const removals: Promise<unknown>[] = [];
        const removeSoon = async (n: number) => {
          await sleep(Math.random() * 4000);
          if (await queue.remove(String(n))) oracle.removed.add(n);
        };
        for (const n of range(TASKS)) {
          const isPaused = n % 20 >= 15;
          if (n % 20 === 15) await queue.pause();
          if (isPaused) oracle.held.add(n);

          const delayMs = n % 3 === 0 ? Math.floor(Math.random() * 5000) : 0;
          const data = { n, dueMs: Date.now() + delayMs };
          const task = { delayMs, ...(n % 2 === 0 && { id: String(n) }) };
          await (n % 5 === 0 ? kv.transaction((tx) => queue.add(data, { tx, ...task })) : queue.add(data, task));
          if (isRemoved(n)) removals.push(removeSoon(n));
          await sleep(CHAOS_MS / TASKS / 2);

          if (n % 20 !== 19) continue;
          oracle.held.clear();
          await queue.resume();
        }
        await Promise.all([chaos, ...removals]);

        const endMs = Date.now();
        const kept = range(TASKS).filter((n) => !oracle.removed.has(n));
        for (let left = await tasksOf(queue); left.some(({ state }) => state !== "dead"); left = await tasksOf(queue)) {
          const waiting = left.filter(({ state }) => state !== "dead");
          const limitMs = waiting.some(({ attempt }) => attempt === 1) ? FIRST_START_MS : RECOVERY_MS;
          expect(Date.now() - endMs, `tasks ${waiting.map(({ data }) => data.n).join()} wait`).toBeLessThan(limitMs);
          await sleep(5000);
        }
        // A worker that was lost with ended tasks leaves its claims until its takeover.
        await sleep(10_000);

        const letters = await deadLettersOf(queue);
        const dead = letters.map(({ data }) => data.n);
        expect(oracle.violations).toEqual([]);
        expect(kept.filter((n) => !oracle.started.has(n))).toEqual([]);
        expect(await queue.counts()).toEqual({ ready: 0, delayed: 0, running: 0, dead: dead.length });
        expect(ascending(dead)).toEqual(range(TASKS).filter(alwaysFails));

        // A removed task has not finished, and never will.
        const alive = kept.filter((n) => !dead.includes(n));
        expect(alive.filter((n) => !usesFinish(n) && !oracle.succeeded.has(n))).toEqual([]);
        const effects = (await kv.list("t/effects/")).entries.map(({ key, value }) => `${key}=${String(value)}`);
        expect(new Set(effects)).toEqual(new Set(alive.filter(usesFinish).map((n) => `t/effects/${n}=1`)));
        expect((await kv.list(`${NAME}/.claims/`)).entries).toEqual([]);
      },
      { seeds: byDepth(4, 60), limitMs: 1_200_000, signal },
    ),
);
