// @module-tag slow

// Old nodes that return after a restore refuse to serve, and a copy never stops a live cluster.

import { expect, test } from "vitest";

import { quietConditions } from "../../../../../sim/net/conditions.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { withNodes } from "../../../../harness/sim/node-story.js";
import { Pool } from "../../../../harness/sim/pool.js";

const REFUSAL = { code: "CLUSTER_RESTORED", message: expect.stringMatching(/--from-dir \/data\/node-\d.*--join/) };
const LIMIT = { timeoutMs: 20_000 };

describeVariants(["raft", "paxos"] as const)("%s", (engine) => {
  const story =
    (tell: (pool: Pool, backup: Uint8Array[]) => Promise<void>, ids = [1, 2, 3]) =>
    () =>
      withNodes(
        async (net) => {
          const pool = new Pool(net);
          await pool.found(...ids);
          await pool.connect(1).clerk.put("stock", "old");
          await tell(pool, await pool.backup(1));
        },
        { nodes: ids.length, spares: 2, settings: { engine } },
      );
  const stop = (pool: Pool, ...ids: number[]) => ids.forEach((id) => pool.net.crash(id));
  const boot = (pool: Pool, ...ids: number[]) => Promise.all(ids.map((id) => pool.net.start(id)));
  const stockAt = (pool: Pool, ...ids: number[]) => pool.connect(...ids).clerk.get("stock", LIMIT);
  const failed = (pool: Pool) => [...new Set(pool.net.failures.map(({ id }) => id))].sort();

  async function restoreFirst(pool: Pool, backup: Uint8Array[], options = {}): Promise<void> {
    await pool.restore(backup, [1], { engine, ...options });
    await pool.connect(1).clerk.put("stock", "restored");
  }

  test(
    "the lost majority elects no leader, and still refuses while the restored node is down",
    story(async (pool, backup) => {
      stop(pool, 1, 2, 3);
      await restoreFirst(pool, backup);
      const leaders: unknown[] = [];
      for (const node of await boot(pool, 2, 3)) node.on("leader", (event) => leaders.push(event));
      expect(await stockAt(pool, 1, 2, 3)).toBe("restored");
      await expect(stockAt(pool, 2, 3)).rejects.toThrow();
      expect([failed(pool), leaders]).toEqual([[2, 3], []]);
      for (const { error } of pool.net.failures) expect(error).toMatchObject(REFUSAL);

      stop(pool, 1, 2, 3);
      for (const id of [2, 3]) await expect(pool.net.start(id)).rejects.toMatchObject(REFUSAL);
    }),
  );

  test(
    "the error's flag frees a cluster from a rehearsal at a member's address, and from no later restore",
    story(async (pool, backup) => {
      /** Runs a restore at node 3's address until nodes 1 and 2 have given way, and then stops all three. */
      async function rehearse(dataDir: string, settings = {}): Promise<void> {
        stop(pool, 1, 2, 3);
        await pool.restore(backup, [3], { engine, dataDir });
        await pool.connect(3).clerk.put("stock", "rehearsed");
        pool.net.failures.length = 0;
        for (const id of [1, 2]) await pool.net.start(id, settings);
        await pool.net.until(() => failed(pool).length === 2);
        stop(pool, 1, 2, 3);
      }
      await rehearse("/first");
      await boot(pool, 3);
      const { message } = await pool.net.start(1).catch((error) => error);
      const ignoreRestore = Number(/--ignore-restore (\d+); if programs have used it/.exec(message)[1]);
      await expect(pool.net.start(1, { ignoreRestore: ignoreRestore + 1 })).rejects.toMatchObject(REFUSAL);
      await pool.net.start(1, { ignoreRestore });
      expect(await stockAt(pool, 1, 3)).toBe("old");
      await boot(pool, 2);
      stop(pool, 3);
      expect(await stockAt(pool, 1, 2)).toBe("old");

      await rehearse("/second", { ignoreRestore });
      await expect(pool.net.start(1, { ignoreRestore })).rejects.toMatchObject(REFUSAL);
    }),
  );

  test(
    "a node that ignores a restore gives way again if that still runs",
    story(async (pool, backup) => {
      stop(pool, 1, 2, 3);
      const { revision } = await pool.restore(backup, [1], { engine });
      await pool.connect(1).clerk.put("stock", "restored");
      for (const settings of [{}, { ignoreRestore: revision }]) {
        pool.net.failures.length = 0;
        await Promise.all([2, 3].map((id) => pool.net.start(id, settings)));
        await pool.sleep(10_000);
        expect(failed(pool)).toEqual([2, 3]);
        stop(pool, 2, 3);
      }
    }),
  );

  test(
    "the lost majority also gives way to a restore with the other engine",
    story(async (pool, backup) => {
      stop(pool, 1, 2, 3);
      await restoreFirst(pool, backup, { engine: engine === "raft" ? "paxos" : "raft" });
      await boot(pool, 2, 3);
      await pool.sleep(10_000);
      expect(failed(pool)).toEqual([2, 3]);
      for (const { error } of pool.net.failures) expect(error).toMatchObject(REFUSAL);
    }),
  );

  test(
    "a slow link to the restored node gives the old nodes no time to elect a leader",
    story(async (pool, backup) => {
      stop(pool, 1, 2, 3);
      await restoreFirst(pool, backup);
      for (const id of [2, 3]) pool.throttle(1, id, 0.5);
      await boot(pool, 2, 3);
      await pool.sleep(20_000);
      expect(failed(pool)).toEqual([2, 3]);
    }),
  );

  test(
    "a restored node that accepts connections, but answers late, gives the old nodes no time to elect a leader",
    story(async (pool, backup) => {
      stop(pool, 1, 2, 3);
      await restoreFirst(pool, backup);
      pool.net.machine(1).pause();
      await boot(pool, 2, 3);
      await pool.sleep(2800);
      pool.net.machine(1).resume();
      await pool.sleep(10_000);
      expect(failed(pool)).toEqual([2, 3]);
    }),
  );

  test(
    "a restored node whose address is silent at first gives the old nodes no time to elect a leader",
    story(async (pool, backup) => {
      stop(pool, 1, 2, 3);
      await restoreFirst(pool, backup);
      for (const id of [2, 3]) pool.cut(1, id);
      await Promise.all([2, 3].map((id) => pool.net.start(id, { electionTimeout: 100, heartbeatInterval: 20 })));
      await pool.sleep(500);
      for (const id of [2, 3]) pool.heal(1, id);
      await pool.sleep(10_000);
      expect(failed(pool)).toEqual([2, 3]);
    }),
  );

  test(
    "an old node that has found the restored node gives no vote to one that cannot reach it",
    story(async (pool, backup) => {
      stop(pool, 1, 2, 3);
      await restoreFirst(pool, backup);
      pool.cut(1, 3);
      await boot(pool, 3);
      await pool.sleep(5000);
      await boot(pool, 2);
      await pool.sleep(10_000);
      expect(failed(pool)).toEqual([2]);
      await expect(stockAt(pool, 3)).rejects.toThrow();
    }),
  );

  test.for([
    ["black-holed", [2, 3], 2000],
    ["black-holed", [2], 1000],
    ["frozen", [2, 3], 4000],
  ] as const)("beside a %s member, a restart of %j elects a leader within %i ms", ([state, ids, limitMs]) =>
    story(async (pool) => {
      const { clock } = pool.net.runtime;
      if (state === "frozen") pool.net.machine(1).pause();
      else for (const id of [2, 3]) pool.cut(1, id);
      stop(pool, ...ids);
      await pool.sleep(5000);
      const startedAtMs = clock.now();
      await boot(pool, ...ids);
      await pool.net.leader("kv", [2, 3]);
      expect(clock.now() - startedAtMs).toBeLessThan(limitMs);
    })(),
  );

  test(
    "a single old node stops only itself, and joins the restored cluster as its error says",
    story(async (pool, backup) => {
      stop(pool, 1, 2, 3);
      await boot(pool, 2);
      await pool.sleep(5000);
      await restoreFirst(pool, backup);
      await pool.sleep(10_000);
      expect(failed(pool)).toEqual([2]);

      stop(pool, 2);
      await pool.net.start(2, { join: true, nodes: pool.nodes(1, 2), dataDir: "/empty" });
      await pool.connect(1).members.add(pool.net.addressOf(2));
      expect(await stockAt(pool, 2)).toBe("restored");
    }),
  );

  test(
    "a live cluster outlasts a copy at a member's address, through restarts of one node and of all",
    story(async (pool, backup) => {
      stop(pool, 1);
      await restoreFirst(pool, backup);
      for (const ids of [[2], [3], [2, 3]]) {
        stop(pool, ...ids);
        await boot(pool, ...ids);
        await pool.sleep(10_000);
        expect(await stockAt(pool, 2, 3)).toBe("old");
      }
      expect(failed(pool)).toEqual([]);
    }),
  );

  test(
    "a node that has missed the copy takes the word of a peer that has outlived it",
    story(
      async (pool, backup) => {
        stop(pool, 1, 2);
        await restoreFirst(pool, backup);
        await pool.sleep(10_000);
        stop(pool, 3, 4, 5);
        await boot(pool, 2, 3, 4);
        await pool.sleep(10_000);
        expect([await stockAt(pool, 2, 3, 4), failed(pool)]).toEqual(["old", []]);
      },
      [1, 2, 3, 4, 5],
    ),
  );

  test(
    "a node that was only cut off from its live cluster starts again",
    story(
      async (pool, backup) => {
        stop(pool, 1, 2);
        await restoreFirst(pool, backup);
        for (const id of [3, 4, 5]) pool.cut(2, id);
        await boot(pool, 2);
        await pool.net.until(() => failed(pool).length > 0);
        for (const id of [3, 4, 5]) pool.heal(2, id);
        stop(pool, 2);
        await boot(pool, 2);
        stop(pool, 3);
        expect(await stockAt(pool, 2, 4, 5)).toBe("old");
      },
      [1, 2, 3, 4, 5],
    ),
  );

  test.for(["a trial", "a copy without a majority"])("%s stops neither nodes that start, nor a new client", (kind) =>
    story(async (pool, backup) => {
      stop(pool, 1, 2, 3);
      if (kind === "a trial") {
        await restoreFirst(pool, backup, { trial: true });
      } else {
        await pool.restore(backup, [1, 4, 5], { engine });
        stop(pool, 4, 5);
        await pool.sleep(5000);
      }
      await boot(pool, 2, 3);
      await pool.sleep(10_000);
      expect([await stockAt(pool, 1, 2, 3), failed(pool)]).toEqual(["old", []]);
      // A trial is another cluster, so a client refuses to break a tie with it.
      if (kind !== "a trial") expect(await stockAt(pool, 1, 2)).toBe("old");
    })(),
  );

  test.for([
    ["a copy without a majority stops no new client", [1, 4, 5], "old"],
    ["a new client refuses a split", [1], "REFUSED"],
  ] as const)("over slow links too, %s", ([, restored, expected]) =>
    story(async (pool, backup) => {
      stop(pool, 1);
      await pool.restore(backup, [...restored], { engine });
      stop(pool, ...restored.slice(1));
      await pool.sleep(5000);
      // The client stops waiting for silent seeds before, between or after their handshakes and lists of members.
      for (let delayMs = 60; delayMs <= 160; delayMs += 20) {
        pool.net.cluster.network.conditions = { ...quietConditions, delayMs: [delayMs, delayMs + 5] };
        const client = pool.connect(1, 2, 3);
        expect(await client.clerk.get("stock", LIMIT).catch(({ code }) => code)).toBe(expected);
        await client.close();
      }
    })(),
  );

  test(
    "while both sides have a leader, a new client that reaches both refuses",
    story(async (pool, backup) => {
      stop(pool, 1);
      await restoreFirst(pool, backup);
      await pool.sleep(5000);
      const refusal = { code: "REFUSED", message: expect.stringMatching(/split by a restore.*one side only/) };
      for (const ids of [
        [1, 2, 3],
        [3, 2, 1],
        [1, 2],
      ]) {
        await expect(stockAt(pool, ...ids)).rejects.toMatchObject(refusal);
      }
      expect([await stockAt(pool, 1), await stockAt(pool, 2, 3)]).toEqual(["restored", "old"]);

      const { clerk } = pool.connect(1, 2, 3);
      await expect(clerk.get("stock")).rejects.toMatchObject(refusal);
      stop(pool, 2, 3);
      await pool.sleep(1000);
      expect(await clerk.get("stock")).toBe("restored");
    }),
  );
});
