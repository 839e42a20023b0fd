// @module-tag slow

import { describe, expect, test } from "vitest";

import { beginWithMajority } from "../../../../harness/old-founders.js";
import { withNodes } from "../../../../harness/sim/node-story.js";
import { Pool } from "../../../../harness/sim/pool.js";

const story = (tell: (pool: Pool) => Promise<void>) => () =>
  withNodes((net) => tell(new Pool(net)), { nodes: 0, spares: 3, settings: { measure: true, isManaged: false } });

/** Node 1 begins a cluster, to which nodes 2 and 3 are added. */
async function grow(pool: Pool): Promise<string> {
  const identity = await pool.found(1);
  await pool.prepareGrowth(1, 2);
  for (const id of [2, 3]) {
    await pool.join(id, 1);
    await pool.connect(1).members.add(pool.net.addressOf(id));
  }
  return identity;
}

async function gaugeOf(pool: Pool, id: number): Promise<string | undefined> {
  return /^kvraft_lone_founder (?<value>\d)$/m.exec(await pool.net.node(id).metrics())?.groups?.value;
}

test(
  "a cluster of one node grows only after the restart that the refusal advises, and its wiped founder then waits",
  story(async (pool) => {
    await pool.found(1);
    const { members, clerk } = pool.connect(1);
    await clerk.put("k", "v");
    await pool.join(2, 1);
    const second = pool.net.addressOf(2);
    await members.replace(1, second, { dryRun: true });
    for (const options of [{ dryRun: true }, { learner: true }]) {
      await expect(members.add(second, options)).rejects.toMatchObject({ code: "NODE_MISMATCH" });
    }
    const { message } = await members.add(second).catch((error) => error);
    const [, nodes] = /^node 1 would begin a new cluster .* --join --nodes (\S+), and repeat/.exec(message)!;
    expect(await members.list()).toMatchObject({ generation: 0, warnings: [] });

    pool.net.crash(1);
    await pool.net.start(1, { join: true, nodes });
    expect(await members.add(second)).toMatchObject({ warnings: [] });
    expect(await pool.connect(2).clerk.get("k")).toBe("v");
    pool.net.crash(1);
    await pool.net.start(1, { join: true, nodes, dataDir: "/empty" });
    await pool.sleep(3000);
    expect(pool.net.node(1).status()).toMatchObject({ memberState: "waiting", groups: { kv: { term: 0 } } });
  }),
);

test(
  "a member that lists only itself again is named by changes, the list and a metric, and holds up no change",
  story(async (pool) => {
    await pool.found(1);
    await pool.prepareGrowth(1, 2);
    await pool.join(2, 1);
    const { members } = pool.connect(1);
    await members.add(pool.net.addressOf(2));
    pool.net.crash(1);
    await pool.net.start(1, { nodes: pool.nodes(1) });
    await pool.net.leader("kv", [1, 2]);
    const warningsWith = (advice: string) => [expect.stringMatching(`^node 1 would begin a new cluster .* ${advice}$`)];
    const nodes = `1=${pool.at(1)},2=${pool.at(2)}`;
    expect((await members.list()).warnings).toEqual(warningsWith(`add a third first, .* --join --nodes ${nodes}`));
    expect([await gaugeOf(pool, 1), await gaugeOf(pool, 2)]).toEqual(["1", "0"]);

    await pool.join(3, 1);
    const { warnings } = await members.add(pool.net.addressOf(3));
    expect(warnings).toEqual(warningsWith(`--join --nodes ${nodes},3=${pool.at(3)}`));
    pool.net.crash(1);
    await pool.net.start(1, { join: true, nodes });
    expect(await gaugeOf(pool, 1)).toBe("0");
  }),
);

test(
  "a wiped lone founder grants a running client no held lock, and stops when its former leader calls it",
  story(async (pool) => {
    const identity = await grow(pool);
    const held = await pool.connect(2).clerk.lock("job");
    const rival = pool.connect(1).clerk;
    expect(await rival.tryLock("job")).toBeNull();
    pool.net.crash(1);
    await pool.net.leader("kv", [2, 3]);
    // The founder serves for as long as its former cluster cannot reach it.
    for (const id of [2, 3]) pool.cut(1, id);
    await pool.net.start(1, { nodes: pool.nodes(1), dataDir: "/empty" });
    await pool.net.leader("kv", [1]);
    expect(pool.identityOf(1)).not.toBe(identity);
    expect(await rival.tryLock("job")).toBeNull();
    await rival.put("k", "v");
    expect([await pool.connect(2).clerk.get("k"), await pool.net.node(1).clerk.get("k")]).toEqual(["v", ""]);
    expect(pool.net.failures).toEqual([]);

    for (const id of [2, 3]) pool.heal(1, id);
    await pool.net.until(() => pool.net.failures.length > 0);
    for (const failure of pool.net.failures) expect(failure).toMatchObject({ id: 1, error: { code: "DATA_LOST" } });
    expect(pool.net.node(1).status().memberState).toBe("displaced");
    expect(held.signal.aborted).toBe(false);
  }),
);

