// A report that is written once a period, although three machines could write it. When the one that does it dies,
// another one does the same period again. Guaranteed: no period is left out, and every further process has a higher
// token.
//
// A process may also fall asleep at its work (a long pause, a suspended machine) and finish when another one has done
// it again. No lock can prevent that. So whatever the job changes remembers the highest token, and refuses lower ones.
import assert from "node:assert/strict";
import { realpathSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

/** For a job at 03:00 each night: every("reports", { cron: "0 3 * * *", timeZone: "Europe/Berlin" }, job). */
export const PERIOD_MS = 1000;

/** Stores a report, unless a later holder of the job has been here. Returns whether it did. */
async function publish(clerk, { dueMs, token }, text) {
  return clerk.transaction(async (tx) => {
    if (Number(await tx.get("archive/token")) > token) return false;
    tx.put("archive/token", String(token));
    tx.put(`archive/${dueMs}`, text);
    return true;
  });
}

/** Call this in every process. One of them calls `write` in each period, and publishes the text that it returns. */
export function scheduleReports(clerk, write, onError) {
  const job = async (run) => publish(clerk, run, await write(run));
  return clerk.every("reports", PERIOD_MS, job, { onError });
}

async function main() {
  const { connect, startNode } = await import("kvraft/server");
  const dataDir = await mkdtemp(join(tmpdir(), "kvraft-cron-"));
  const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: 7220 + id }));
  const running = await Promise.all(nodes.map(({ id }) => startNode({ nodes, myid: id, dataDir })));

  const runs = [];
  async function write(node, run) {
    runs.push(run);
    console.log(`node ${node.id} has token ${run.token} and writes the report of ${new Date(run.dueMs).toISOString()}`);
    if (runs.length === 1) {
      console.log(`node ${node.id} dies before it is done`);
      await node.close();
    }
    return `by node ${node.id}`;
  }
  for (const node of running) {
    const onError = (error) => console.log(`node ${node.id} has failed: ${error.message}`);
    scheduleReports(node.clerk, (run) => write(node, run), onError);
  }

  const archive = connect({ nodes });
  // The archive has the token and two reports by then.
  for await (const { values } of archive.clerk.follow("archive/")) if (values.size >= 3) break;
  const [first, again] = runs;
  assert.equal(again.dueMs, first.dueMs, "the same period");
  assert.ok(again.token > first.token, "under a higher token");
  assert.ok(await archive.clerk.get(`archive/${first.dueMs + PERIOD_MS}`), "no period is left out");
  assert.equal(await publish(archive.clerk, first, "too late"), false);
  console.log("what the first one had still under way is refused");

  await Promise.all([archive, ...running].map((each) => each.close()));
  await rm(dataDir, { recursive: true });
}

// A test imports the functions above without running this.
if (process.argv[1] && realpathSync(process.argv[1]) === fileURLToPath(import.meta.url)) await main();
