import { existsSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { connect, PaxosClient, PaxosNode, startPaxosNode } from "../../../server/index.js";
import type { NodeAddress } from "../../../server/index.js";
import { addresses, scratch } from "../../harness/process/nodes.js";
import { stallFreeRuntime } from "../../harness/process/stalls.js";
import { track } from "../../harness/waiting.js";
import { until, within } from "../../harness/waiting.js";
import { PaxosNodes } from "./paxos-nodes.js";

const WAIT_MS = 20_000;

describe("groups", () => {
  test("flushing one group leaves the buffers of the others unchanged", async () => {
    const nodes = await PaxosNodes.start([1], { nodes: await addresses(1) });
    const client = nodes.client({ flushIntervalMs: 60_000 });
    client.setRemoteAddress("127.0.0.1", nodes.node(1).address.port);
    const first = client.submit("one", 1);
    const second = client.submit("two", 2);
    await client.flush(1);
    expect(await first).toBe("1:one");
    expect(nodes.journal(1, 2).items).toEqual([]);
    await client.flush(2);
    expect(await second).toBe("1:two");
  });

  test("a call to an unknown group fails only for its sender", async () => {
    const nodes = await PaxosNodes.start();
    const client = nodes.client();
    await expect(client.submit("x", 3)).rejects.toMatchObject({
      code: "UNKNOWN_GROUP",
      group: 3,
      message: expect.stringMatching(/there is no group 3: .*"group-1", "group-2"/) as string,
    });
    expect(await client.submit("x", 1)).toBe("1:x");
    await expect(client.submit("x", 1.5)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
    expect(() => nodes.node(1).leaderOf(9)).toThrow(/no group "group-9"/);
  });
});

describe("snapshots", () => {
  test("a snapshot request for a bare callback fails, and the group keeps running", async () => {
    const nodes = await PaxosNodes.start();
    const client = nodes.client();
    await client.submit("a", 1);
    // A node that has applied nothing yet has nothing to put into a snapshot, and says so without an error.
    await until(WAIT_MS, "the item on node 1", () => nodes.node(1).status().groups["group-1"]!.appliedIndex > 0);
    await using admin = connect({ nodes: nodes.addresses, group: "group-1" });
    await expect(admin.snapshot(1)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
    expect(await client.submit("b", 1)).toBe("2:b");
  });
});

describe("a node", () => {
  test("without persistence warns, and keeps nothing", async () => {
    const lines: string[] = [];
    const note = (_: object, message: string): void => void lines.push(message);
    const dataDir = scratch();
    const config = { nodes: await addresses(1), myid: 1, timeout: 50, dataDir, enableDataPersistence: false };
    const logger = { debug: note, info: note, warn: note, error: note };
    await using node = await startPaxosNode(config, { groups: { 1: () => "ok" }, logger });
    await using client = new PaxosClient({ nodes: config.nodes });
    expect(await client.submit("x", 1)).toBe("ok");
    expect(lines.join("\n")).toMatch(/enableDataPersistence is off/);
    expect(existsSync(join(dataDir, "node-1"))).toBe(false);
    expect(() => node.setGroupId(2, () => {})).toThrow(/this node has started/);
    await expect(node.start()).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  });

  test("that cannot start throws, and can be closed", async () => {
    const nodes = await addresses(1);
    const config = { nodes, myid: 1, timeout: 50, enableDataPersistence: false };
    await using first = await startPaxosNode(config, { groups: { 1: () => {} } });
    expect(first.address.port).toBe(nodes[0]!.port);
    const second = new PaxosNode(config, { groups: { 1: () => {} } });
    await expect(second.start()).rejects.toMatchObject({ code: "LISTEN_FAILED" });
    await second.close();
  });
});

describe("a client", () => {
  test("close times out, and items that were never sent are certainly not applied", async () => {
    const [nowhere] = (await addresses(1)) as [NodeAddress];
    const client = new PaxosClient({ runtime: stallFreeRuntime() });
    client.setRemoteAddress(nowhere.host, nowhere.port);
    const item = track(client.submit("a", 1));
    await within(WAIT_MS, "the end of close", client.close({ timeoutMs: 200 }));
    expect(item.error).toMatchObject({ code: "CLOSED", maybeApplied: false });
  });

  test("a call's timeout and signal work when no node replies", async () => {
    const [nowhere] = (await addresses(1)) as [NodeAddress];
    await using client = new PaxosClient({ nodes: [nowhere], runtime: stallFreeRuntime() });
    const limited = client.submit("a", 1, { timeoutMs: 200 });
    await expect(limited).rejects.toMatchObject({ code: "TIMEOUT", maybeApplied: false });
    await expect(client.submit("a", 1, { signal: AbortSignal.abort("no") })).rejects.toMatchObject({ code: "ABORTED" });
    await expect(client.submit("a", 1, { timeoutMs: -1 })).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  });

  test("of another cluster is refused, instead of retrying forever", async () => {
    const nodes = await PaxosNodes.start([1]);
    await using outsider = new PaxosClient({ nodes: [nodes.addresses[0] as NodeAddress], clusterId: "other" });
    await expect(outsider.submit("a", 1)).rejects.toMatchObject({ code: "REFUSED", reason: "cluster" });
  });

  test("reports a missing address and invalid arguments", async () => {
    const client = new PaxosClient();
    await expect(client.submit("a", 1)).rejects.toMatchObject({ code: "NO_ADDRESS" });
    client.setRemoteAddress("127.0.0.1", 1);
    await expect(client.submit(7 as unknown as string, 1)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
    await expect(client.submit("x".repeat(17 << 20), 1)).rejects.toMatchObject({ code: "ENCODE" });
    await expect(client.submitAll("ab" as unknown as string[], 1)).rejects.toThrow(/takes a list of items/);
    expect(await client.submitAll([], 1)).toEqual([]);
    expect(() => client.setSendBufferSize(0)).toThrow(/1 or more, not 0/);
    expect(() => new PaxosClient({ sendBufferSize: 1.5 })).toThrow(/1 or more, not 1.5/);
    expect(() => new PaxosClient({ flushIntervalMs: -1 })).toThrow(/flushIntervalMs must be a number from 0 to 60000/);
    expect(() => new PaxosClient({ clusterID: "x" } as object)).toThrow(/did you mean clusterId/);
    await client.close();
  });

  test("bytes are copied when they are submitted", async () => {
    const nodes = await PaxosNodes.start();
    const client = nodes.client();
    const bytes = Uint8Array.from(Buffer.from("abc"));
    const answer = client.submit(bytes, 1);
    bytes.fill(0x78);
    expect(await answer).toBe("1:abc");
  });

  test("a batch never exceeds the maximum message size", async () => {
    const limits = { maxClientFrameBytes: 10_000, maxFrameBytes: 20_000 };
    const nodes = await addresses(1);
    const config = { nodes, myid: 1, timeout: 50, enableDataPersistence: false };
    await using _node = await startPaxosNode(config, { limits, groups: { 1: (bytes) => bytes.length } });
    await using client = new PaxosClient({ nodes, limits, sendBufferSize: 1000 });
    const most = 10_000 - 256 - 5;
    const part = 3000;
    const items = [part, part, part, part, most, 0, 0, part, part].map((length) => new Uint8Array(length));
    expect(await Promise.all(items.map((item) => client.submit(item, 1)))).toEqual(items.map(({ length }) => length));
    const empty = Array.from({ length: 5000 }, () => client.submit("", 1));
    expect(new Set(await Promise.all(empty))).toEqual(new Set([0]));
    await expect(client.submit(new Uint8Array(most + 1), 1)).rejects.toMatchObject({ code: "ENCODE" });
    const many = Array.from({ length: 2000 }, () => "");
    await expect(client.submitAll(many, 1)).rejects.toThrow(/takes 10000 bytes, but the limit is 9744/);
    const tooMany = Array.from({ length: 65_001 }, () => "");
    await expect(client.submitAll(tooMany, 1)).rejects.toThrow(/65001 items exceed the limit of 65000/);
  });
});
