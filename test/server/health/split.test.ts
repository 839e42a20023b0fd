// @module-tag slow

// A cluster that is split by a restore, over TLS and as the HTTP port shows it.

import { expect, test } from "vitest";

import { restore } from "../../../server/index.js";
import { scratch, TestNodes } from "../../harness/process/nodes.js";
import { stallFreeClock } from "../../harness/process/stalls.js";
import { collect } from "../../harness/sim/restores.js";
import { Authority } from "../../transport/certificates.js";

const WAIT = { timeout: 40_000 };
/** The restored node reports an old one that has called it for this long. */
const PERSISTENT_MS = 15_000;

// A caller that finds another id in the certificate hangs up before it says who it is, so node 7 cannot know.
test.for([
  { survivorId: 1, reporters: [1, 2, 3] },
  { survivorId: 7, reporters: [2, 3] },
])(
  "with TLS, the status page and the metrics show a split from node $survivorId",
  async ({ survivorId, reporters }) => {
    const authority = new Authority("ca");
    const machines = await TestNodes.prepare(3, { httpPort: 0 });
    const start = (id: number, settings = {}) => machines.start(id, { tls: authority.issue(String(id)), ...settings });
    const read = async (id: number, path: string) =>
      (await fetch(`http://${machines.node(id).status().http}${path}`)).text();
    const metricOf = async (id: number) => /^kvraft_split_by_restore\S* (\d)/m.exec(await read(id, "/metrics"))[1];

    await Promise.all([1, 2, 3].map((id) => start(id)));
    await expect.poll(() => machines.all.every((node) => node.status().clusterIdentity), WAIT).toBe(true);
    const backup = await collect(machines.node(1).backup());
    for (const id of [1, 2, 3]) await machines.stop(id);
    const survivor = { nodes: [{ ...machines.addresses[0], id: survivorId }], dataDir: scratch() };
    await restore(backup, survivor);
    // Old nodes that have elected a leader no longer give way to the restored one.
    await Promise.all([2, 3].map((id) => start(id)));
    await machines.node(2).clerk.put("k", "v");
    await machines.node(3).clerk.get("k");
    expect(await metricOf(2)).toBe("0");

    await start(survivorId, survivor);
    // The nodes' clock stands still while this process waits for a core, but the timeout of a poll does not.
    if (reporters.includes(survivorId)) await stallFreeClock.sleep(PERSISTENT_MS);
    await expect.poll(() => Promise.all(reporters.map(metricOf)), WAIT).toEqual(reporters.map(() => "1"));
    const { findings } = JSON.parse(await read(2, "/report"));
    expect(findings[0].text).toContain(
      `split by a restore: restored nodes run at 127.0.0.1:${survivor.nodes[0].port},`,
    );
  },
);
