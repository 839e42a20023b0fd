// @module-tag slow
// `openStore` on the directory of a stopped cluster's node 1.

import { expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { openStore } from "../../../../../server/index.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { withNodes } from "../../../../harness/sim/node-story.js";
import { Pool } from "../../../../harness/sim/pool.js";

describeVariants(ENGINE_NAMES)("openStore on a member's directory (%s)", (engine) => {
  const story = (tell: (pool: Pool) => Promise<void>) =>
    withNodes((net) => tell(new Pool(net)), { nodes: 0, spares: 2, settings: { engine } });

  async function stopAndOpen(pool: Pool) {
    const { net } = pool;
    await pool.connect(1).clerk.put("k", "v");
    for (const { id } of net.running) net.crash(id);
    return openStore({ dataDir: "/data", engine, runtime: net.runtime, disk: net.machine(1).disk.mount() });
  }

  test("is refused if there is another voter, and the cluster starts again", () =>
    story(async (pool) => {
      await pool.found(1, 2);
      await expect(stopAndOpen(pool)).rejects.toMatchObject({ code: "WRONG_DIRECTORY" });
      await pool.found(1, 2);
      expect(await pool.connect(1).clerk.get("k")).toBe("v");
    }));

  test("answers if the other voter was removed", () =>
    story(async (pool) => {
      await pool.found(1, 2);
      await pool.connect(1).members.remove(2);
      await using store = await stopAndOpen(pool);
      expect(await store.get("k")).toBe("v");
    }));

  test("answers if the other member is a learner", () =>
    story(async (pool) => {
      await pool.found(1);
      await pool.join(2, 1);
      await pool.connect(1).members.add(pool.net.addressOf(2), { learner: true });
      await using store = await stopAndOpen(pool);
      expect(await store.get("k")).toBe("v");
    }));
});
