// The lab tester's suite for MIT 6.824's lab 4A: the replicated service that assigns shards to groups. A gid is a
// group's number.

import type { ShardConfig, ShardGroup } from "../../../shards/internal.js";
import type { Lab } from "../lab.js";
import { type CtrlerClerk, CtrlerCluster } from "../shards/ctrler-cluster.js";
import { check, checkConfig, checkMinimalMoves, checkServers } from "../shards/config-checks.js";
import { checkSame, ShardError } from "../shards/history.js";
import { Suite } from "../test.js";

export const suite4A = new Suite("4A");

const CLERKS = 10;
const LATECOMERS = [11, 12, 13, 14, 15];

const group = (gid: number, ...servers: string[]): ShardGroup => ({ name: String(gid), servers });

/** Runs one of the stages that the course prints as tests of their own. */
async function stage(lab: Lab, title: string, body: () => Promise<void>): Promise<void> {
  lab.beginStage(`${title} (4A)`);
  await body();
  lab.endStage();
}

/** Runs `task` once for each of `gids`, concurrently, each with a clerk of its own. */
async function inParallel(
  cluster: CtrlerCluster,
  gids: readonly number[],
  task: (clerk: CtrlerClerk, gid: number) => Promise<void>,
): Promise<void> {
  await Promise.all(gids.map((gid) => task(cluster.makeClerk(), gid)));
}

/**
 * Checks that a change leaves the groups `gids` balanced, and moves no shard between groups that stay. Returns how many
 * shards moved.
 */
async function checkChange(
  clerk: CtrlerClerk,
  gids: readonly number[],
  change: () => Promise<unknown>,
): Promise<number> {
  const before = await clerk.query();
  await change();
  const after = await clerk.query();
  checkConfig(after, gids);
  return checkMinimalMoves(before, after);
}

/** Checks that ten groups with one shard each keep their shards when more groups come or go. */
async function checkNothingMoves(
  clerk: CtrlerClerk,
  gids: readonly number[],
  change: () => Promise<unknown>,
): Promise<void> {
  const moved = await checkChange(clerk, gids, change);
  check(moved === 0, `${moved} shards moved, although the configuration stays balanced without a move`);
}

suite4A.test("basic controller (4A)", async (lab) => {
  const cluster = await CtrlerCluster.start(lab);
  const clerk = cluster.makeClerk();
  const configs: ShardConfig[] = [];
  const remember = async (gids: readonly number[]): Promise<ShardConfig> => {
    const config = await clerk.query();
    check(config.number === configs.length, `configuration ${config.number} follows ${configs.length} changes`);
    checkConfig(config, gids);
    configs.push(config);
    return config;
  };

  await stage(lab, "Basic leave/join", async () => {
    await remember([]);
    await clerk.join(group(1, "x", "y", "z"));
    await remember([1]);
    await clerk.join(group(2, "a", "b", "c"));
    const both = await remember([1, 2]);
    checkServers(both, 1, ["x", "y", "z"]);
    checkServers(both, 2, ["a", "b", "c"]);
    await clerk.leave(1);
    await remember([2]);
    await clerk.leave(2);
    await remember([]);
  });

  await stage(lab, "Historical queries", async () => {
    for (const server of cluster.servers.all) {
      cluster.servers.shutdown(server);
      // A new clerk has no cached configurations.
      const fresh = cluster.makeClerk();
      for (const config of configs) checkSame(config, await fresh.query(config.number));
      checkSame(configs.at(-1) as ShardConfig, await fresh.query(configs.length));
      cluster.servers.start(server);
    }
  });

  await stage(lab, "Move", async () => {
    await clerk.join(group(503, "3a", "3b", "3c"));
    await clerk.join(group(504, "4a", "4b", "4c"));
    const targets = Array.from({ length: 10 }, (_, shard) => (shard < 5 ? 503 : 504));
    for (const [shard, gid] of targets.entries()) {
      const { number } = await clerk.query();
      await clerk.move(shard, gid);
      check((await clerk.query()).number === number + 1, `the move of shard ${shard} did not make one configuration`);
    }
    const { shards } = await clerk.query();
    const wrong = targets.findIndex((gid, shard) => shards[shard] !== String(gid));
    if (wrong >= 0) throw new ShardError(wrong, `it is on group ${shards[wrong]}, expected ${targets[wrong]}`);
    await clerk.leave(503);
    await clerk.leave(504);
  });

  const gids = Array.from({ length: CLERKS }, (_, i) => 100 + 10 * i);
  await stage(lab, "Concurrent leave/join", async () => {
    await inParallel(cluster, gids, async (own, gid) => {
      await own.join(group(gid + 1000, `s${gid}a`));
      await own.join(group(gid, `s${gid}b`));
      await own.leave(gid + 1000);
    });
    checkConfig(await clerk.query(), gids);
  });

  await stage(lab, "Minimal transfers after joins", () =>
    checkNothingMoves(clerk, [...gids, ...LATECOMERS], async () => {
      for (const gid of LATECOMERS) await clerk.join(group(gid, `${gid}a`, `${gid}b`));
    }),
  );

  await stage(lab, "Minimal transfers after leaves", () =>
    checkNothingMoves(clerk, gids, async () => {
      for (const gid of LATECOMERS) await clerk.leave(gid);
    }),
  );
});

