// `client.rsm` needs nothing new of the nodes, and tells the causes of a refusal apart by their text.
import { expect, onTestFinished, test } from "vitest";

import * as current from "../../server/index.js";
import { addresses, scratch } from "../harness/process/nodes.js";
import { Sum } from "../harness/sim/sum.js";
import { latest } from "./build.js";
import { SECRET, WAIT_MS } from "./cluster.js";

test("client.rsm calls the open state machine of nodes of the latest release, and says what to set for other groups", async () => {
  const { startNode } = latest.library;
  const nodes = await addresses(3);
  const common = { nodes, dataDir: scratch(), secret: SECRET, groupSettings: { sum: { isOpen: true } } };
  const start = async (myid: number) => {
    const node = await startNode({ ...common, myid, stateMachines: { sum: new Sum(), closed: new Sum() } });
    onTestFinished(() => node.close({ timeoutMs: 0 }));
  };
  await Promise.all([1, 2, 3].map(start));
  await using client = current.connect(`${nodes[0].host}:${nodes[0].port}`, { secret: SECRET, timeoutMs: WAIT_MS });

  expect([await client.rsm("sum").submit(2), await client.rsm("sum").query("total")]).toEqual([2, 2]);
  const gated = client.rsm("sum", { gate: { minRules: () => 2 } });
  await expect(gated.submit(1)).rejects.toMatchObject({ code: "VERSION_TOO_LOW" });

  const remedies = { closed: "set groupSettings.closed.isOpen", smu: "set stateMachines.smu", kv: '{ group: "kv" }' };
  for (const [group, remedy] of Object.entries(remedies)) {
    const refusal = { code: "UNKNOWN_SERVICE", message: expect.stringContaining(remedy) };
    await expect(client.rsm(group).submit(1)).rejects.toMatchObject(refusal);
  }
});
