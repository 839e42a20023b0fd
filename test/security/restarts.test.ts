// @module-tag slow

import { describe, expect, test } from "vitest";

import { coreOf, QueryKind } from "../../kvraft/internal.js";
import { ENGINE_NAMES } from "../../server/config/settings.js";
import type { GroupWatcher } from "../../server/internal.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";
import { testVariants } from "../harness/runner/variants.js";
import { withNodes } from "../harness/sim/node-story.js";

const DENIED = { code: "NOT_PERMITTED" };
const RESTARTS = 6;

async function restartAll(cluster: NodeCluster): Promise<void> {
  for (const id of cluster.ids) cluster.crash(id);
  await cluster.startAll();
}

/** Starts a cluster in which the user "web" may read and write below "app/". */
async function withUser(cluster: NodeCluster) {
  await cluster.startAll();
  const owner = cluster.connect();
  await owner.clerk.put("payroll/boss", "secret");
  const secret = (await owner.users.set("web", { read: ["app/", "payroll/"], write: ["app/", "payroll/"] }))!;
  return { owner, secret };
}

describe("a node never authorizes a caller against an outdated list of users", () => {
  test("on a connection that is open already, when the group of users has stopped on the leader of the store", () =>
    withNodes(async (cluster) => {
      const stoppers = new Map<number, () => void>();
      const watchOn = (id: number) => (group: string) =>
        group !== "users"
          ? undefined
          : {
              storage: <S>(inner: S) => inner,
              state: <S>(inner: S) => inner,
              engine: ((make) => (options) => {
                const log = make(options);
                stoppers.set(id, () => log.kill());
                return log;
              }) satisfies GroupWatcher["engine"],
            };
      await Promise.all(cluster.ids.map((id) => cluster.start(id, { watch: watchOn(id) })));
      const owner = cluster.connect();
      const { clerk } = cluster.connect({ secret: (await owner.users.set("web", { read: [""] }))! });
      expect(await clerk.get("k")).toBe("");
      const stale = (await cluster.leader()).id;
      stoppers.get(stale)!();
      const other = cluster.running.find(({ id }) => id !== stale)!;
      await other.changeUsers([1, "web", "client", [], [], (await other.users())[1]!.verifier]);
      await expect(clerk.get("k", { timeoutMs: 3000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      await cluster.node(stale).transferLeadership("kv", other.id);
      await expect(clerk.get("k")).rejects.toMatchObject(DENIED);
    }));

  testVariants(ENGINE_NAMES)("after a restart from a snapshot with wider permissions, %s", (engine) =>
    withNodes(
      async (cluster) => {
        const { owner, secret } = await withUser(cluster);
        for (const node of cluster.running) await node.snapshot("users");
        await owner.users.set("web", { read: ["app/"], write: ["app/"] });
        const { clerk } = cluster.connect({ secret, limits: { backoffMinMs: 10, backoffMaxMs: 20 } });
        for (let restart = 0; restart < RESTARTS; restart++) {
          await restartAll(cluster);
          const calls = await Promise.allSettled([clerk.get("payroll/boss"), clerk.put("payroll/web", "1")]);
          expect(calls).toMatchObject([{ reason: DENIED }, { reason: DENIED }]);
        }
      },
      { settings: { engine } },
    ),
  );

  test("an operator who has lost that role cannot use it after a restart", () =>
    withNodes(async (cluster) => {
      const { owner } = await withUser(cluster);
      const secret = (await owner.users.set("alice", { role: "operator" }))!;
      for (const node of cluster.running) await node.snapshot("users");
      await owner.users.set("alice", { role: "client" });
      await restartAll(cluster);
      const alice = cluster.connect({ secret });
      await alice.ready();
      for (const id of cluster.ids) {
        await expect(alice.snapshot(id)).rejects.toThrow(/requires the operator role|not caught up/);
      }
    }));
});

describe("a waiting watch delivers nothing after its permission has ended", () => {
  testVariants(ENGINE_NAMES)("%s", (engine) =>
    withNodes(
      async (cluster) => {
        const { owner, secret } = await withUser(cluster);
        const watch = cluster.connect({ secret }).clerk.watch("payroll/")[Symbol.asyncIterator]();
        const next = watch.next().catch((error: unknown) => error);
        await cluster.runtime.clock.sleep(500);
        await owner.users.set("web", { read: ["app/"] });
        await owner.clerk.put("payroll/boss", "newer secret");
        expect(await next).toMatchObject(DENIED);
      },
      { settings: { engine } },
    ),
  );

  test("nor does a watch without a stream, which is a long poll", () =>
    withNodes(async (cluster) => {
      const { owner, secret } = await withUser(cluster);
      const { clerk } = cluster.connect({ secret });
      const { revision } = await clerk.list("payroll/");
      const poll = coreOf(clerk).client.query([QueryKind.changes, "payroll/", revision + 1], { longPoll: true });
      const outcome = poll.catch((error: unknown) => error);
      await cluster.runtime.clock.sleep(500);
      await owner.users.set("web", { read: ["app/"] });
      await owner.clerk.put("payroll/boss", "newer secret");
      expect(await outcome).toMatchObject(DENIED);
    }));
});

describe("a user waits while the nodes catch up, and is not refused", () => {
  testVariants(ENGINE_NAMES)("%s", (engine) =>
    withNodes(
      async (cluster) => {
        const { secret } = await withUser(cluster);
        const { clerk } = cluster.connect({ secret });
        for (let restart = 1; restart <= RESTARTS; restart++) {
          await restartAll(cluster);
          await clerk.append("app/log", "x");
          expect(await clerk.get("app/log")).toHaveLength(restart);
        }
        // A client that starts while there is no majority waits too, past its connectTimeoutMs.
        for (const id of cluster.ids) cluster.crash(id);
        await cluster.start(1);
        const read = cluster.connect({ secret }).clerk.get("app/log");
        await cluster.runtime.clock.sleep(20_000);
        await cluster.start(2);
        expect(await read).toHaveLength(RESTARTS);
      },
      { settings: { engine } },
    ),
  );
});
