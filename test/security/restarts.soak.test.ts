import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import { withNodes } from "../harness/sim/node-story.js";
import { DENIED, restartAll, RESTARTS, withUser } from "./restarts.shared.js";

describe("a node never authorizes a caller against an outdated list of users", () => {
  test.each(ENGINE_NAMES)("after a restart from a snapshot with wider permissions, %s", (engine) =>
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
      for (const id of cluster.ids)
        await expect(alice.snapshot(id)).rejects.toThrow(/requires the operator role|not caught up/);
    }));
});

describe("a user waits while the nodes catch up, and is not refused", () => {
  test.each(ENGINE_NAMES)("%s", (engine) =>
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
