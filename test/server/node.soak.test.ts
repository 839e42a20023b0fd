import { describe, expect, test } from "vitest";

import { connect, type TlsConfig } from "../../server/index.js";
import { TestNodes } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { Authority } from "../transport/certificates.js";

describe("TLS", () => {
  const tlsOf = (authority: Authority, ...names: [string, ...string[]]): TlsConfig => authority.issue(...names);

  test("nodes and clients with certificates; unauthenticated peers and clients that pose as nodes are refused", async () => {
    const authority = new Authority("the cluster's");
    const nodes = await TestNodes.prepare(3, { timeout: 300 });
    await Promise.all([1, 2, 3].map((id) => nodes.start(id, { tls: tlsOf(authority, String(id)) })));
    await using client = connect({ nodes: nodes.addresses, tls: tlsOf(authority, "somebody") });
    await client.clerk.put("k", "v");
    for (const node of nodes.all) expect(await node.clerk.get("k")).toBe("v");

    const foreign = new Authority("another one");
    await using outsider = connect({ nodes: nodes.addresses, tls: tlsOf(foreign, "somebody") });
    await expect(outsider.ready({ timeoutMs: 60_000 })).rejects.toMatchObject({ code: "REFUSED" });
    await using plain = connect({ nodes: nodes.addresses, runtime: stallFreeRuntime() });
    await expect(plain.ready({ timeoutMs: 1000 })).rejects.toMatchObject({ code: "UNAVAILABLE" });

    // A client certificate does not authenticate a node, so the third node, which uses one, stays isolated.
    await nodes.stop(3);
    const posing = await nodes.start(3, { tls: tlsOf(authority, "somebody") });
    await client.clerk.append("k", "w");
    expect(posing.status().peers.map(({ connection }) => connection)).not.toContain("ready");
    expect(posing.leaderOf("kv")).toBe(null);
  });
});

describe("a node", () => {
  test("any of three nodes serves, and closing the leader transfers leadership", async () => {
    // A slow disk must not make the successor's first election time out.
    const nodes = await TestNodes.start(3, { maxRaftState: 20_000, timeout: 1000 });
    await nodes.node(1).clerk.put("k", "v");
    for (const node of nodes.all) expect(await node.clerk.get("k")).toBe("v");
    const leader = await nodes.leader();
    const { term } = leader.status().groups["kv"]!;
    await nodes.stop(leader.id);
    const next = await nodes.leader();
    expect(next.id).not.toBe(leader.id);
    expect(next.status().groups["kv"]!.term).toBe(term + 1);
    expect(await next.clerk.get("k")).toBe("v");
    // Write more than the log that is retained for lagging followers, so that the returning node needs a snapshot.
    for (const key of ["a", "b", "c"]) await next.clerk.put(key, "x".repeat(4 << 20));
    await next.snapshot("kv");
    const again = await nodes.start(leader.id);
    await nodes.caughtUp(leader.id);
    expect(again.status().groups["kv"]!.snapshotBytes).toBeGreaterThan(4 << 20);
    expect(await again.clerk.get("k")).toBe("v");
  });
});
