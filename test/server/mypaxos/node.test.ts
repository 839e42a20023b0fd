// @module-tag slow

import { existsSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, onTestFinished, test } from "vitest";

import type { EngineName } from "../../../server/config/settings.js";
import { connect, type NodeAddress, PaxosClient, PaxosNode } from "../../../server/index.js";
import { addresses, scratch } from "../../harness/process/nodes.js";
import { stallFreeRuntime } from "../../harness/process/stalls.js";
import { describeVariants, testVariants } from "../../harness/runner/variants.js";
import { track, until, within } from "../../harness/waiting.js";
import { blockingDisk } from "../blocking-disk.js";
import { PaxosNodes } from "./paxos-nodes.js";
import { ENGINES, Journal } from "./virtual-group.js";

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

  testVariants(ENGINES)(
    "a callback that throws stops its group on that node, once; the others continue: $name",
    async ({ name }) => {
      const nodes = await PaxosNodes.start([1, 2, 3], {}, name);
      const client = nodes.client();
      await client.submit("a", 1);
      const leader = await nodes.leader();
      const failure = new Promise((resolve) => nodes.node(leader).once("failure", (...args) => resolve(args)));
      let calls = 0;
      nodes.journal(leader, 1).onItem = () => {
        calls++;
        throw new Error("out of paper");
      };
      expect(await client.submit("b", 1)).toBe("2:b");
      expect(await failure).toMatchObject([{ code: "STATE_MACHINE", cause: { code: "CALLBACK_FAILED" } }, 1]);
      const { groups } = nodes.node(leader).status();
      expect(groups["group-1"]!.failure).toMatch(/callback of group 1 threw in entry .*: out of paper/);
      expect(groups["group-2"]!.failure).toBeNull();
      // This also works through the node whose group has stopped.
      const other = nodes.client({}, [leader]);
      expect(await other.submit("c", 1)).toBe("3:c");
      expect(await other.submit("c", 2)).toBe("1:c");
      await nodes.reach(leader, 2, 1);
      expect(calls).toBe(1);
      expect(nodes.journal(leader, 1).items).toEqual(["a"]);
    },
  );

  test("are independent logs on one port; buffers of different groups do not mix", async () => {
    const nodes = await PaxosNodes.start();
    const client = nodes.client({ sendBufferSize: 2, flushIntervalMs: 60_000 });
    const first = client.submit("one", 1);
    const second = client.submit("two", 2);
    await client.flush();
    expect(await Promise.all([first, second])).toEqual(["1:one", "1:two"]);
    for (const id of [1, 2, 3]) {
      expect(await nodes.reach(id, 1, 1)).toEqual(["one"]);
      expect(await nodes.reach(id, 2, 1)).toEqual(["two"]);
    }
    expect(Object.keys(nodes.node(1).status().groups)).toEqual(["group-1", "group-2"]);
    const { group, leader } = await new Promise<{ group: number; leader: number | null }>((resolve) => {
      nodes.node(1).once("leader", resolve);
      void nodes.kill(2).then(() => nodes.kill(3));
    });
    expect([1, 2]).toContain(group);
    expect(leader).not.toBe(1);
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

  test.each<[what: string, engine: EngineName, fail: () => unknown, message: RegExp]>(
    ENGINES.flatMap(({ name }) => [
      [
        `throws, over ${name}`,
        name,
        () => {
          throw new Error("out of paper");
        },
        /callback of group 1 threw in snapshot\(\): out of paper/,
      ],
      [`returns nothing, over ${name}`, name, () => undefined, /returned undefined in snapshot\(\)/],
      [`returns a promise, over ${name}`, name, () => Promise.resolve(), /returned a promise in snapshot\(\)/],
    ]),
  )(
    "one that %s stops the group on that node; others answer, and each item is applied once",
    async (_, engine, fail, message) => {
      const nodes = await addresses(3);
      const dataDir = scratch();
      const groups = nodes.map(() => new Journal());
      const running = await Promise.all(
        nodes.map(({ id }, i) => {
          const config = { nodes, myid: id, timeout: 150, dataDir };
          const options = { engine, runtime: stallFreeRuntime(), disk: blockingDisk, maxRaftState: 2000 };
          return new PaxosNode(config, { ...options, groups: { 1: groups[i] as Journal } }).start();
        }),
      );
      onTestFinished(() => Promise.all(running.map((node) => node.close({ timeoutMs: 0 }))).then(() => {}));
      const clients = [1, 2, 3, 4].map(() => new PaxosClient({ nodes, sendBufferSize: 1 }));
      onTestFinished(() => Promise.all(clients.map((client) => client.close({ timeoutMs: 0 }))).then(() => {}));
      await clients[0]?.submit("first", 1);
      const leader = running.findIndex((node) => node.leaderOf(1) === node.id);
      const failure = new Promise((resolve) => running[leader]?.once("failure", (...args) => resolve(args)));
      (groups[leader] as Journal).snapshot = fail as () => Uint8Array;
      const lists = clients.map((_client, i) => names(`client ${i} item `, 20));
      await Promise.all(
        clients.map(async (client, i) => {
          for (const item of lists[i] as string[]) {
            expect(await client.submit(item, 1)).toMatch(new RegExp(`:${item}$`));
          }
        }),
      );
      const text = expect.stringMatching(message) as string;
      expect(await failure).toMatchObject([
        { code: "STATE_MACHINE", message: text, cause: { code: "CALLBACK_FAILED" } },
        1,
      ]);
      const items = groups.findIndex((_group, i) => i !== leader && running[i]?.leaderOf(1) === running[i]?.id);
      expect(groups[items]?.items.toSorted()).toEqual(["first", ...lists.flat()].toSorted());
    },
  );

  test("with { apply, snapshot, restore } the log is trimmed, and a restart begins with the snapshot", async () => {
    const nodes = await addresses(1);
    const dataDir = scratch();
    const config = { nodes, myid: 1, timeout: 50, dataDir };
    const options = { maxRaftState: 2000 };
    const journal = new Journal();
    {
      await using node = await new PaxosNode(config, {
        ...options,
        groups: { 1: journal, 2: () => undefined },
      }).start();
      await using client = new PaxosClient({ nodes, sendBufferSize: 1 });
      for (const item of names("item ", 100)) await client.submit(item, 1);
      for (const item of names("item ", 100)) await client.submit(item, 2);
      const { groups } = node.status();
      expect(groups["group-1"]!.snapshotIndex).toBeGreaterThan(50);
      expect(groups["group-1"]!.logBytes).toBeLessThan(2000);
      // A bare callback has no snapshots, so its whole log is kept.
      expect(groups["group-2"]).toMatchObject({ snapshotIndex: 0, firstIndex: 1 });
      expect(existsSync(join(dataDir, "node-1", "group-2"))).toBe(true);
    }
    const again = new Journal();
    let applied = 0;
    again.onItem = () => void applied++;
    await using node = await new PaxosNode(config, { ...options, groups: { 1: again, 2: () => undefined } }).start();
    await using client = new PaxosClient({ nodes });
    expect(await client.submit("last", 1)).toBe("101:last");
    expect(again.items).toEqual([...journal.items, "last"]);
    expect(applied).toBeLessThan(50);
    await node.close();
    // A snapshot cannot be replayed to a callback item by item.
    await expect(new PaxosNode(config, { groups: { 1: () => {}, 2: () => {} } }).start()).rejects.toMatchObject({
      code: "STATE_MACHINE",
      message: expect.stringMatching(/a bare callback cannot read; give it restore/) as string,
    });
  });
});