suite4A.test("multi-group controller (4A)", async (lab) => {
  const cluster = await CtrlerCluster.start(lab);
  const clerk = cluster.makeClerk();

  await stage(lab, "Multi-group join/leave", async () => {
    const groups = [group(1, "x", "y", "z"), group(2, "a", "b", "c"), group(3, "j", "k", "l")];
    checkConfig(await clerk.query(), []);
    await checkChange(clerk, [1, 2], () => clerk.join(...groups.slice(0, 2)));
    await checkChange(clerk, [1, 2, 3], () => clerk.join(...groups.slice(2)));
    for (const { name, servers } of groups) checkServers(await clerk.query(), name, servers);
    await checkChange(clerk, [2], () => clerk.leave(1, 3));
    checkServers(await clerk.query(), 2, ["a", "b", "c"]);
    await clerk.leave(2);
  });

  const gids = Array.from({ length: CLERKS }, (_, i) => 1000 + i);
  await stage(lab, "Concurrent multi leave/join", async () => {
    await inParallel(cluster, gids, async (own, gid) => {
      const others = [gid + 1000, gid + 2000];
      await own.join(group(gid, `${gid}a`, `${gid}b`, `${gid}c`), ...others.map((other) => group(other, `${other}a`)));
      await own.leave(...others);
    });
    checkConfig(await clerk.query(), gids);
  });

  await stage(lab, "Minimal transfers after multijoins", () =>
    checkNothingMoves(clerk, [...gids, ...LATECOMERS], () =>
      clerk.join(...LATECOMERS.map((gid) => group(gid, `${gid}a`, `${gid}b`))),
    ),
  );

  await stage(lab, "Minimal transfers after multileaves", () =>
    checkNothingMoves(clerk, gids, () => clerk.leave(...LATECOMERS)),
  );

  await stage(lab, "Check Same config on servers", async () => {
    const config = await clerk.query();
    cluster.servers.shutdown(await cluster.servers.leader());
    await cluster.servers.leader();
    checkSame(config, await cluster.makeClerk().query());
  });
});

suite4A.test("minimal movement again (4A)", async (lab) => {
  const clerk = (await CtrlerCluster.start(lab)).makeClerk();
  const limit = 4;
  await clerk.join(group(1, "x", "y", "z"));
  await clerk.join(group(2, "a", "b", "c"));
  const joining = await checkChange(clerk, [1, 2, 3], () => clerk.join(group(3, "d", "e", "f")));
  const leaving = await checkChange(clerk, [2, 3], () => clerk.leave(1));
  const moves = `the join moved ${joining} shards and the leave ${leaving} (limit: ${limit})`;
  check(Math.max(joining, leaving) <= limit, moves);
  lab.remark(moves);
});

// The course runs 4A on a reliable network only, where no clerk has to resend a change.
suite4A.test("extra: each change makes one configuration, unreliable (4A)", async (lab) => {
  const moves = 50;
  const cluster = await CtrlerCluster.start(lab);
  const clerk = cluster.makeClerk();
  await clerk.join(group(1, "x"), group(2, "y"));
  cluster.groups.reliable(false);
  for (let changes = 2; changes <= moves + 1; changes++) {
    await clerk.move(0, 1 + (changes % 2));
    const { number } = await clerk.query();
    check(number === changes, `${changes} changes have made ${number} configurations`, "exactlyOnce");
  }
  // The tester's clerk fails the test if a configuration differs from the one that an earlier query returned for that
  // number.
  for (let number = 0; number <= moves; number++) await clerk.query(number);
});
