// The lost majority that returns after a restore still runs the last release.

import { expect, onTestFinished, test, vi } from "vitest";

import type * as Server from "../../server/index.js";
import { kvraft } from "../harness/process/command-line.js";
import { addresses, scratch } from "../harness/process/nodes.js";
import { expectWarnings } from "../harness/warnings.js";
import { current, latest, type Build } from "./build.js";
import { LIMIT, SECRET, WAIT_MS } from "./cluster.js";

const SPLIT = "the cluster is split by a restore";

const serverOf = (build: Build) => build.load("kvraft/server") as typeof Server;

test("a client, status and the restored node notice old nodes of the last release", async () => {
  expectWarnings(SPLIT);
  const nodes = await addresses(3);
  const start = async (build: Build, settings) => {
    const node = await serverOf(build).startNode({ secret: SECRET, ...settings });
    onTestFinished(() => node.close());
    return node;
  };
  const dataDir = scratch();
  const startOld = (ids: number[]) => Promise.all(ids.map((myid) => start(latest, { nodes, myid, dataDir })));
  const original = await startOld([1, 2, 3]);
  await expect.poll(() => original.every((node) => node.status().clusterIdentity), { timeout: WAIT_MS }).toBe(true);
  await Promise.all(original.map((node) => node.close()));

  const { backupFromDirectory, restore } = serverOf(current);
  const alone = { nodes: [nodes[0]], dataDir: scratch() };
  await restore(backupFromDirectory(`${dataDir}/node-1`), alone);
  // Old nodes that have elected a leader no longer give way to the restored one.
  const returned = await startOld([2, 3]);
  for (const { clerk } of returned) await clerk.put("k", "v", LIMIT);
  const survivor = await start(current, { ...alone, myid: 1 });

  const list = nodes.map(({ host, port }) => `${host}:${port}`).join(",");
  const run = (args: string[]) => kvraft(args, { KVRAFT_SECRET: SECRET });
  const sides = `${SPLIT}: restored nodes run at 127.0.0.1:${nodes[0].port},`;
  // The old nodes report the split about a second after their start.
  await expect
    .poll(async () => (await run(["get", "k", "--nodes", list])).err, { timeout: WAIT_MS })
    .toMatch(/one side only/);
  const { out } = await run(["status", "--nodes", `127.0.0.1:${nodes[1].port}`]);
  expect(out).toContain(sides);
  expect(out.match(/what to do: .*/g)).toEqual([expect.stringContaining("delete nothing")]);
  await expect.poll(() => survivor.status().split?.length, { timeout: WAIT_MS }).toBe(3);

  // A client that reaches only the old side uses it, and warns.
  await using client = serverOf(current).connect({ nodes: nodes.slice(1), secret: SECRET });
  expect(await client.clerk.get("k", LIMIT)).toBe("v");
  await expect
    .poll(() => vi.mocked(process).emitWarning.mock.calls.join(), { timeout: WAIT_MS })
    .toContain("This client uses the side of");
});