describe("a node", () => {
  test("without persistence warns, and keeps nothing", async () => {
    const lines: string[] = [];
    const note = (_: object, message: string): void => void lines.push(message);
    const dataDir = scratch();
    const config = { nodes: await addresses(1), myid: 1, timeout: 50, dataDir, enableDataPersistence: false };
    const logger = { debug: note, info: note, warn: note, error: note };
    await using node = await new PaxosNode(config, { groups: { 1: () => "ok" }, logger }).start();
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
    await using first = await new PaxosNode(config, { groups: { 1: () => {} } }).start();
    expect(first.address.port).toBe(nodes[0]!.port);
    const second = new PaxosNode(config, { groups: { 1: () => {} } });
    await expect(second.start()).rejects.toMatchObject({ code: "LISTEN_FAILED" });
    await second.close();
  });

  test("runs Multi-Paxos; one with another engine is refused, and its data too", async () => {
    const nodes = await PaxosNodes.start([1, 2]);
    expect(nodes.node(1).status().engine).toBe("paxos");
    // With an empty directory the node starts, but its peers refuse it.
    const outsider = await nodes.start(3, { engine: "raft" });
    const refusal = /runs the engine "paxos", the caller "raft"; all nodes must run the same/;
    await until(WAIT_MS, "a refusal", () => {
      const errors = outsider.status().peers.map(({ error }) => error ?? "");
      return errors.length === 2 && errors.every((error) => refusal.test(error));
    });
    await nodes.kill(2);
    await expect(nodes.start(2, { engine: "raft" })).rejects.toMatchObject({
      code: "WRONG_DIRECTORY",
      message: expect.stringMatching(/belongs to engine "paxos", but the configuration says "raft"/) as string,
    });
    await nodes.start(2);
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
    await using _node = await new PaxosNode(config, { limits, groups: { 1: (bytes) => bytes.length } }).start();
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

  test("many items: all arrive, in order, whatever the size of the buffer", async () => {
    const nodes = await PaxosNodes.start();
    const client = nodes.client({ sendBufferSize: 50 });
    const items = names("item ", 5000);
    await Promise.all(items.map((item) => client.submit(item, 1)));
    const journals = await Promise.all([1, 2, 3].map((id) => nodes.reach(id, 1, items.length)));
    for (const journal of journals) expect(journal).toEqual(items);
    await until(WAIT_MS, "an idle client", () => client.flush().then(() => true));
  });

  test("sends its buffer on close, and refuses later calls", async () => {
    const nodes = await PaxosNodes.start();
    const client = nodes.client({ sendBufferSize: 100, flushIntervalMs: 60_000 });
    const answers = [client.submit("a", 1), client.submit("b", 2), client.submit("c", 1)];
    await client.close();
    expect(await Promise.all(answers)).toEqual(["1:a", "1:b", "2:c"]);
    await expect(client.submit("d", 1)).rejects.toMatchObject({ code: "CLOSED", maybeApplied: false });
    await expect(client.submitAll([], 1)).rejects.toMatchObject({ code: "CLOSED" });
    expect(() => client.setRemoteAddress("127.0.0.1", 1)).toThrow(/this client is closed/);
    await client.close();
  });
});

const names = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${prefix}${i}`);

describeVariants(ENGINES)("nodes that are down, over $name", ({ name }) => {
  test("the first start needs every node, and from then on one that is down stalls no other", async () => {
    const nodes = await PaxosNodes.start([1, 2], {}, name);
    await until(WAIT_MS, "node 1 waits for node 3 alone", () => String(nodes.node(1).status().awaitedFounders) === "3");
    await expect(nodes.client().submit("x", 2, { timeoutMs: 1000 })).rejects.toThrow("no answer from node 3");
    await nodes.start(3);
    const client = nodes.client();
    expect(await client.submit("x", 1)).toBe("1:x");
    await nodes.kill(3);
    for (let i = 2; i <= 20; i++) expect(await client.submit("x", 1)).toBe(`${i}:x`);
    await nodes.start(3);
    await nodes.reach(3, 1, 20);
  });

  test("a restarted node catches up, and is reached by all peers, including those that restart later", async () => {
    const nodes = await PaxosNodes.start([1, 2, 3], {}, name);
    const client = nodes.client({}, [1, 2, 3]);
    await client.submit("before", 1);
    for (const id of [1, 2, 3]) {
      await nodes.kill(id);
      await client.submitAll(names(`${id}/`, 50), 1);
      await nodes.start(id);
      await nodes.reach(id, 1, 1 + 50 * id);
    }
    expect(nodes.journal(3, 1).items).toEqual(["before", ...names("1/", 50), ...names("2/", 50), ...names("3/", 50)]);
  });

  test("a client that was given one node fails over to the others", async () => {
    const nodes = await PaxosNodes.start([1, 2, 3], {}, name);
    const client = nodes.client({}, [2]);
    await client.submit("a", 1);
    await nodes.kill(2);
    expect(await client.submit("b", 1)).toBe("2:b");
  });
});
