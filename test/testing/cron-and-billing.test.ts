// @module-tag slow

// Runs the functions that the examples export under simulateStore's default faults.
import { setTimeout as sleep } from "node:timers/promises";

import { expect, test } from "vitest";

import type { Clerk, Job, JobRun } from "../../kvraft/index.js";
import { withDefaultTimeout } from "../../kvraft/internal.js";
import { byDepth } from "../harness/runner/depth.js";
import { simulateStore } from "../harness/sim/simulate-store.js";

interface Cron {
  readonly PERIOD_MS: number;
  readonly scheduleReports: (
    clerk: Clerk,
    write: (run: JobRun) => Promise<string>,
    onError: (error: unknown) => void,
  ) => Job;
}

const load = (name: string): Promise<unknown> => import(`../../examples/${name}.mjs`);
const { PERIOD_MS, scheduleReports } = (await load("cron")) as Cron;
const { BillingWorker, ORDERS } = await import("../../examples/billing/worker.mjs");

const SEEDS = byDepth(2, 20);
const PROCESSES = 3;
const CHAOS_MS = 40_000;
/** Long enough for the leases of crashed processes to expire, and for the others to catch up. */
const RECOVERY_MS = 40_000;

/** Cuts a program off from 1.5 s after its start until its calls have timed out several times, and lets it recover. */
async function runThroughOutage(cluster, main: (clerk: Clerk) => unknown): Promise<void> {
  const program = cluster.spawn((clerk) => main(withDefaultTimeout(clerk, 10_000)));
  await sleep(1500);
  const heal = cluster.partition([program]);
  await sleep(45_000);
  heal();
  await sleep(RECOVERY_MS);
}

test("the billing worker outlasts an outage with the timeout that the guide recommends", ({ signal }) =>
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
