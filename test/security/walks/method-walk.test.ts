// @module-tag slow

import { expect, test } from "vitest";

import { realRuntime } from "../../../runtime/index.js";
import { addresses, freePorts, scratch } from "../../harness/process/nodes.js";
import { Program } from "../../harness/process/processes.js";
import { countedWalk } from "./counted-walk.js";
import { SECRET } from "../etcd-scene.js";
import { CLUSTER_ID, NOT_GATEWAY, Walk } from "./walk.js";

test("no method of either port lets one caller use up a node", () => countedWalk({ names: NOT_GATEWAY }));

test("no method of the JSON gateway lets one caller use up a node", () => countedWalk({ names: /^the gateway/ }));

test("no method of a sharded store lets one caller use up a node", () => countedWalk({ isSharded: true }));

test("no method of either port lets one caller use up a node process with a heap of 128 MiB", async () => {
  const [node] = await addresses(1);
  const [etcdPort] = await freePorts(1);
  const flags = {
    nodes: `1=${node!.host}:${node!.port}`,
    myid: 1,
    "data-dir": scratch(),
    "cluster-id": CLUSTER_ID,
    "etcd-port": etcdPort,
    // A node that pauses for longer than this doubts its list of users, and a busy machine must not cause that.
    "election-timeout": 10_000,
  };
  const program = new Program(["serve", ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`)], {
    nodeFlags: ["--max-old-space-size=128"],
    env: { KVRAFT_SECRET: SECRET.peer },
  });
  await program.event(() => true);
  try {
    const walk = await Walk.prepare({ node: node!, etcdPort: etcdPort!, runtime: realRuntime() });
    await walk.fill(2000, 40_000);
    await walk.oneByOne(20_000, 2, NOT_GATEWAY);
    // Each further step would take more than the heap if it were held at once.
    await walk.allAtOnce(1_400_000, 1);
    await walk.fill(100_000, 1 << 20);
    await walk.allAtOnce(8_000_000, 3, /^the (command (put|delete)|query watch) /);
    await walk.allAtOnce(40_000, 12, /^((etcd|the gateway)'s range, input 1|the query (list|entry)).*reader/);
  } finally {
    expect(program.errors).not.toContain("heap out of memory");
  }
  expect(program.errors.length).toBeLessThan(1 << 20);
}, 300_000);
