import { expect, test } from "vitest";

import { withNodes } from "../../harness/sim/node-story.js";
import { begin, testLargeLogs } from "./large-log.shared.js";

testLargeLogs("raft");

test.each(["directly", "through another node"])("a snapshot that is asked for %s may take its whole timeout", (way) =>
  withNodes(async (net) => {
    const { probes } = await begin(net);
    const client = net.connect();
    await client.ready();
    if (way !== "directly") for (const link of net.cluster.clientLinks(1, 1)) link.cut();
    await net.runtime.clock.sleep(6000);
    probes[1].blockMs = 30_000;
    const taking = client.snapshot(2, { timeoutMs: 600_000 });
    await net.runtime.clock.sleep(25_000);
    // Other commands do not wait for it.
    await client.transferLeadership(2);
    await client.transferLeadership(3);
    probes[1].blockMs = 0;
    expect((await taking).groups["kv"]!.snapshotIndex).toBeGreaterThan(0);
  }),
);
