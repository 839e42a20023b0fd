// @module-tag slow

import { expect, test } from "vitest";

import { openQueue } from "../../../../../queue/index.js";
import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { findingsOf } from "../../../../../server/health/findings.js";
import { healthOf } from "../../../../../server/health/health.js";
import { notReady } from "../../../../../server/protocol/status.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { kvOf, listener, withNodes } from "../../../../harness/sim/node-story.js";
import { folderAt, shardedStory } from "../../../../harness/sim/sharded-nodes.js";
import { CAPACITY, fillUp, limit, overwrite, putUntilRefused, untilAll, VALUE } from "../../filling.js";

test("a node frees its own log, also after another program has filled the disk and after a restart", () =>
  withNodes(
    async (net) => {
      limit(net);
      await net.start(1);
      const { clerk } = net.connect();
      await overwrite(clerk, 2 * CAPACITY);
      await fillUp(net, 1);
      net.crash(1, true);
      await net.start(1);
      await overwrite(clerk, CAPACITY);
      expect(net.failures).toEqual([]);
    },
    { nodes: 1 },
  ));

// Large writes preallocate nothing in the log, and neither does a simulated disk. So only the reserve has room.
test.each([
  [1, "runs on"],
  [1, "restarts"],
  [30, "runs on"],
  [30, "restarts"],
])("if a disk fills up right after a new node's first %i large puts, the node %s and deletes", (count, sequel) =>
  withNodes(
    async (net) => {
      limit(net, net.ids, 1e9);
      await net.start(1);
      const { clerk } = net.connect();
      for (let i = 0; i < count; i++) await clerk.put(`big/${i}`, "v".repeat(100_000));
      await net.runtime.clock.sleep(50);
      if (sequel === "restarts") net.crash(1);
      await fillUp(net, 1);
      if (sequel === "restarts") await net.start(1);

      for (let i = 0; i < count; i++) expect(await clerk.delete(`big/${i}`, { timeoutMs: 5000 })).toBe(true);
      expect(net.failures).toEqual([]);
    },
    { nodes: 1, disk: { writeMs: [1, 1], syncMs: [1, 1] } },
  ),
);

test("on a full disk, a new worker drains its queue, which can be paused", () =>
  withNodes(
    async (net) => {
      limit(net);
      await net.startAll();
      const { clerk } = net.connect();
      const queue = openQueue(clerk, "mail");
      for (let n = 0; n < 60; n++) await queue.add(n, { id: String(n) });
      await putUntilRefused(clerk);
      await queue.pause();
      const errors = new Set<string>();
      const handler = ({ data, attempt, finish }) =>
        attempt === 1 && data < 5 ? Promise.reject(new Error("no")) : data % 2 || finish(() => {});
      await using _worker = queue.work(handler, { concurrency: 50, onError: ({ message }) => errors.add(message) });
      await queue.resume();
      await net.runtime.clock.sleep(10_000);
      expect([await queue.counts(), errors]).toEqual([{ ready: 0, delayed: 0, running: 0, dead: 0 }, new Set(["no"])]);
    },
    { nodes: 1 },
  ));

test.each([1, 3])("on %i full disks, a job runs for longer than its log would fit, and then empties them", (nodes) =>
  withNodes(
    async (net) => {
      limit(net);
      await net.startAll();
      const { clerk } = net.connect();
      await putUntilRefused(clerk);
      await expect(clerk.elect("large", VALUE)).rejects.toMatchObject({ code: "DISK_FULL" });
      await expect(clerk.lease()).rejects.toMatchObject({ code: "DISK_FULL" });
      await (await clerk.lock("door")).release();

      // Each run logs the job's name three times.
      const name = "n".repeat(500);
      let runs = 0;
      await new Promise((resolve, onError) => {
        const count = () => void (++runs * 3 * name.length > CAPACITY && resolve(job.close()));
        const job = clerk.every(name, 10, count, { onError, skipMissed: true });
      });
      await clerk.deleteRange("big/");
      await untilAll(net, "ok");
      expect(net.failures).toEqual([]);
    },
    { nodes },
  ),
);

