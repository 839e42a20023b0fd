import { join } from "node:path";

import { expect, test } from "vitest";

import type { NodeStatus } from "../../server/index.js";
import { scratch } from "../harness/process/nodes.js";
import { Program } from "../harness/process/processes.js";

test("kvraft cluster serves etcd's API, and in a later run on the same port without the flag", async () => {
  const args = ["cluster", "--data-dir", scratch(), "--size", "1", "--port", "0"];
  const urls = new Set<unknown>();
  for (const flags of [["--etcd-port", "0"], []]) {
    const program = new Program([...args, ...flags]);
    const { etcd } = await program.event(({ event }) => event === "node");
    urls.add(etcd);
    expect(await (await fetch(`${etcd as string}/version`)).json()).toMatchObject({ etcdserver: "3.5.13" });
    program.signal("SIGINT");
    expect(await program.ended).toBe(0);
  }
  expect(urls.size).toBe(1);
});

test("kvraft cluster leaves the nodes a memory limit that the user has set", async () => {
  const env = { ...process.env, KVRAFT_MAX_MEMORY_BYTES: String(256 << 20) };
  const dataDir = scratch();
  const program = new Program(["cluster", "--data-dir", dataDir, "--size", "1", "--port", "0"], { env });
  const { http } = await program.event(({ event }) => event === "node");
  // The first write brings the limits into the store.
  expect(await new Program(["put", "key", "value", "--config", join(dataDir, "cluster.json")]).ended).toBe(0);
  const { groups } = (await (await fetch(`http://${http as string}/status`)).json()) as NodeStatus;
  expect(groups["kv"].store!.maxBytes).toBeLessThan(256 << 20);
  program.signal("SIGINT");
  expect(await program.ended).toBe(0);
});