/** Stops all nodes, and returns the settings that list all three. */
async function stopAll(pool: Pool) {
  for (const { id } of pool.net.running) pool.net.crash(id);
  await pool.sleep(1);
  return { nodes: pool.nodes(1, 2, 3) };
}

/**
 * Follows the advice for a node that has the only copy. A new `dataDir` stands for a directory that was moved aside.
 */
async function keepFounder(pool: Pool, dataDir: string): Promise<void> {
  const settings = await stopAll(pool);
  await pool.net.start(1, { ...settings, dataDir });
  await pool.net.leader("kv", [1]);
  for (const id of [2, 3]) {
    await pool.net.start(id, { ...settings, join: true, dataDir: "/joined" });
    await pool.connect(1).members.add(pool.net.addressOf(id));
  }
}

/** Follows the advice for a node that has lost its data. */
async function keepOthers(pool: Pool): Promise<void> {
  const settings = await stopAll(pool);
  for (const id of [2, 3]) await pool.net.start(id, { ...settings, dataDir: "/data" });
  await pool.net.start(1, { ...settings, replaceLostData: true, dataDir: "/replaced" });
  await pool.net.until(() => pool.net.node(1).status().isAdmitted);
}

async function expectBothCases(pool: Pool): Promise<void> {
  await pool.net.until(() => pool.net.failures.length > 0);
  const message = expect.stringMatching(/kvraft backup.*your old keys.*only copy.*--join.*aside.*--replace-lost-data/);
  expect(pool.net.failures[0]).toMatchObject({ id: 1, error: { code: "DATA_LOST", message } });
}

const valuesOf = (pool: Pool) => Promise.all([1, 2, 3].map((id) => pool.net.node(id).clerk.get("k")));

describe.each([false, true])("two clusters claim one node (the wrong way is taken first: %s)", (isWrongFirst) => {
  test(
    "a node that was grown by editing nodes keeps its keys, even if it has replaceLostData",
    story(async (pool) => {
      await pool.found(1);
      await pool.connect(1).clerk.put("k", "v");
      const settings = await stopAll(pool);
      await beginWithMajority(pool.net, [2, 3], settings);
      expect(await pool.connect(2).clerk.get("k")).toBe("");
      await pool.net.start(1, { ...settings, replaceLostData: isWrongFirst });
      await expectBothCases(pool);
      if (isWrongFirst) {
        await keepOthers(pool);
        expect(await valuesOf(pool)).toEqual(["", "", ""]);
      }
      await keepFounder(pool, "/data");
      expect(await valuesOf(pool)).toEqual(["v", "v", "v"]);
    }),
  );

  test(
    "a wiped founder gets its keys back",
    story(async (pool) => {
      await grow(pool);
      await pool.connect(1).clerk.put("k", "v");
      pool.net.crash(1);
      await pool.net.leader("kv", [2, 3]);
      await pool.net.start(1, { nodes: pool.nodes(1), dataDir: "/empty" });
      await expectBothCases(pool);
      if (isWrongFirst) {
        await keepFounder(pool, "/empty");
        expect(await valuesOf(pool)).toEqual(["", "", ""]);
      }
      await keepOthers(pool);
      expect(await valuesOf(pool)).toEqual(["v", "v", "v"]);
    }),
  );
});

describe("a single node that began from a restore, and whose nodes setting lists two more", () => {
  const dataDir = "/restored";

  test(
    "stops if they have begun an empty cluster, and keeps its keys",
    story(async (pool) => {
      await pool.found(1);
      await pool.connect(1).clerk.put("k", "v");
      const backup = await pool.backup(1);
      const settings = await stopAll(pool);
      await beginWithMajority(pool.net, [2, 3], settings);
      await pool.named(2, 3);
      await pool.restore(backup, [1], { dataDir }, () => settings.nodes);
      await expectBothCases(pool);
      await keepFounder(pool, dataDir);
      expect(await valuesOf(pool)).toEqual(["v", "v", "v"]);
    }),
  );

  test.for([false, true])("keeps serving if they are from before the restore (trial: %s)", (trial) =>
    story(async (pool) => {
      await pool.found(1, 2, 3);
      await pool.connect(1).clerk.put("k", "v");
      const backup = await pool.backup(1);
      pool.net.crash(1);
      await pool.net.leader("kv", [2, 3]);
      await pool.restore(backup, [1], { dataDir, trial }, () => pool.nodes(1, 2, 3));
      await pool.sleep(10_000);
      expect(pool.net.failures).toEqual([]);
      expect(await pool.net.node(1).clerk.get("k")).toBe("v");
    })(),
  );
});
