// @module-tag slow

import { describe, expect, test } from "vitest";

import type { KvClient } from "../../server/index.js";
import { CLUSTER_VERSION } from "../../service/versions.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";
import { SigningKeys } from "../../transport/auth/signing-keys.js";
import { kvraft } from "../harness/process/command-line.js";
import { nodeStory, withNodes } from "../harness/sim/node-story.js";
import { Pool } from "../harness/sim/pool.js";
import { folderAt, shardedStory } from "../harness/sim/sharded-nodes.js";
import { SECRET, start } from "./secured-cluster.js";

const SECOND = "the second secret of the nodes";
const THIRD = "the third secret of the nodes";
const RIGHTS = { read: [""], write: [""] };

const previousSecrets = (cluster: NodeCluster) => cluster.running.map((node) => node.status().previousSecret);

/** Takes the two rounds of the manual, with a pause after each node. */
async function rotate(cluster: NodeCluster, previousSecret: string, secret: string, ids = cluster.ids): Promise<void> {
  for (const settings of [{ secret, previousSecret }, { secret }]) {
    for (const id of ids) {
      cluster.node(id).reload(settings);
      await cluster.runtime.clock.sleep(300);
    }
    await cluster.until(() => !previousSecrets(cluster).includes("needed"));
  }
}

async function outcomeWith(cluster: NodeCluster, secret: string | null): Promise<string> {
  await using client = cluster.connect({ secret: String(secret) });
  return await client.clerk.put("k", "v", { timeoutMs: 5000 }).then(
    () => "served",
    (error) => error.code,
  );
}

const marked = async (client: KvClient): Promise<string[]> =>
  (await client.users.list()).flatMap(({ name, needsReissue }) => (needsReissue ? name : []));

describe("The nodes' secret changes without downtime, and the old one is refused afterwards", () => {
  test(
    "a lock and a writer go on, and no leader changes",
    nodeStory(async (cluster, leader, ownerClerk) => {
      const { clerk } = cluster.connect({ secret: (await cluster.connect().users.set("web", RIGHTS))! });
      const lock = await clerk.lock("job", { ttlMs: 2000 });
      const { term } = cluster.node(leader).status().groups["kv"]!;
      const done = new AbortController();
      const rotated = rotate(cluster, cluster.secret, SECOND).finally(() => done.abort());
      while (!done.signal.aborted) {
        await clerk.append("log", "x", { timeoutMs: 500 });
        await cluster.runtime.clock.sleep(50);
      }
      await rotated;
      expect(lock.signal.aborted).toBe(false);
      expect(cluster.node(leader).status().groups["kv"]).toMatchObject({ role: "leader", term });
      await expect(ownerClerk.get("k", { timeoutMs: 5000 })).rejects.toMatchObject({ code: "REFUSED" });
      expect(await outcomeWith(cluster, cluster.secret)).toBe("REFUSED");
      expect(await outcomeWith(cluster, SECOND)).toBe("served");
    }),
  );

  test(
    "a node that restarts with both secrets reaches those that have only the old one",
    nodeStory(async (cluster, leader) => {
      const id = (leader % 3) + 1;
      cluster.crash(id);
      const node = await cluster.start(id, { secret: SECOND, previousSecret: cluster.secret });
      await node.clerk.put("k", "b", { timeoutMs: 1000 });
      expect(node.status().peers.map(({ connection }) => connection)).toEqual(["ready", "ready"]);
    }),
  );

  test(
    "a reload with unusable settings changes nothing",
    nodeStory(async (cluster) => {
      const userSecret = (await cluster.connect().users.set("web", RIGHTS))!;
      for (const node of cluster.running) {
        expect(() => node.reload({})).toThrow("secret cannot be turned on or off");
        expect(() => node.reload({ secret: "short" })).toThrow("at least 16 bytes");
        expect(() => node.reload({ secret: SECOND, previousSecret: userSecret })).toThrow("the secret of a user");
        expect(() => node.reload({ previousSecret: SECOND })).toThrow("without a new one");
      }
      expect(await outcomeWith(cluster, cluster.secret)).toBe("served");
    }),
  );
});

