// @module-tag slow

import { expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../../server/config/settings.js";
import { connect, type KvNode, type NodeStatus } from "../../../../server/index.js";
import type { Sample } from "../../../../server/protocol/status.js";
import { TestNodes } from "../../../harness/process/nodes.js";
import { testVariants } from "../../../harness/runner/variants.js";
import { blockingDisk } from "../../blocking-disk.js";

async function get(node: KvNode, path: string, method = "GET"): Promise<{ status: number; text: string }> {
  const { host, port } = node.httpAddress!;
  const response = await fetch(`http://${host}:${port}${path}`, { method });
  return { status: response.status, text: await response.text() };
}

testVariants(ENGINE_NAMES)("health, readiness, status and metrics (%s)", async (engine) => {
  const nodes = await TestNodes.prepare(3, { engine, httpPort: 0, disk: blockingDisk });
  const lonely = await nodes.start(1);
  for (const path of ["/healthz", "/livez"]) expect(await get(lonely, path)).toEqual({ status: 200, text: "ok\n" });
  await expect
    .poll(() => get(lonely, "/readyz"))
    .toEqual({
      status: 503,
      text: "a new cluster begins only once all its nodes have answered, and there is no answer from node 2, 3\ngroup kv knows no leader\n",
    });
  const healthy = { status: 200, text: '{"health":"true"}' };
  expect(await get(lonely, "/health?exclude=NOSPACE&serializable=true")).toEqual(healthy);
  for (const path of ["/health", "/health?serializable=false"]) {
    expect(await get(lonely, path)).toEqual({ status: 503, text: '{"health":"false"}' });
  }
  await Promise.all([nodes.start(2), nodes.start(3)]);
  await using client = connect({ nodes: nodes.addresses });
  // Wait for a stable leader, because the checks below query the node that handled all requests.
  let leader = await nodes.leader();
  for (let last: KvNode | undefined; last !== leader;) {
    last = leader;
    await client.clerk.put("k", "v");
    expect(await client.clerk.get("k")).toBe("v");
    leader = await nodes.leader();
  }
  // The system group of a new cluster elects its leader a moment later.
  await expect.poll(() => get(leader, "/readyz"), { timeout: 30_000 }).toEqual({ status: 200, text: "ok\n" });
  await expect.poll(() => get(leader, "/health"), { timeout: 30_000 }).toEqual(healthy);
  const status = JSON.parse((await get(leader, "/status")).text) as NodeStatus;
  expect(status).toMatchObject({ id: leader.id, engine, clients: 1, persistent: true });
  expect(status.groups["kv"]).toMatchObject({ role: "leader", store: { keys: 1 }, disk: { health: "ok" } });
  expect(status.peers.map(({ connection }) => connection)).toEqual(["ready", "ready"]);
  await leader.snapshot("kv");
  const { text } = await get(leader, "/metrics");
  for (const line of [
    'kvraft_is_leader{group="kv"} 1',
    'kvraft_snapshots_total{group="kv",origin="own"} 1',
    "kvraft_client_connections 1",
  ]) {
    expect(text).toContain(line);
  }
  for (const kind of ["read", "write"]) {
    expect(text).toMatch(new RegExp(`kvraft_request_seconds_count{group="kv",kind="${kind}"} [1-9]`));
  }
  for (const metric of ["sync", "append", "commit", "apply"]) {
    expect(text).toMatch(new RegExp(`kvraft_${metric}_seconds_count{group="kv"} [1-9]`));
  }
  expect(text).toMatch(/kvraft_elections_total\{group="kv"\} [1-9]/);
  expect(await get(leader, "/nothing")).toMatchObject({ status: 404 });
  expect(await get(leader, "/status", "POST")).toMatchObject({ status: 405 });
});

test("the dashboard's data has every node and its operation counts, but no keys or values", async () => {
  const nodes = await TestNodes.start(3, { httpPort: 0 });
  await using client = connect({ nodes: nodes.addresses });
  await client.clerk.put("a secret key", "a secret value");
  const [first] = nodes.all as [KvNode];
  const { text } = await get(first, "/cluster");
  const samples = JSON.parse(text) as Sample[];
  expect(samples.map(({ id, error }) => [id, error])).toEqual([1, 2, 3].map((id) => [id, null]));
  const writes = samples.map(({ status }) => status!.groups["kv"]!.answered!.writes.operations);
  expect(writes.reduce((sum, count) => sum + count)).toBeGreaterThan(0);
  expect(text).not.toMatch(/a secret/);
  const page = await get(first, "/");
  expect(page).toMatchObject({ status: 200, text: expect.stringMatching(/^<!doctype html>/) as string });
  await nodes.stop(3);
  const without = JSON.parse((await get(first, "/cluster")).text) as Sample[];
  expect(without[2]).toMatchObject({ id: 3, status: null, error: expect.any(String) as string });
  const { findings } = JSON.parse((await get(first, "/report")).text) as { findings: unknown[] };
  expect(findings).toContainEqual(expect.objectContaining({ severity: "error", node: 3 }));
});