test.each([1, 3])("on %i full disks, writes fail at once, and resume after deletes", (nodes) => {
  const { errors, logger } = listener();
  return withNodes(
    async (net) => {
      limit(net);
      await net.startAll();
      const { clerk } = net.connect();
      const lock = await clerk.lock("held", { ttlMs: 2000 });
      await clerk.put("brief", "x", { ttlMs: 6000 });
      const { count, error } = await putUntilRefused(clerk);
      expect(error).toMatchObject({ code: "DISK_FULL", message: expect.stringContaining("deletes still work") });
      // The disk holds the state twice: as a snapshot, and as the reserve for the next one.
      expect(count * VALUE.length).toBeGreaterThan(CAPACITY / 3);
      await net.runtime.clock.sleep(8000);
      const refused = clerk.put("more", VALUE, { timeoutMs: 100 });
      await expect(refused).rejects.toMatchObject({ code: "DISK_FULL", maybeApplied: false });
      expect([await clerk.get("big/0"), await clerk.get("brief"), lock.signal.aborted]).toEqual([VALUE, "", false]);
      expect(net.running.flatMap((node) => notReady(node.status()))).toEqual([]);
      await lock.release();
      await clerk.deleteRange("big/1");
      await untilAll(net, "ok");
      await clerk.put("more", VALUE);
      expect(errors.filter((text) => text.includes("hangs"))).toEqual([]);
      expect(errors).toContainEqual(expect.stringContaining("the disk is full, and has no room"));
    },
    { nodes, settings: { logger } },
  );
});

test.each(["kv", "reserve"])("on a large disk, the reserve follows the state of a group named %s", (group) =>
  withNodes(
    async (net) => {
      limit(net, [1], 1e10);
      await net.start(1);
      const { clerk } = net.connect({ group });
      await clerk.put("small", "odd");
      await net.runtime.clock.sleep(1000);
      await clerk.put("large", VALUE.repeat(10));
      await net.until(() => net.node(1).status().reserveBytes > 10 * VALUE.length + (512 << 10));
    },
    { nodes: 1, settings: { groups: [group] } },
  ),
);

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  test("a leader whose disk alone is full hands over, and returns by itself once the state fits again", () =>
    withNodes(
      async (net) => {
        limit(net, [1]);
        await net.startAll();
        const client = net.connect();
        await client.clerk.put("k", "v");
        await client.transferLeadership(1);
        for (let i = 0; i < 80; i++) await client.clerk.put(`big/${i}`, VALUE);
        await net.until(() => net.node(1).status().diskSpace === "full");
        await client.clerk.deleteRange("big/");
        // A follower that has not stored the delete learns from the next entry that it is committed.
        await client.clerk.put("next", "");
        await untilAll(net, "ok");
        net.crash(2);
        await client.clerk.append("k", "w");
        expect(await client.clerk.get("k")).toBe("vw");
      },
      { settings: { engine } },
    ));

  test("a leader with room refuses writes if its followers have none", () =>
    withNodes(
      async (net) => {
        limit(net, [2, 3]);
        await net.startAll();
        const client = net.connect();
        await client.clerk.put("k", "v");
        await client.transferLeadership(1);
        const { error } = await putUntilRefused(client.clerk);
        expect(error).toMatchObject({ code: "DISK_FULL", message: expect.stringContaining("nodes 2, 3 are full") });
        for (const id of net.ids) net.crash(id, true);
        await net.startAll();
        await client.clerk.deleteRange("big/");
        await net.runtime.clock.sleep(3000);
        await overwrite(client.clerk, CAPACITY);
      },
      { settings: { engine } },
    ));

  test("concurrent writers to two groups go on while another program takes all that is freed", () =>
    withNodes(
      async (net) => {
        limit(net, net.ids, 2 * CAPACITY);
        await net.startAll();
        const clerks = ["kv", "kv", "other", "other"].map((group) => net.connect({ group }).clerk);
        await Promise.all(clerks.map((clerk) => overwrite(clerk, CAPACITY / 4)));
        for (const id of net.ids) await fillUp(net, id);
        await Promise.all(clerks.map((clerk) => overwrite(clerk, CAPACITY / 2)));
        expect(net.failures).toEqual([]);
      },
      { settings: { engine, groups: ["kv", "other"] } },
    ));
});

test("a value that does not fit is refused, and smaller ones are not", () =>
  withNodes(
    async (net) => {
      limit(net, [1], CAPACITY / 2);
      await net.start(1);
      const { clerk } = net.connect();
      await expect(clerk.put("k", VALUE.repeat(20))).rejects.toThrow(/the disk of node 1 is too full for \d+ more/);
      await clerk.put("k", VALUE);
    },
    { nodes: 1 },
  ));