describe("Users' secrets outlive changes of the nodes' secret, and are marked for reissue", () => {
  test(
    "through two changes, a snapshot and a restart",
    nodeStory(async (cluster) => {
      const first = await cluster.connect().users.set("first", { role: "operator", ...RIGHTS });
      await rotate(cluster, cluster.secret, SECOND);
      const operator = cluster.connect({ secret: first! });
      const second = await operator.users.set("second", RIGHTS);
      expect(await marked(operator)).toEqual(["first"]);
      await rotate(cluster, SECOND, THIRD);
      for (const node of cluster.running) await node.snapshot("users");
      for (const id of cluster.ids) cluster.crash(id);
      for (const id of cluster.ids) await cluster.start(id, { secret: THIRD });
      for (const secret of [first, second]) expect(await outcomeWith(cluster, secret)).toBe("served");
      await operator.users.set("first", { read: ["a"] });
      expect(await marked(operator)).toEqual(["first", "second"]);
      const reissued = await operator.users.set("second", { newSecret: true });
      expect(await marked(operator)).toEqual(["first"]);
      expect(reissued?.split(":")[2]).not.toBe(first?.split(":")[2]);
    }),
  );

  test(
    "in every cluster of a store, and in one that joins after the change",
    shardedStory(async (nodes) => {
      const secret = (await (await nodes.startStore()).users.set("web", RIGHTS))!;
      await rotate(nodes.machines, nodes.machines.secret, SECOND, [1, 2, 3]);
      const owner = nodes.connect([1], { secret: SECOND });
      await owner.shards.join("north", await nodes.start([4], { secret: SECOND }));
      const { clerk } = nodes.connect([1], { secret });
      for (const group of ["east", "west", "north"]) {
        const key = `${await folderAt(owner, group)}/k`;
        await clerk.put(key, group, { timeoutMs: 5000 });
        expect(await clerk.get(key)).toBe(group);
      }
    }),
  );

  test("in a backup from before the change, if the restored node has the previous secret", () =>
    withNodes(async (cluster) => {
      const pool = new Pool(cluster);
      await pool.found(1);
      const secret = (await pool.connect(1).users.set("web", RIGHTS))!;
      await pool.restore(await pool.backup(1), [2]);
      cluster.crash(2);
      const both = { secret: SECOND, previousSecret: cluster.secret };
      const node = await cluster.start(2, { dataDir: "/restored", nodes: pool.nodes(2), ...both });
      await cluster.until(() => node.status().previousSecret === "removable");
      node.reload({ secret: SECOND });
      const { clerk } = cluster.connect({ nodes: [pool.at(2)], secret });
      await clerk.put("k", "restored", { timeoutMs: 5000 });
      expect(await clerk.get("k")).toBe("restored");
    }));

  test("the keys of a retired secret open only under a later secret, in any spelling", () => {
    const old = "the first secret of the nodes";
    const record = new SigningKeys([SECOND, old], []).missingRecord()!;
    const publicKey = new SigningKeys([`${old}\n`], []).publicKey;
    expect(new SigningKeys([SECOND, old], [record]).missingRecord()).toBeNull();
    expect(new SigningKeys([SECOND, `${SECOND}\n`], []).missingRecord()).toBeNull();
    expect(new SigningKeys([`${SECOND}\r\n`], [new Uint8Array(3), record]).has(publicKey)).toBe(true);
    expect(new SigningKeys([THIRD], [record]).has(publicKey)).toBe(false);
    expect(new SigningKeys([old], [record]).hasRetired).toBe(false);
  });
});

describe("A user's old secret lasts for the overlap, and no longer", () => {
  test(
    "both secrets work until the overlap ends",
    nodeStory(async (cluster) => {
      const { users } = cluster.connect();
      const old = await users.set("web", RIGHTS);
      const renewed = await users.set("web", { newSecret: true, overlapMs: 20_000 });
      await users.set("web", { read: ["", "a"] });
      for (const node of cluster.running) await node.snapshot("users");
      for (const id of cluster.ids) cluster.crash(id);
      await cluster.startAll();
      const { clerk } = cluster.connect({ secret: old! });
      await clerk.put("k", "old");
      expect(await outcomeWith(cluster, renewed)).toBe("served");
      const { overlapUntilMs = 0 } = (await users.list()).find(({ name }) => name === "web")!;
      await cluster.runtime.clock.sleep(overlapUntilMs - cluster.runtime.clock.now() - 200);
      await clerk.put("k", "still", { timeoutMs: 150 });
      await cluster.runtime.clock.sleep(300);
      await expect(clerk.put("k", "late", { timeoutMs: 5000 })).rejects.toMatchObject({ code: "REFUSED" });
      expect(await outcomeWith(cluster, renewed)).toBe("served");
      expect((await users.list()).find(({ name }) => name === "web")).not.toHaveProperty("overlapUntilMs");
    }),
  );

  test(
    "an overlap of 0 ends it early, in every cluster of a store, and closes the old secret's connections",
    shardedStory(async (nodes) => {
      const owner = await nodes.startStore();
      const keys = [`${await folderAt(owner, "east")}/k`, `${await folderAt(owner, "west")}/k`];
      const old = nodes.connect([1], { secret: (await owner.users.set("web", RIGHTS))! });
      const renewed = nodes.connect([1], {
        secret: (await owner.users.set("web", { newSecret: true, overlapMs: 1e9 }))!,
      });
      for (const key of keys) await old.clerk.put(key, "old");
      expect(await owner.users.set("web", { overlapMs: 0 })).toBeNull();
      for (const key of keys) {
        await expect(old.clerk.put(key, "late", { timeoutMs: 5000 })).rejects.toMatchObject({ code: "REFUSED" });
        expect(await renewed.clerk.get(key)).toBe("old");
      }
    }),
  );

  test(
    "a new secret without an overlap ends both earlier ones",
    nodeStory(async (cluster) => {
      const { users } = cluster.connect();
      const earlier = [await users.set("web", RIGHTS), await users.set("web", { newSecret: true, overlapMs: 1e9 })];
      await expect(users.set("web", { overlapMs: 1 })).rejects.toThrow("an overlap needs a new secret");
      await users.set("web", { newSecret: true });
      for (const secret of earlier) expect(await outcomeWith(cluster, secret)).toBe("REFUSED");
    }),
  );
});

