// A status reports a group's failure only as text, so this checks that the text of an older node is understood.
import { expect, onTestFinished, test } from "vitest";

import * as current from "../../server/index.js";
import { kvraft } from "../harness/process/command-line.js";
import { addresses, scratch } from "../harness/process/nodes.js";
import { Sum } from "../harness/sim/sum.js";
import { latest } from "./build.js";

class Broken extends Sum {
  override apply(): number {
    throw new Error("a typo");
  }
}

test("status names a state machine that has stopped on nodes of the last release", async () => {
  const released = latest.library;
  const nodes = await addresses(3);
  const dataDir = scratch();
  const start = async ({ startNode }: typeof current, myid: number, sum: Sum) => {
    const node = await startNode({ nodes, myid, dataDir, stateMachines: { sum } });
    onTestFinished(() => node.close({ timeoutMs: 0 }));
    return node.on("error", () => {});
  };
  const [first] = await Promise.all([
    start(current, 1, new Sum()),
    start(released, 2, new Broken()),
    start(released, 3, new Broken()),
  ]);
  first
    .rsm("sum")
    .submit(1)
    .catch(() => {});
  const list = nodes.map(({ id, host, port }) => `${id}=${host}:${port}`).join(",");
  await expect
    .poll(async () => (await kvraft(["status", "--nodes", list])).out, { timeout: 60_000 })
    .toMatch(/^group sum serves no calls, because its state machine has stopped on node 2, 3;/);
});
