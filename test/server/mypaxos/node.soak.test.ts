import { existsSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, onTestFinished, test } from "vitest";

import type { EngineName } from "../../../server/config/settings.js";
import { PaxosClient, startPaxosNode } from "../../../server/index.js";
import { addresses, scratch } from "../../harness/process/nodes.js";
import { stallFreeRuntime } from "../../harness/process/stalls.js";
import { until } from "../../harness/waiting.js";
import { PaxosNodes } from "./paxos-nodes.js";
import { ENGINES, Journal } from "./virtual-group.js";

const WAIT_MS = 20_000;

const names = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${prefix}${i}`);

describe("groups", () => {
  test.each(ENGINES)(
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

describe.each(ENGINES)("nodes that are down, over $name", ({ name }) => {
  test("a node that was never started stalls no other", async () => {
    const nodes = await PaxosNodes.start([1, 2], {}, name);
    const client = nodes.client();
    for (let i = 1; i <= 20; i++) expect(await client.submit("x", 1)).toBe(`${i}:x`);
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

describe("snapshots", () => {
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
          const runtime = stallFreeRuntime();
          return startPaxosNode(config, { engine, runtime, maxRaftState: 2000, groups: { 1: groups[i] as Journal } });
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
          for (const item of lists[i] as string[])
            expect(await client.submit(item, 1)).toMatch(new RegExp(`:${item}$`));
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
      await using node = await startPaxosNode(config, { ...options, groups: { 1: journal, 2: () => undefined } });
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
    await using node = await startPaxosNode(config, { ...options, groups: { 1: again, 2: () => undefined } });
    await using client = new PaxosClient({ nodes });
    expect(await client.submit("last", 1)).toBe("101:last");
    expect(again.items).toEqual([...journal.items, "last"]);
    expect(applied).toBeLessThan(50);
    await node.close();
    // A snapshot cannot be replayed to a callback item by item.
    await expect(startPaxosNode(config, { groups: { 1: () => {}, 2: () => {} } })).rejects.toMatchObject({
      code: "STATE_MACHINE",
      message: expect.stringMatching(/a bare callback cannot read; give it restore/) as string,
    });
  });
});

describe("a node", () => {
  test("runs Multi-Paxos; one with another engine is refused, and its data too", async () => {
    const nodes = await PaxosNodes.start([1, 2]);
    expect(await nodes.client().submit("x", 1)).toBe("1:x");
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
    expect(await nodes.client().submit("y", 1)).toBe("2:y");
  });
});

describe("a client", () => {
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