describe("The log tells an operator what a change of credentials did", () => {
  function withLog(tell: (cluster: NodeCluster, lines: Record<string, unknown>[]) => Promise<void>) {
    const lines: Record<string, unknown>[] = [];
    const note = (details: object, message: string): void => void lines.push({ ...details, message });
    const logger = { debug: () => {}, info: note, warn: note, error: note };
    return withNodes(
      async (cluster) => {
        await cluster.startAll();
        await cluster.until(() => cluster.running.every((node) => node.status().clusterVersion === CLUSTER_VERSION));
        await tell(cluster, lines);
      },
      { settings: { logger } },
    );
  }
  const auditOf = (lines: Record<string, unknown>[], pattern: RegExp) =>
    lines.filter(({ audit }) => audit).flatMap(({ message }) => pattern.exec(String(message))?.[1] ?? []);
  const lockedOut = (lines: Record<string, unknown>[]) =>
    lines.filter(({ message }) => String(message).includes("removed too early")).map(({ users }) => users);

  test("the audit line of a user says what became of its secrets", () =>
    withLog(async (cluster, lines) => {
      const { users } = cluster.connect();
      await users.set("web", {});
      await users.set("web", { newSecret: true, overlapMs: 60_000 });
      await users.set("web", { role: "operator" });
      await users.set("web", { overlapMs: 0 });
      await users.set("web", { newSecret: true });
      expect(auditOf(lines, /^make "web".*writes \[\](.*)/)).toEqual([
        "; give it a new secret",
        expect.stringMatching(/^; give it a new secret; keep its old secret until \d/),
        "",
        "; end its old secret",
        "; give it a new secret; end its old secret",
      ]);
    }));

  test("a reload has an audit line, also if it fails", () =>
    withLog(async (cluster, lines) => {
      cluster.node(1).reload();
      expect(() => cluster.node(1).reload({ secret: "short" })).toThrow("at least 16 bytes");
      expect(auditOf(lines, /certificates (were .*)/)).toEqual(["were reloaded", "were not reloaded"]);
    }));

  test("an abandoned change names the users that were added meanwhile, and its advice brings them back", () =>
    withLog(async (cluster, lines) => {
      await cluster.connect().users.set("early", RIGHTS);
      for (const node of cluster.running) node.reload({ secret: SECOND, previousSecret: cluster.secret });
      const late = await cluster.connect().users.set("late", RIGHTS);
      for (const node of cluster.running) node.reload({ secret: cluster.secret });
      expect(lockedOut(lines)).toEqual([["late"], ["late"], ["late"]]);
      expect(await outcomeWith(cluster, late)).toBe("REFUSED");
      await rotate(cluster, SECOND, cluster.secret);
      expect(await outcomeWith(cluster, late)).toBe("served");
      expect(lockedOut(lines)).toHaveLength(3);
    }));

  test("a second change that begins too early names the users of the first secret", () =>
    withLog(async (cluster, lines) => {
      await cluster.connect().users.set("web", RIGHTS);
      cluster.node(1).reload({ secret: SECOND, previousSecret: cluster.secret });
      expect(lockedOut(lines)).toEqual([]);
      cluster.node(1).reload({ secret: THIRD, previousSecret: SECOND });
      expect(lockedOut(lines)).toEqual([["web"]]);
    }));
});

test("user add warns if a new secret ends an overlap early", async () => {
  const [nodes, owner] = await start({});
  await owner.users.set("web", { read: [""] });
  const environment = { KVRAFT_NODES: `127.0.0.1:${nodes.addresses[0]!.port}`, KVRAFT_SECRET: SECRET };
  const renew = () => kvraft(["user", "add", "web", "--new-secret", "--overlap", "1h"], environment);
  expect(await renew()).toMatchObject({ code: 0, err: expect.not.stringContaining("oldest secret") });
  expect(await renew()).toMatchObject({ code: 0, err: expect.stringContaining("the oldest secret of web has ended") });
});
