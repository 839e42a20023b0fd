// Files that are damaged while their node is stopped.

import { expect, test, vi } from "vitest";

import { VERIFY_INTERVAL_MS } from "../../../server/config/settings.js";
import { decode, encode } from "../../../server/identity/identity-file.js";
import { listener, withNodes } from "../../harness/sim/node-story.js";
import { expectRepaired, filesOf, fill, HARMS, keptOf, REPAIR } from "./startup-repair.shared.js";

test.each(["a record", "a digit of node.json"] as const)("%s: the node gets a fresh copy, and keeps the old", (harm) =>
  withNodes(
    async (net) => {
      await fill(net);
      net.crash(2);
      await HARMS[harm](net, 2);
      const before = await filesOf(net, 2);
      const { errors, logger } = listener();
      const node = await net.start(2, { logger });
      expect(errors).toEqual([expect.stringMatching(/is damaged.*asks its cluster for a fresh copy/)]);
      expect(node.status()).toMatchObject({ isDamaged: true, damageFound: 1, isAdmitted: false });
      await expectRepaired(net, 2);
      expect(node.status()).toMatchObject({ isDamaged: false, damageFound: 1 });
      const lost = Object.keys(before).filter((path) => harm !== "a record" || path.includes("/kv/"));
      expect((await keptOf(net, 2)).toSorted()).toEqual(lost.map((path) => before[path]).toSorted());
    },
    { settings: REPAIR },
  ),
);

test("two damaged nodes of three wait and change nothing, and return once their files are readable", () =>
  withNodes(
    async (net) => {
      await fill(net);
      for (const id of net.ids) net.crash(id);
      const before = [await filesOf(net, 1), await filesOf(net, 2)];
      for (const [id, unreadable] of [
        [1, /kv\/wal/],
        [2, /node\.json/],
      ] as const) {
        const disk = net.machine(id).disk.mount();
        const read = (path: string) =>
          unreadable.test(path) ? Promise.reject(Object.assign(new Error("EIO"), { code: "EIO" })) : disk.read(path);
        vi.spyOn(net.machine(id).disk, "mount").mockReturnValueOnce({ ...disk, read });
        await net.start(id);
      }
      await net.start(3);
      const { clerk } = net.connect();
      await expect(clerk.get("k", { timeoutMs: 4000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      expect(net.running.map((node) => node.status().isDamaged)).toEqual([true, true, false]);
      expect([await filesOf(net, 1), await filesOf(net, 2)]).toEqual(before);
      for (const id of [1, 2]) net.crash(id);
      for (const id of [1, 2]) await net.start(id);
      expect(await clerk.get("k")).toBe("ab");
    },
    { settings: REPAIR },
  ));

test("a running node replaces a damaged node.json", () =>
  withNodes(
    async (net) => {
      await fill(net);
      await HARMS["a digit of node.json"](net, 1);
      const damaged = (await filesOf(net, 1))["/data/node-1/node.json"];
      net.machine(1).clock.change(1, VERIFY_INTERVAL_MS);
      await net.runtime.clock.sleep(1000);
      expect(net.node(1).status().damageFound).toBe(1);
      expect(await keptOf(net, 1)).toEqual([damaged]);
      net.crash(1, true);
      await net.start(1);
      net.crash(1);
      await HARMS["a digit of node.json"](net, 1);
      await expect(net.start(1)).rejects.toThrow(/node\.json is damaged.*--from-dir \/data\/node-1 --salvage/);
    },
    { nodes: 1 },
  ));

test("every flipped bit in node.json is found, and release 0.2.0 may rewrite the file", () => {
  const content = { format: 1, clusterId: "é", myid: 1, nodes: [1, 2], groups: { kv: 7 } } as const;
  const bytes = Buffer.from(encode(content));
  for (let bit = 0; bit < 8 * bytes.length; bit++) {
    const flipped = Buffer.from(bytes);
    flipped[bit >> 3]! ^= 1 << (bit & 7);
    expect(decode(flipped.toString())).toBeNull();
  }
  const rewritten = JSON.stringify({ ...JSON.parse(bytes.toString()), groups: { kv: 8 } }, null, 2);
  expect(decode(rewritten)).toEqual({ ...content, groups: { kv: 8 } });
});