test("a node takes a snapshot early, while writes go on", () =>
  withNodes(
    async (net) => {
      limit(net);
      const node = await net.start(1);
      const { clerk } = net.connect();
      while (kvOf(net, 1).snapshotIndex === 0) {
        await clerk.put("k", VALUE);
        expect(node.status().diskSpace).toBe("ok");
      }
      expect(kvOf(net, 1).lastIndex).toBeLessThan(CAPACITY / VALUE.length);
    },
    { nodes: 1, settings: { maxHistoryBytes: 0 } },
  ));

test(
  "a full shard group refuses writes while the others take them, and its shards can be moved away",
  shardedStory(async (nodes) => {
    limit(nodes.machines, [2]);
    const client = await nodes.startStore();
    const east = await folderAt(client, "east");
    const west = await folderAt(client, "west");
    const { error } = await putUntilRefused(client.clerk, east);
    expect(error).toMatchObject({ code: "DISK_FULL", maybeApplied: false });
    await client.clerk.put(`${west}/k`, VALUE);
    await client.clerk.delete(`${east}/0`);
    await client.shards.leave("east");
    await client.clerk.put(`${east}/more`, VALUE);
    await untilAll(nodes.machines, "ok");
  }),
);

test("a shard serves until the disk of its target has room", () =>
  shardedStory(async (nodes) => {
    limit(nodes.machines, [2]);
    const client = await nodes.startStore();
    const { clerk, shards } = client;
    const [east, west] = await Promise.all(["east", "west"].map((name) => folderAt(client, name)));
    await putUntilRefused(clerk, east);
    const { shard } = await shards.where(`${west}/k`);
    await shards.move(shard, "east", { wait: false });
    await nodes.sleep(20_000);
    await clerk.put(`${west}/k`, "v", { timeoutMs: 5000 });
    expect((await shards.status({ sampleMs: 0 })).shards[shard]!.problem).toMatch(/disk.* full/);
    await clerk.deleteRange(`${east}/`);
    await shards.move(shard, "east");
  })());

test("a custom state machine takes the commands that its settings name as adding no data", () => {
  let texts: string[] = [];
  const list = {
    apply: (text: string) => (text === "clear" ? (texts = []).length : texts.push(text)),
    query: () => texts.length,
    snapshot: () => texts.map((text) => Buffer.from(text)),
    restore: (chunks: Iterable<Uint8Array>) =>
      void (texts = Array.from(chunks, (each) => Buffer.from(each).toString())),
  };
  const groupSettings = { list: { addsNoData: (text: string) => text === "clear" } };
  return withNodes(
    async (net) => {
      limit(net);
      const client = (await net.start(1)).rsm<string, number>("list");
      const fill = async () => {
        for (;;) await client.submit(VALUE);
      };
      await expect(fill()).rejects.toMatchObject({ code: "DISK_FULL" });
      await client.submit("clear");
      await untilAll(net, "ok");
      expect(await client.submit(VALUE)).toBe(1);
    },
    { nodes: 1, settings: { stateMachines: { list }, groupSettings } },
  );
});

test("the start's error, the log and the status name copies that may share blocks with the node's files", () => {
  const { errors, logger } = listener();
  const namingCopies = expect.stringContaining("a copy of the data directory, move the copy to another disk");
  return withNodes(
    async (net) => {
      net.machine(1).disk.faults.capacityBytes = 0;
      await expect(net.start(1)).rejects.toMatchObject({ code: "DISK_FULL", message: namingCopies });

      limit(net);
      await net.start(1);
      const client = net.connect();
      await putUntilRefused(client.clerk);
      await untilAll(net, "full");
      expect(errors).toContainEqual(namingCopies);

      const [sample] = await client.status();
      for (const diskSpace of ["full", "freeing"]) {
        const findings = findingsOf(healthOf([{ ...sample, status: { ...sample.status, diskSpace } }]));
        expect(findings.map(({ advice }) => advice)).toContainEqual(namingCopies);
      }

      await net.node(1).close();
      net.crash(1, true);
      net.machine(1).disk.lose("/data/node-1/_reserve");
      net.machine(1).disk.faults.capacityBytes = 0;
      await expect(net.start(1, { groups: ["kv", "new"] })).rejects.toMatchObject({ message: namingCopies });
    },
    { nodes: 1, settings: { logger } },
  );
});
