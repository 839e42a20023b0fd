// @module-tag slow

// Runs the functions that the examples export under simulateStore's default faults.
import { setTimeout as sleep } from "node:timers/promises";

import { expect, test } from "vitest";

import type { Clerk, Job, JobRun } from "../../kvraft/index.js";
import { withDefaultTimeout } from "../../kvraft/internal.js";
import { byDepth } from "../harness/runner/depth.js";
import { simulateStore } from "../harness/sim/simulate-store.js";

interface WorkQueue {
  readonly enqueue: (clerk: Clerk, task: number, options?: { delayMs: number }) => Promise<void>;
  readonly work: (
    clerk: Clerk,
    handle: (task: number, signal: AbortSignal) => Promise<unknown>,
    signal: AbortSignal,
  ) => Promise<void>;
}

interface Cron {
  readonly PERIOD_MS: number;
  readonly scheduleReports: (
    clerk: Clerk,
    write: (run: JobRun) => Promise<string>,
    onError: (error: unknown) => void,
  ) => Job;
}

const load = (name: string): Promise<unknown> => import(`../../examples/${name}.mjs`);
const { enqueue, work } = (await load("work-queue")) as WorkQueue;
const { PERIOD_MS, scheduleReports } = (await load("cron")) as Cron;
const { BillingWorker, ORDERS } = await import("../../examples/billing/worker.mjs");

const SEEDS = byDepth(2, 20);
const PROCESSES = 3;
const CHAOS_MS = 40_000;
/** Long enough for the leases of crashed processes to expire, and for the others to catch up. */
const RECOVERY_MS = 40_000;

test.for([
  ["stops", true],
  ["goes on", false],
] as const)("the work queue finishes each task once, if a handler %s when its lease ends", ([, obeys], { signal }) =>
  simulateStore({ seeds: SEEDS, signal }, async (cluster) => {
    const tasks = Array.from({ length: 30 }, (_, task) => task);
    const handle = (task: number, lost: AbortSignal): Promise<string> =>
      sleep(Math.random() * 3000, `done ${task}`, obeys ? { signal: lost } : {});
    for (let i = 0; i < PROCESSES; i++) cluster.spawn((clerk) => work(clerk, handle, new AbortController().signal));

    const clerk = cluster.clerk();
    const chaos = cluster.chaos(CHAOS_MS);
    for (const task of tasks) {
      await enqueue(clerk, task);
      await sleep(1000);
    }
    await chaos;
    await sleep(RECOVERY_MS);

    const { entries: results } = await clerk.list("mail/results/");
    expect(results.map(({ value }) => value)).toEqual(tasks.map((task) => `done ${task}`));
    expect(results.filter(({ created, modified }) => created !== modified)).toEqual([]);
    expect((await clerk.list("mail/tasks/")).entries).toEqual([]);
    expect((await clerk.list("mail/claims/")).entries).toEqual([]);
  }),
);

test("the work queue delays a task without blocking others, and gives up after three attempts", ({ signal }) =>
  simulateStore({ seeds: 1, signal }, async (cluster) => {
    const attempts: number[] = [];
    const handle = (task: number): Promise<string> => {
      attempts.push(task);
      return task === 2 ? Promise.reject(new Error("bounced")) : Promise.resolve("done");
    };
    cluster.spawn((clerk) => work(clerk, handle, new AbortController().signal));
    const clerk = cluster.clerk();
    await enqueue(clerk, 1, { delayMs: 20_000 });
    await enqueue(clerk, 2);
    await sleep(15_000);
    expect(attempts).toEqual([2, 2, 2]);
    expect((await clerk.list("mail/failed/")).entries).toMatchObject([
      { value: '{"task":2,"error":"Error: bounced"}' },
    ]);
    await sleep(10_000);
    expect(attempts).toEqual([2, 2, 2, 1]);
  }));

test("the work queue runs each task once, whatever its handler returns", ({ signal }) =>
  simulateStore({ seeds: 1, signal }, async (cluster) => {
    const storable = [undefined, { id: 7 }, 0, "text", Uint8Array.of(255)];
    const results = [1n, "\ud83d", "x".repeat(17 << 20), () => {}, ...storable];
    const handled: number[] = [];
    const handle = async (task: number): Promise<unknown> => {
      handled.push(task);
      return results[task];
    };
    cluster.spawn((clerk) => work(clerk, handle, new AbortController().signal));
    const clerk = cluster.clerk();
    for (const task of results.keys()) await enqueue(clerk, task);
    await sleep(15_000);
    const valuesIn = async (prefix: string) => (await clerk.list(prefix)).entries.map(({ value }) => value);
    expect(handled).toEqual([...results.keys()]);
    expect(await valuesIn("mail/results/")).toEqual(["null", '{"id":7}', "0", "text", Uint8Array.of(255)]);
    expect(await valuesIn("mail/failed/")).toHaveLength(results.length - storable.length);
  }));

