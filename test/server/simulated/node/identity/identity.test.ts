// @module-tag slow

// Machines are reused, so an address can lead to any cluster. All clusters here share their name, their secret and
// their node ids.

import { expect, test, vi } from "vitest";

import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { SystemState } from "../../../../../server/system-group/system-state.js";
import { beginWithMajority } from "../../../../harness/old-founders.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { withNodes } from "../../../../harness/sim/node-story.js";
import { Pool } from "../../../../harness/sim/pool.js";

describeVariants(ENGINE_NAMES)("the identity of a cluster (%s)", (engine) => {
  const story = (tell: (pool: Pool) => Promise<void>) => () =>
    withNodes((net) => tell(new Pool(net)), { nodes: 0, spares: 6, settings: { engine } });

  test(
    "is the same on all its nodes, differs between clusters, and survives restarts and snapshots",
    story(async (pool) => {
      const [first, second] = await Promise.all([pool.found(1, 2, 3), pool.found(4)]);
      expect(first).toMatch(/^[0-9a-f]{16}n$/);
      expect(second).not.toBe(first);
      await pool.net.node(1).snapshot("users");
      pool.net.crash(1, true);
      await pool.net.start(1, { nodes: pool.nodes(1, 2, 3) });
      expect(pool.identityOf(1)).toBe(first);
      await pool.sleep(3000);
      expect([1, 2, 3].map((id) => pool.identityOf(id))).toEqual([first, first, first]);
    }),
  );

  test(
    "may come after a client, which keeps its lock",
    story(async (pool) => {
      const nodes = pool.nodes(1, 2, 3);
      using hidden = vi.spyOn(SystemState.prototype, "clusterIdentity", "get").mockReturnValue(null);
      await Promise.all([1, 2, 3].map((id) => pool.net.start(id, { nodes })));
      const { clerk } = pool.connect(1, 2, 3);
      const lock = await clerk.lock("job");
      await pool.sleep(2000);
      expect(pool.identityOf(1)).toBeNull();
      hidden.mockRestore();
      for (const id of [1, 2, 3]) {
        pool.net.crash(id);
        await pool.net.start(id, { nodes });
        await clerk.append("log", String(id));
      }
      await pool.named(1, 2, 3);
      await pool.sleep(3000);
      expect(await clerk.get("log")).toBe("123");
      expect(lock.signal.aborted).toBe(false);
    }),
  );

  test(
    "keeps a machine that has moved to another cluster from stopping its old one, or drawing its clients",
    story(async (pool) => {
      await Promise.all([pool.found(1, 2, 3), pool.found(4)]);
      const program = pool.connect(1, 2, 3).clerk;
      await program.put("owner", "old");
      await pool.connect(1).members.remove(3);
      pool.net.crash(3);
      await pool.net.start(3, { join: true, dataDir: "/empty", nodes: pool.nodes(3, 4) });
      await pool.sleep(3000);
      await expect(pool.connect(1).members.add(pool.net.addressOf(3))).rejects.toMatchObject({ code: "NODE_MISMATCH" });
      const { members, clerk } = pool.connect(4);
      await members.add(pool.net.addressOf(3));
      await members.remove(4);
      // Without a leader, the old nodes ask all the addresses that they know.
      pool.net.isolate(2);
      await pool.sleep(5000);
      pool.net.rejoin(2);
      await program.append("owner", "!");
      expect([await program.get("owner"), await clerk.get("owner")]).toEqual(["old!", ""]);
      expect([1, 2].map((id) => pool.net.node(id).status().isRemoved)).toEqual([false, false]);
      expect(pool.net.failures).toEqual([]);
    }),
  );

  test(
    "lets a new client choose the cluster of most of its addresses, and fail on a tie",
    story(async (pool) => {
      const [large, small] = await Promise.all([pool.found(1, 2), pool.found(3)]);
      await pool.connect(1).clerk.put("owner", "large");
      for (const seeds of [
        [3, 1, 2],
        [1, 2, 3],
      ]) {
        expect(await pool.connect(...seeds).clerk.get("owner")).toBe("large");
      }
      const tie = { code: "REFUSED", message: expect.stringMatching(`(?=.*${large})(?=.*${small})`) };
      await expect(pool.connect(1, 3).clerk.put("k", "v")).rejects.toMatchObject(tie);
      await expect(pool.connect(3, 1).ready()).rejects.toMatchObject(tie);
      expect(await Promise.all([1, 3].map((id) => pool.connect(id).clerk.get("k")))).toEqual(["", ""]);
    }),
  );

  test(
    "makes a running client refuse a sole node that has lost its disk, with both names",
    story(async (pool) => {
      const before = await pool.found(1);
      const { clerk } = pool.connect(1);
      await clerk.put("k", "v");
      pool.net.crash(1);
      await pool.net.start(1, { nodes: pool.nodes(1), dataDir: "/empty" });
      const message = expect.stringContaining(
        `belongs to cluster ${pool.identityOf(1)}, the caller to cluster ${before}`,
      );
      await expect(clerk.tryLock("job")).rejects.toMatchObject({ code: "REFUSED", message });
    }),
  );

  test(
    "makes a change of members say that a node has the data of another cluster, also if it has the leader's id",
    story(async (pool) => {
      const [ours, theirs] = await Promise.all([pool.found(1, 2), pool.found(3)]);
      const { members } = pool.connect(1);
      const refusal = { code: "NODE_NOT_JOINING", message: expect.stringContaining("the data of another cluster") };
      const adding = members.add(pool.net.addressOf(3));
      await expect(adding).rejects.toMatchObject(refusal);
      await expect(adding).rejects.toThrow(`(${theirs}, and this is ${ours})`);
      const { id } = await pool.net.leader("users", [1, 2]);
      const twin = { ...pool.net.addressOf(4), id };
      await pool.net.start(4, { myid: id, nodes: [twin] });
      await expect(members.replace(id, twin, { dryRun: true })).rejects.toMatchObject(refusal);
    }),
  );

  test(
    "stops a node that founds a cluster on an empty disk while its real cluster still calls it",
    story(async (pool) => {
      await pool.found(1, 2, 3);
      pool.net.crash(3);
      await pool.net.start(3, { nodes: pool.nodes(3), dataDir: "/empty" });
      await pool.net.until(() => pool.net.failures.length > 0);
      for (const failure of pool.net.failures) expect(failure).toMatchObject({ id: 3, error: { code: "DATA_LOST" } });
    }),
  );

  test(
    "stops a majority that has begun anew on empty disks, and never the node that still has the data",
    story(async (pool) => {
      await pool.found(1, 2, 3);
      const nodes = pool.nodes(1, 2, 3);
      for (const id of [1, 2, 3]) pool.net.crash(id);
      await beginWithMajority(pool.net, [2, 3], { nodes, dataDir: "/empty" });
      await pool.named(2, 3);
      await pool.net.start(1, { nodes });
      await pool.sleep(8000);
      expect(new Set(pool.net.failures.map(({ id, error }) => `${id} ${error.code}`))).toEqual(
        new Set(["2 DATA_LOST", "3 DATA_LOST"]),
      );
    }),
  );

  test(
    "is kept by a restore, which a client follows only once its own cluster has no leader",
    story(async (pool) => {
      const identity = await pool.found(1, 2, 3);
      const { clerk } = pool.connect(1, 2, 3);
      await clerk.put("k", "backed up");
      const backup = await pool.backup(1);
      pool.net.crash(3);
      expect(await pool.restore(backup, [3])).toMatchObject({ clusterIdentity: identity, isTrial: false });
      await pool.sleep(5000);
      await clerk.put("k", "later");
      expect(await pool.connect(1).clerk.get("k")).toBe("later");
      pool.net.crash(2);
      await pool.sleep(5000);
      expect(await clerk.get("k")).toBe("backed up");
    }),
  );

  test.each([
    ["a trial", true],
    ["a restore at the address of a removed member", false],
  ])("keeps a client without a leader from following %s", (_, trial) =>
    story(async (pool) => {
      const identity = await pool.found(1, 2, 3);
      const { clerk } = pool.connect(1, 2, 3);
      await clerk.put("k", "backed up");
      if (!trial) await pool.connect(1).members.remove(3);
      await pool.sleep(3000);
      const backup = await pool.backup(1);
      for (const id of [1, 2, 3]) pool.net.crash(id);
      const report = await pool.restore(backup, [3], { trial });
      expect(report.clusterIdentity === identity).toBe(!trial);
      await expect(clerk.put("k", "lost", { timeoutMs: 8000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      expect(await pool.connect(3).clerk.get("k")).toBe("backed up");
    })(),
  );
});
