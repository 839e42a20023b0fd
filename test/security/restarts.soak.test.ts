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
});
