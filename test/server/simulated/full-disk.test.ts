import { expect, test } from "vitest";

import { notReady } from "../../../server/protocol/status.js";
import { listener, withNodes } from "../../harness/sim/node-story.js";
import { CAPACITY, fillUp, limit, overwrite, putUntilRefused, untilAll, VALUE } from "./full-disk.shared.js";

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
      await net.until(() => net.node(1).status().reserveBytes! > 10 * VALUE.length + (512 << 10));
    },
    { nodes: 1, settings: { groups: [group] } },
  ),
);
