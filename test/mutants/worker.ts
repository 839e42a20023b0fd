// The worker process that searches for a bug. It runs from a compiled tree, and loads only the check that its job
// needs.

import type { Job, Tell, Told } from "./job.js";

const tell: Tell = (told) => void process.send?.(told);

async function search(job: Job): Promise<Told> {
  if (job.kind === "script") return (await import("./scripts.js")).findFailingTest(job, tell);
  if (job.kind === "lab") return (await import("./lab.js")).runLabTest(job, tell);
  if (job.kind === "course") {
    const { loadSolution } = await import("../harness/labs/solutions.js");
    return (await import("./course.js")).runCourse(await loadSolution("2A"), job, tell);
  }
  const { findPowerLoss, findRegisters, findSeed, replayPlan } = await import("./seeded.js");
  if (job.kind === "plan") return replayPlan(job, tell);
  if (job.kind === "power") return findPowerLoss(job, tell);
  return job.kind === "registers" ? findRegisters(job, tell) : findSeed(job, tell);
}

// The parent process has exited.
process.once("disconnect", () => process.exit());

process.once("message", async (job: Job) => {
  tell(await search(job));
  process.disconnect();
});
