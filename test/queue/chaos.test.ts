// @module-tag slow
// The queue's promises under random crashes, pauses and partitions of its workers and of the servers.

import { setTimeout as sleep } from "node:timers/promises";

import { expect, test } from "vitest";

import { incrementOnCommit } from "../../kvraft/index.js";
import { openQueue, type Task } from "../../queue/index.js";
import { byDepth } from "../harness/runner/depth.js";
import { ascending, deadLettersOf, NAME, queueStory, QUIET, range } from "./story.js";

const TASKS = 80;
const CHAOS_MS = 40_000;
const RECOVERY_MS = 90_000;

interface Data {
  readonly n: number;
  readonly dueMs: number;
}

const alwaysFails = (n: number): boolean => n % 20 === 7;
const usesFinish = (n: number): boolean => n % 2 === 0;

/** Sees every attempt, whichever machine runs it. */
class Oracle {
  readonly violations: string[] = [];
  readonly started = new Set<number>();
  readonly succeeded = new Set<number>();
  readonly #attempts = new Set<string>();
  readonly #latest = new Map<number, number>();

  onStart({ data: { n, dueMs }, attempt }: Task<Data>): void {
    if (Date.now() < dueMs) this.violations.push(`task ${n} ran early`);
    if (this.#attempts.has(`${n}/${attempt}`)) this.violations.push(`attempt ${attempt} of task ${n} ran twice`);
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
        for (const n of range(TASKS)) {
          const delayMs = n % 3 === 0 ? Math.floor(Math.random() * 5000) : 0;
          const data = { n, dueMs: Date.now() + delayMs };
          await (n % 5 === 0 ? kv.transaction((tx) => queue.add(data, { tx, delayMs })) : queue.add(data, { delayMs }));
          await sleep(CHAOS_MS / TASKS / 2);
        }
        await chaos;
        await sleep(RECOVERY_MS);

        const letters = await deadLettersOf(queue);
        const dead = letters.map(({ data }) => data.n);
        expect(oracle.violations).toEqual([]);
        expect(ascending(oracle.started)).toEqual(range(TASKS));
        expect(await queue.counts()).toEqual({ ready: 0, delayed: 0, running: 0, dead: dead.length });
        // A task that loses its worker four times is buried too, as the guide says.
        const failed = letters.filter(({ data, error }) => alwaysFails(data.n) || !error.includes("has died"));
        expect(ascending(failed.map(({ data }) => data.n))).toEqual(range(TASKS).filter(alwaysFails));

        const alive = range(TASKS).filter((n) => !dead.includes(n));
        expect(alive.filter((n) => !usesFinish(n) && !oracle.succeeded.has(n))).toEqual([]);
        const effects = (await kv.list("t/effects/")).entries.map(({ key, value }) => `${key}=${String(value)}`);
        expect(new Set(effects)).toEqual(new Set(alive.filter(usesFinish).map((n) => `t/effects/${n}=1`)));
        expect((await kv.list(`${NAME}/.claims/`)).entries.filter(({ key }) => !key.endsWith("/.alone"))).toEqual([]);
      },
      { seeds: byDepth(4, 60), signal },
    ),
);
