// @module-tag slow
// A node remembers its peers' etcd URLs across a restart (server/node/ports/etcd-members.ts).

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { ENGINE_NAMES } from "../../../../server/config/settings.js";
import { Identity } from "../../../../server/node/identity/identity.js";
import { silentLogger } from "../../../../transport/index.js";
import { describeVariants } from "../../../harness/runner/variants.js";
import { socketlessEtcd } from "../../../harness/sim/etcd-ports.js";
import { callOf } from "../../../harness/sim/etcd-story.js";
import { withNodes } from "../../../harness/sim/node-story.js";

const urlOf = (id: number): string => `http://node-${id}:2379`;
const MOVED = "http://moved:2379";
const ALL = { 1: urlOf(1), 2: urlOf(2), 3: urlOf(3) };
const FILE = "/data/node-1/node.json";

/** Starts three nodes, and lets them learn each other's URLs. */
async function sceneOn(cluster) {
  const ports = new Map();
  const settingsOf = (id: number) => ({ ...socketlessEtcd((services) => ports.set(id, services)), etcdUrl: urlOf(id) });
  const start = (id: number, settings = {}) => cluster.start(id, { ...settingsOf(id), ...settings });
  const settle = () => cluster.runtime.clock.sleep(5000);
  const cutPower = (): void => cluster.running.forEach(({ id }) => cluster.crash(id, true));
  /** Returns the URLs in the MemberList of node `id`, by member. */
  const listed = async (id = 1) => {
    const { members } = await ports.get(id).memberList({}, callOf());
    return Object.fromEntries(members.flatMap((member) => member.clientUrls.map((url) => [member.id, url])));
  };
  const listedAlone = async (settings = {}) => {
    cutPower();
    await start(1, settings);
    return listed();
  };
  const move = (id: number) => {
    cluster.crash(id);
    return start(id, { etcdUrl: MOVED });
  };
  const file = (): string => Buffer.from(cluster.machine(1).disk.peek(FILE)).toString();

  await Promise.all(cluster.ids.map((id) => start(id)));
  await cluster.node(1).clerk.put("k", "v");
  await settle();
  return { cluster, settingsOf, start, settle, cutPower, listed, listedAlone, move, file };
}

const story =
  (tell, settings = {}) =>
  () =>
    withNodes(async (cluster) => tell(await sceneOn(cluster)), { spares: 1, settings });

describeVariants(ENGINE_NAMES)("with %s, a node that starts before its peers", (engine) => {
  test(
    "lists their URLs without waiting, also after a second start",
    story(
      async ({ cluster, start, settle, cutPower, listed, listedAlone }) => {
        cutPower();
        await start(1);
        const askedAt = cluster.runtime.clock.now();
        expect(await listed()).toEqual(ALL);
        expect(cluster.runtime.clock.now()).toBe(askedAt);
        await settle();
        expect(await listedAlone()).toEqual(ALL);
      },
      { engine },
    ),
  );

  test(
    "lists the URL of an added member, and has dropped that of a removed one",
    story(
      async ({ cluster, settingsOf, settle, listedAlone, file }) => {
        await cluster.join(4, settingsOf(4));
        await cluster.node(1).members.add(cluster.addressOf(4));
        await cluster.node(1).members.remove(3);
        await settle();
        expect(await listedAlone()).toEqual({ 1: urlOf(1), 2: urlOf(2), 4: urlOf(4) });
        expect(file()).not.toContain(urlOf(3));
      },
      { engine },
    ),
  );
});

test(
  "a member that was removed while the node was down loses its remembered URL",
  story(async ({ cluster, start, settle, listed, file }) => {
    await cluster.join(4);
    await cluster.node(2).members.add(cluster.addressOf(4));
    cluster.crash(1);
    await cluster.node(2).members.remove(3);
    expect(file()).toContain(urlOf(3));
    await start(1);
    await settle();
    expect(await listed()).toEqual({ 1: urlOf(1), 2: urlOf(2) });
    expect(file()).not.toContain(urlOf(3));
  }),
);

