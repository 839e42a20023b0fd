// Records a store whose periodic jobs have run once, or not yet.

import { scratch } from "../../harness/process/nodes.js";
import { until } from "../../harness/waiting.js";
import type { Image } from "../fixture.js";
import { FIRST_RUN_MS, JOBS } from "../job-schedules.js";
import { LIMIT, readView, WAIT_MS } from "../view.js";
import type { Writer } from "./old-cluster.js";
import { storeImage } from "./programs.js";

/** The jobs are created this long before their first run. */
const LEAD_MS = 10_000;

export async function recordJobs({ library, load }: Writer): Promise<Image[]> {
  const shiftMs = FIRST_RUN_MS - LEAD_MS - Date.now();
  const runtime = { ...load("kvraft").realRuntime(), timeOfDay: () => Date.now() + shiftMs };
  const dataDir = scratch();
  await using kv = await library.openStore({ dataDir, runtime });

  const jobs = Object.entries(JOBS).map(([name, schedule]) => kv.every(name, schedule, () => {}));
  for (const name of ["nightly", "hourly"]) {
    const hasRun = async () => (await kv.get(`every/${name}/.last`, LIMIT)) === String(FIRST_RUN_MS);
    await until(WAIT_MS, `the job ${name} has run`, hasRun);
  }
  await Promise.all(jobs.map((job) => job.close()));

  const { entries } = await kv.list("every/", LIMIT);
  const scope = { prefix: "every/", keys: entries.map(({ key }) => key) };
  const views = [{ group: "kv", scope, view: await readView(kv, scope) }];
  return [{ ...storeImage("crashed", dataDir, {}, { views }), timeOfDayMs: runtime.timeOfDay() }];
}
