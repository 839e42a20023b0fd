// @module-tag slow

import { expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { withNodes } from "../../../../harness/sim/node-story.js";
import { Pool } from "../../../../harness/sim/pool.js";

describeVariants(ENGINE_NAMES)("members and their addresses (%s)", (engine) => {
  const story = (tell: (pool: Pool) => Promise<void>) => () =>
    withNodes((net) => tell(new Pool(net)), { nodes: 0, spares: 5, settings: { engine } });

  test(
    "after a change of members, all nodes can return at new addresses, which the cluster then logs",
    story(async (pool) => {
      await pool.found(1, 2);
      await pool.join(3, 1);
      const old = pool.connect(1);
      await old.members.add(pool.net.addressOf(3));
      await old.clerk.put("k", "v");
      await old.close();
      const nodes = pool.nodes(1, 2, 3).map((node) => ({ ...node, port: 7100 }));
      for (const { id } of nodes) pool.net.crash(id);
      await Promise.all(nodes.map(({ id }) => pool.net.start(id, { nodes })));
      const { clerk, members } = pool.net.connect({ nodes });
      expect(await clerk.get("k")).toBe("v");
      await pool.sleep(8000);
      const addresses = nodes.map(({ host, port }) => ({ address: `${host}:${port}`, problem: null }));
      expect(await members.list()).toMatchObject({ members: addresses, isChanging: false, failuresTolerated: 1 });
    }),
  );

  test.each([2, 3])("%i members can take each other's addresses, which the cluster then logs", (count) =>
    story(async (pool) => {
      await pool.found(1, 2);
      await pool.join(3, 1);
      const { clerk, members } = pool.connect(1);
      await members.add(pool.net.addressOf(3));
      await clerk.put("k", "v");
      const moves = await pool.rotate(...[1, 2, 3].slice(0, count));
      const nodes = [...moves.map(({ node }) => node), ...pool.nodes(1, 2, 3).slice(count)];
      await Promise.all(moves.map(({ machine, node }) => pool.net.start(machine, { myid: node.id, nodes })));
      await pool.sleep(8000);
      expect(await clerk.get("k")).toBe("v");
      const addresses = nodes.map(({ host, port }) => ({ address: `${host}:${port}`, problem: null }));
      expect(await members.list()).toMatchObject({ members: addresses, isChanging: false, failuresTolerated: 1 });
      await expect(members.replace(1, { ...nodes[1]!, id: 1 })).rejects.toMatchObject({ code: "MEMBER_EXISTS" });
    })(),
  );

  test("the command that a refused member add suggests has the cluster's settings and credentials", () =>
    withNodes(
      async (net) => {
        const pool = new Pool(net);
        await pool.found(1);
        const flags = `--cluster-id shop${engine === "raft" ? "" : " --engine paxos"} --groups kv,more`;
        const command = `kvraft serve --join --myid 2 --nodes 2=${pool.at(2)},1=${pool.at(1)} ${flags}`;
        const { members } = net.connect({ nodes: [pool.at(1)], clusterId: "shop" });
        await expect(members.add(net.addressOf(2))).rejects.toThrow(
          `with KVRAFT_SECRET set for this cluster, run ${command}`,
        );
      },
      { nodes: 0, spares: 2, settings: { engine, clusterId: "shop", groups: ["kv", "more"] } },
    ));

  test(
    "a restored cluster survives a failure, although no node is configured with all addresses",
    story(async (pool) => {
      await pool.found(1);
      await pool.connect(1).clerk.put("k", "v");
      const backup = await pool.backup(1);
      pool.net.crash(1);
      await pool.restore(backup, [1, 2, 3], {}, (id) => pool.nodes(...new Set([1, id])));
      await pool.net.leader();
      pool.net.crash(1);
      expect(await pool.connect(2, 3).clerk.get("k")).toBe("v");
    }),
  );

  test(
    "a restored cluster logs its addresses, and nodes that know only their own survive failures and changes",
    story(async (pool) => {
      await pool.found(1);
      await pool.connect(1).clerk.put("k", "v");
      const backup = await pool.backup(1);
      pool.net.crash(1);
      await pool.restore(backup, [1, 2, 3], {}, (id) => pool.nodes(id));
      const addresses = [1, 2, 3].map((id) => ({ address: pool.at(id) }));
      const logged = (id: number) => pool.net.node(id).status().groups.kv!.members;
      await pool.net.until(() => [1, 2, 3].every((id) => logged(id).generation === 1));
      expect(logged(3).members).toMatchObject(addresses);
      const { clerk, members } = pool.connect(2);
      expect(await members.list()).toMatchObject({ members: addresses, isChanging: false, failuresTolerated: 1 });
      pool.net.crash(1);
      await pool.join(4, 2);
      await members.replace(1, pool.net.addressOf(4));
      // The remaining majority is a restored node and one that was never told its address.
      for (const id of [2, 3, 4]) pool.net.crash(id);
      await pool.sleep(1);
      await Promise.all([pool.net.start(3, { dataDir: "/restored", nodes: pool.nodes(3) }), pool.join(4, 2)]);
      expect(await clerk.get("k", { timeoutMs: 10_000 })).toBe("v");
    }),
  );

  test.each([0, 700])(
    "a client and the shard map keep a group whose only node is replaced and switched off (%i)",
    (delayMs) =>
      story(async (pool) => {
        await Promise.all([pool.found(1), pool.found(2)]);
        const store = pool.connect(1);
        await store.shards.init({ count: 1 });
        await store.shards.join("east", [pool.at(2)]);
        await store.clerk.put("a/k", "v");
        const watcher = pool.connect(2);
        await watcher.ready();
        await pool.join(3, 2);
        await pool.sleep(1000 + delayMs);
        await pool.connect(2).members.replace(2, pool.net.addressOf(3));
        pool.net.crash(2, true);
        await pool.sleep(3000);
        expect(await watcher.members.list()).toMatchObject({ members: [{ id: 3, problem: null }] });
        for (const { clerk } of [store, pool.connect(1)]) expect(await clerk.get("a/k")).toBe("v");
      })(),
  );

  test.each(["before", "after"])("a group can leave if its machine is replaced %s it begins to", (when) =>
    story(async (pool) => {
      await Promise.all([pool.found(1), pool.found(2), pool.found(4)]);
      const { shards, clerk } = pool.connect(1);
      await shards.init({ count: 2 });
      await shards.join("east", [pool.at(2)]);
      await shards.join("west", [pool.at(4)]);
      const keys = "abcdef".split("").map((folder) => `${folder}/k`);
      for (const key of keys) await clerk.put(key, "v");
      // The shards cannot move while their target is down.
      pool.net.crash(4);
      if (when === "after") await shards.leave("east", { wait: false });
      await pool.join(3, 2);
      await pool.connect(2).members.replace(2, pool.net.addressOf(3));
      pool.net.crash(2);
      await pool.sleep(3000);
      if (when === "before") await shards.leave("east", { wait: false });
      pool.net.crash(1);
      await Promise.all([1, 4].map((id) => pool.net.start(id, { nodes: pool.nodes(id) })));
      const later = pool.connect(1);
      await later.shards.leave("east");
      pool.net.crash(3);
      for (const key of keys) expect(await later.clerk.get(key)).toBe("v");
    })(),
  );

  test(
    "a user that is removed while a shard group is down is removed there when it returns",
    story(async (pool) => {
      await Promise.all([pool.found(1), pool.found(2)]);
      const { shards, users } = pool.connect(1);
      await shards.init({ count: 1 });
      await shards.join("east", [pool.at(2)]);
      for (const name of ["ada", "bob"]) await users.set(name, { read: [""], write: [""] });
      pool.net.crash(2);
      await expect(users.remove("ada")).rejects.toThrow("has not reached group east");
      await pool.net.start(2, { nodes: pool.nodes(2) });
      await pool.sleep(6000);
      expect((await pool.connect(2).users.list()).map(({ name }) => name)).toEqual(["bob", "default"]);
    }),
  );

  test(
    "a new node votes in no group while it still copies one, so it can be removed if it dies",
    story(async (pool) => {
      await pool.found(1);
      const { clerk, members } = pool.connect(1);
      for (let i = 0; i < 10; i++) await clerk.put(`k${i}`, new Uint8Array(100_000));
      await pool.join(2, 1);
      pool.throttle(1, 2, 50);
      await members.add(pool.net.addressOf(2), { wait: false });
      await pool.sleep(8000);
      const { kv, users } = pool.net.node(2).status().groups;
      expect([kv.isCaughtUp, users.commitIndex > 0]).toEqual([false, true]);
      expect((await members.list()).members[1]).toMatchObject({ role: "learner" });
      pool.net.crash(2);
      await members.remove(2, { timeoutMs: 10_000 });
    }),
  );

  test(
    "a new client's admin command waits for its own link to a busy node, which no other node may reach yet",
    story(async (pool) => {
      await pool.found(1, 2, 3);
      pool.net.isolate(1);
      pool.net.machine(1).pause();
      pool.net.runtime.clock.setTimeout(() => pool.net.machine(1).resume(), 400);
      const client = pool.net.connect({ nodes: pool.nodes(1, 2, 3) });
      expect(await client.snapshot(1, { timeoutMs: 3000 })).toMatchObject({ id: 1 });
    }),
  );

  test(
    "an admin command waits for its own link if that has only missed a ping",
    story(async (pool) => {
      await pool.found(1, 2, 3);
      const client = pool.net.connect({ nodes: pool.nodes(1, 2, 3) });
      await client.status();
      pool.net.isolate(1);
      pool.net.machine(1).pause();
      await pool.sleep(2100);
      pool.net.runtime.clock.setTimeout(() => pool.net.machine(1).resume(), 400);
      expect(await client.snapshot(1, { timeoutMs: 3000 })).toMatchObject({ id: 1 });
    }),
  );

  test.for([2, 3])("an admin command is not forwarded by node %i, which is cut off from its target", (cutOff) =>
    story(async (pool) => {
      await pool.found(1, 2, 3);
      pool.cut(1, cutOff);
      pool.net.machine(1).host.linkTo(pool.net.cluster.client(0)).distanceMs = 60_000;
      const client = pool.net.connect({ nodes: pool.nodes(1, 2, 3) });
      await pool.sleep(4000);
      expect(await client.snapshot(1, { timeoutMs: 3000 })).toMatchObject({ id: 1 });
    })(),
  );

  test(
    "a call survives although the nodes list different addresses for its target, as they do behind proxies",
    story(async (pool) => {
      await pool.found(1, 2, 3);
      const client = pool.connect(1);
      await client.clerk.put("k", "v");
      await client.transferLeadership(1);
      await pool.sleep(500);
      pool.net.machine(3).timing.hungUntil = pool.net.runtime.clock.now() + 3000;
      const taken = client.snapshot(3, { timeoutMs: 10_000 }).catch(String);
      pool.net.crash(2);
      await pool.net.start(2, { nodes: [...pool.nodes(1, 2), { ...pool.net.addressOf(3), port: 9003 }] });
      expect(await taken).toMatchObject({ id: 3 });
    }),
  );

  test(
    "a joiner follows the only member that it knows, if that moves before it has sent an entry",
    story(async (pool) => {
      await pool.found(1);
      await pool.join(2, 1);
      await pool.connect(1).members.add(pool.net.addressOf(2), { wait: false });
      pool.net.crash(1);
      await pool.net.start(1, { nodes: [{ ...pool.net.addressOf(1), port: 9001 }] });
      await pool.sleep(8000);
      expect(pool.net.node(2).status().groups["kv"].members.members).toMatchObject([
        { address: expect.stringMatching(/:9001$/) },
        { id: 2, isVoter: true },
      ]);
    }),
  );

  test(
    "no voter is said to be spare if the others could not elect a leader without it",
    story(async (pool) => {
      await pool.found(1, 2, 3);
      const client = pool.connect(1, 2, 3);
      await client.transferLeadership(1);
      await pool.net.node((await pool.net.leader("users")).id).transferLeadership("users", 1);
      await pool.sleep(1000);
      expect(await client.members.list()).toMatchObject({ failuresTolerated: 1, hasLeader: true });
      pool.cut(2, 3);
      await pool.sleep(20_000);
      expect(await client.members.list()).toMatchObject({ hasMajority: true, failuresTolerated: 0 });
      const verdicts = await Promise.all([1, 2].map((id) => client.canStop(id)));
      expect(verdicts.map(({ canStop }) => canStop)).toEqual([false, true]);
    }),
  );
});