describe("a remembered URL", () => {
  test(
    "yields to the member's own answer, also if that has no URL",
    story(async ({ cluster, start, settle, listed, listedAlone }) => {
      await listedAlone();
      await start(2, { etcdUrl: MOVED });
      await cluster.start(3);
      await settle();
      expect(await listed()).toEqual({ 1: urlOf(1), 2: MOVED });
      expect(await listedAlone()).toEqual({ 1: urlOf(1), 2: MOVED });
    }),
  );

  test(
    "yields to a URL that a peer has learned meanwhile",
    story(async ({ cluster, start, settle, listed, move }) => {
      cluster.crash(1);
      await move(3);
      await settle();
      cluster.crash(3);
      await start(1);
      await settle();
      expect(await listed()).toEqual({ ...ALL, 3: MOVED });
    }),
  );

  test(
    "does not yield to one that a peer only remembers",
    story(async ({ cluster, start, settle, listed, listedAlone, move }) => {
      cluster.crash(2);
      await move(3);
      await settle();
      await listedAlone();
      await start(2);
      await settle();
      expect(await listed()).toEqual({ ...ALL, 3: MOVED });
    }),
  );

  test(
    "is not listed for another group",
    story(
      async ({ listedAlone }) => {
        expect(await listedAlone({ etcdGroup: "other" })).toEqual({ 1: urlOf(1) });
      },
      { groups: ["kv", "other"] },
    ),
  );
});

describe("node.json", () => {
  test(
    "is not written again while the URLs stay the same",
    story(async ({ cluster, start, settle, listed }) => {
      const record = vi.spyOn(Identity.prototype, "recordEtcdUrls");
      onTestFinished(() => record.mockRestore());
      cluster.crash(1);
      await start(1);
      cluster.crash(2);
      await start(2);
      await settle();
      expect(await listed()).toEqual(ALL);
      expect(record).not.toHaveBeenCalled();
    }),
  );

  test(
    "is not written by a node that has closed",
    story(async ({ cluster, settle, listed, move, file }) => {
      const first = cluster.node(1);
      await first.close();
      const before = file();
      await move(3);
      await listed();
      await settle();
      expect(file()).toBe(before);
    }),
  );

  test(
    "does not delay a MemberList if the disk is slow",
    story(async ({ cluster, listed, move, file }) => {
      cluster.machine(1).timing.extraSyncMs = 3000;
      await move(3);
      while ((await listed())[3] !== MOVED) await cluster.runtime.clock.sleep(10);
      expect(file()).not.toContain(MOVED);
    }),
  );

  test(
    "gets a new URL only once a full disk has space again, and the node lists it meanwhile",
    story(async ({ cluster, settle, listed, listedAlone, move, file }) => {
      const { faults } = cluster.machine(1).disk;
      faults.capacityBytes = 0;
      await move(3);
      await settle();
      expect(await listed()).toEqual({ ...ALL, 3: MOVED });
      expect(file()).not.toContain(MOVED);
      expect(await cluster.node(1).clerk.get("k")).toBe("v");

      faults.capacityBytes = Infinity;
      await settle();
      await cluster.node(1).clerk.put("k", "w");
      expect(cluster.failures).toEqual([]);
      expect(await listedAlone()).toEqual({ ...ALL, 3: MOVED });
    }),
  );

  test(
    "takes nothing from the reserve of a node that is short of space",
    story(async ({ cluster, settle, move, file }) => {
      const { disk } = cluster.machine(1);
      const { clerk } = cluster.node(1);
      disk.faults.capacityBytes = 1_500_000;
      for (let i = 0; cluster.node(1).status().diskSpace !== "full"; i++) {
        await clerk.put(`k${i}`, "v".repeat(50_000)).catch(() => {});
      }
      await move(3);
      await settle();
      expect(file()).not.toContain(MOVED);
    }),
  );

  test(
    "is tried once if the disk fails, which the log says",
    story(async ({ cluster, start, settle, listed, move }) => {
      const lines: string[] = [];
      const warn = (_: object, text: string): void => void lines.push(text);
      cluster.crash(1);
      await start(1, { logger: { ...silentLogger, warn } });
      await settle();
      cluster.machine(1).disk.faults.writeErrorRate = 1;
      await move(3);
      await settle();
      expect(await listed()).toEqual({ ...ALL, 3: MOVED });
      expect(lines.filter((line) => line.includes("etcd URLs"))).toHaveLength(1);
    }),
  );

  test(
    "lends no URL if it is damaged",
    story(async ({ cluster, listedAlone, cutPower, file }) => {
      cutPower();
      cluster.machine(1).disk.flipBit(FILE, file().indexOf(urlOf(3)) + "http://".length, 0);
      await expect(listedAlone()).rejects.toThrow("node.json is damaged");
    }),
  );
});