/** Cuts a program off from 1.5 s after its start until its calls have timed out several times, and lets it recover. */
async function runThroughOutage(cluster, main: (clerk: Clerk) => unknown): Promise<void> {
  const program = cluster.spawn((clerk) => main(withDefaultTimeout(clerk, 10_000)));
  await sleep(1500);
  const heal = cluster.partition([program]);
  await sleep(45_000);
  heal();
  await sleep(RECOVERY_MS);
}

test("a worker of the queue outlasts an outage with the timeout that the guide recommends", ({ signal }) =>
  simulateStore({ seeds: 1, signal }, async (cluster) => {
    const clerk = cluster.clerk();
    for (let task = 0; task < 10; task++) await enqueue(clerk, task);
    await runThroughOutage(cluster, (own) => work(own, () => sleep(500, "sent"), new AbortController().signal));
    expect((await clerk.list("mail/results/")).entries).toHaveLength(10);
  }));

test("the billing worker outlasts an outage with that timeout", ({ signal }) =>
  simulateStore({ seeds: 1, signal }, async (cluster) => {
    const clerk = cluster.clerk();
    for (let id = 0; id < 100; id++) await clerk.putJSON(`${ORDERS}north/${id}`, { id, cents: 1 });
    const reports: number[] = [];
    // The slow fence lets the outage begin while the worker holds its lock.
    const ledger = { fence: () => sleep(2000), write: (revenue: number) => reports.push(revenue) };
    const services = { region: "north", mailer: { send() {} }, ledger };
    await runThroughOutage(cluster, (own) => new BillingWorker(own, services).run());
    expect(reports.at(-1)).toBe(100);
  }));

test("the cron job outlasts an outage with that timeout", ({ signal }) =>
  simulateStore({ seeds: 1, signal }, async (cluster) => {
    const periods = new Set<number>();
    const write = ({ dueMs }: JobRun): Promise<string> => sleep(periods.add(dueMs).size === 1 ? 1500 : 0, "report");
    await runThroughOutage(cluster, (own) => void scheduleReports(own, write, () => {}));
    const [first] = periods;
    expect(await cluster.clerk().get(`archive/${first}`)).toBe("report");
    expect(Math.max(...periods)).toBeGreaterThan(Date.now() - 3 * PERIOD_MS);
  }));

test("the cron job leaves no period out, and no former holder overwrites a report", ({ signal }) =>
  simulateStore({ seeds: SEEDS, signal }, async (cluster) => {
    const errors: unknown[] = [];
    const started: number[] = [];
    let writer: number | undefined;
    const write = (program: number, { dueMs, token }: JobRun): Promise<string> => {
      writer = program;
      started.push(dueMs);
      return sleep((0.1 + Math.random() / 2) * PERIOD_MS, String(token));
    };
    const onError = (error: unknown): void => void errors.push(error);
    const programs = Array.from({ length: PROCESSES }, (_, program) =>
      cluster.spawn((clerk) => void scheduleReports(clerk, (run) => write(program, run), onError)),
    );
    // Random faults seldom stop a run for longer than the TTL of its lock, so each seed begins with such a pause.
    while (started.length === 0) await sleep(PERIOD_MS / 20);
    const sleeper = programs[writer!]!;
    sleeper.pause();
    await sleep(15_000);
    sleeper.resume();
    await cluster.chaos(CHAOS_MS);
    // The job may be a minute behind, and gains less than two periods per second.
    await sleep(1.5 * RECOVERY_MS);

    const { entries } = await cluster.clerk().list("archive/");
    const reports = entries.filter(({ key }) => key !== "archive/token");
    const periods = reports.map(({ key }) => Number(key.slice("archive/".length)));
    expect(periods).toEqual(periods.map((_, i) => started[0]! + i * PERIOD_MS));
    expect(periods.at(-1)).toBeGreaterThan(Date.now() - 3 * PERIOD_MS);
    const tokens = reports.toSorted((a, b) => a.modified - b.modified).map(({ value }) => Number(value));
    expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
    expect(errors).toEqual([]);
  }));
