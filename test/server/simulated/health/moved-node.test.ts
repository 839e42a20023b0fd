// @module-tag slow

// What `kvraft status` says if a node has a new address, and only its own settings were corrected.

import { expect, test } from "vitest";

import { movesOf } from "../../../../server/health/moved-nodes.js";
import { findingsOf } from "../../../../server/health/findings.js";
import { checkReadiness } from "../../../../server/health/readiness.js";
import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { nodeStory } from "../../../harness/sim/node-story.js";

async function findingsAt(cluster: NodeCluster, nodes) {
  await cluster.runtime.clock.sleep(8000);
  await using client = cluster.connect({ nodes });
  return findingsOf(await checkReadiness(() => client.status(), cluster.runtime.clock));
}

/** Restarts node 3 on another port. Returns the corrected setting, and the node's two addresses. */
async function moveNode3(cluster: NodeCluster) {
  const { host, port } = cluster.addressOf(3);
  const nodes = cluster.addresses.map((node) => (node.id === 3 ? { ...node, port: port + 100 } : node));
  cluster.crash(3);
  await cluster.start(3, { nodes });
  return { nodes, before: `${host}:${port}`, after: `${host}:${port + 100}` };
}

test.for(["new", "old"])("status at the %s addresses names both, and its advice brings the node back", (asked) =>
  nodeStory(async (cluster) => {
    const { nodes, before, after } = await moveNode3(cluster);
    const [first, ...effects] = await findingsAt(cluster, asked === "new" ? nodes : cluster.addresses);
    expect(first.text).toBe(`node 3 runs at ${after}, but node 1, 2 dial it at ${before}`);
    expect(effects.flatMap(({ advice }) => advice ?? [])).toEqual([]);

    const [, entry, ids] = /^put (\S+) into the nodes setting of node ([\d, ]+), and restart one/.exec(first.advice);
    const unmoved = cluster.addresses.slice(0, 2).map(({ id, host, port }) => `${id}=${host}:${port}`);
    const left = [];
    for (const id of ids.split(", ").map(Number)) {
      cluster.crash(id);
      await cluster.start(id, { nodes: [...unmoved, entry].join(",") });
      left.push((await findingsAt(cluster, nodes))[0]?.text);
    }
    expect(left).toEqual([`node 3 runs at ${after}, but node 2 dials it at ${before}`, undefined]);
    expect(await cluster.node(3).clerk.get("k")).toBe("a");
  })(),
);

test(
  "a moved node that is needed for a majority is not taken for a lost one",
  nodeStory(async (cluster) => {
    await moveNode3(cluster);
    cluster.crash(2);
    const findings = await findingsAt(cluster, cluster.addresses);
    expect(findings[1].text).toMatch(/^there is no majority/);
    expect(findings.flatMap(({ advice }) => advice ?? [])).toEqual([expect.stringMatching(/^put 3=/)]);
  }),
);

test(
  "a moved node that has stopped again is only down",
  nodeStory(async (cluster) => {
    await moveNode3(cluster);
    await cluster.runtime.clock.sleep(2000);
    cluster.crash(3);
    expect(await findingsAt(cluster, cluster.addresses)).toMatchObject([
      { advice: expect.stringMatching(/^start it/) },
    ]);
  }),
);

test(
  "a cut link is still blamed on the network",
  nodeStory(async (cluster) => {
    cluster.isolate(3);
    const [first] = await findingsAt(cluster, cluster.addresses);
    expect(first).toMatchObject({ text: "node 1: it cannot reach node 3", advice: expect.stringMatching(/network/) });
  }),
);

test.each([
  ["localhost:7002", "127.0.0.1:7002", 0],
  ["Node-2.example.test.:7002", "node-2.example.test:7002", 0],
  ["[2001:db8:0::2]:7002", "[2001:DB8::2]:7002", 0],
  ["localhost:7002", "127.0.0.1:7003", 1],
])("a node at %s that is dialled at %s counts as %i moves", (announced, address, moves) => {
  const peers = [{ id: 2, address, announced, error: "it does not answer" }];
  expect(movesOf([{ id: 1, status: { id: 1, peers, groups: {} } }])).toHaveLength(moves);
});
