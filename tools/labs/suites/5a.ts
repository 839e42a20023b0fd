// The lab tester's suite for MIT 6.824's lab 5A: a sharded store whose controller moves shards as groups join and
// leave.

import { firstConfig, joinGroups, leaveGroups } from "../../../shards/internal.js";
import { KEYS, ShardCluster } from "../shards/cluster-2025.js";
import { check, checkConfig, isMember, shardsOf } from "../shards/config-checks.js";
import { SHARD_COUNT, shardOfKey } from "../shards/contract.js";
import { groupNamed } from "../shards/groups.js";
import { ShardError } from "../shards/history.js";
import { withRacingClients } from "../shards/racing.js";
import { holdsWithin, startTask } from "../shards/waiting.js";
import { Suite } from "../test.js";
import { randomText } from "../values.js";

export const suite5A = new Suite("5A");

const MANY_GROUPS = 8;

suite5A.test("Init and Query (5A)", async (lab) => {
  const cluster = new ShardCluster(lab);
  await cluster.admin.initConfig(joinGroups(firstConfig(SHARD_COUNT), [groupNamed("1")]));
  checkConfig(await cluster.checkNumber(1), [1]);
  // A controller that kept the configuration in its own memory would pass without this second one.
  checkConfig(await cluster.makeController().query(), [1]);
});

suite5A.test("one shard group (5A)", async (lab) => {
  const cluster = await ShardCluster.start(lab);
  await cluster.putAll();
  const group = cluster.groups.cluster("1");
  group.shutdown(await group.leader());
  await cluster.getAll();
});

suite5A.test("a group joins (5A)", async (lab) => {
  const cluster = await ShardCluster.start(lab);
  await cluster.putAll();
  await cluster.joinNew(1);
  checkConfig(await cluster.checkNumber(2), [1, 2]);
  for (const group of ["1", "2"]) {
    await cluster.checkWhileDown(group);
    await cluster.getAll();
  }
});

suite5A.test("delete (5A)", async (lab) => {
  const maxRaftState = 10_000;
  const valueLength = 1000;
  const cluster = await ShardCluster.start(lab, { maxRaftState });
  // This forces a new snapshot with puts at a wrong version, which fill the log and leave the data alone. The course
  // relies on gets, which need not go through the log.
  const freshSnapshotSize = async (group: string): Promise<number> => {
    const { shards } = await cluster.admin.query();
    const key = KEYS.find((each) => shards[shardOfKey(each)] === group) as string;
    for (let bytes = 0; bytes < 2 * maxRaftState; bytes += valueLength) {
      await cluster.clerk.put(key, randomText(lab.random, valueLength), 0);
    }
    await lab.sleep(500);
    const size = cluster.groups.snapshotSize(group);
    check(size > 0, `group ${group} has taken no snapshot, although maxRaftState is ${maxRaftState}`, "trims");
    return size;
  };
  await cluster.putAll(valueLength);
  const before = await freshSnapshotSize("1");
  await cluster.joinNew(1);
  for (let i = 0; i < 5; i++) await cluster.getAll();
  const first = await freshSnapshotSize("1");
  const second = await freshSnapshotSize("2");
  const sizes = `the snapshots of groups 1 and 2 take ${first} + ${second} bytes (limit: ${before} + ${maxRaftState})`;
  if (first + second > before + maxRaftState) {
    const [moved] = shardsOf(await cluster.admin.query(), "2");
    throw new ShardError(moved as number, `its old owner seems to keep a copy: ${sizes}`, "deletesShards");
  }
  lab.remark(sizes);
});

suite5A.test("basic groups join/leave (5A)", async (lab) => {
  const cluster = await ShardCluster.start(lab);
  await cluster.putAll();
  await cluster.joinNew(1);
  await cluster.checkWhileDown("1");
  await cluster.getAll();
  await cluster.mustLeave("1");
  await cluster.getAll();
  // New values expose a group that joins again and serves what it had before it left.
  await cluster.putAll();
  cluster.groups.start("1");
  await cluster.mustJoin("1");
  await cluster.getAll();
  await cluster.checkWhileDown("2");
});

for (const unreliable of [false, true]) {
  suite5A.test(`many groups join/leave ${unreliable ? "unreliable" : "reliable"} (5A)`, async (lab) => {
    const cluster = await ShardCluster.start(lab, { unreliable });
    await cluster.putAll();
    const groups = await cluster.joinNew(MANY_GROUPS);
    await cluster.checkWhileDown("2");
    await cluster.getAll();
    for (const group of groups) await cluster.mustLeave(group);
    await cluster.getAll();
  });
}

suite5A.test("shutdown (5A)", async (lab) => {
  const cluster = await ShardCluster.start(lab);
  await cluster.putAll();
  await cluster.joinNew(2);
  await cluster.checkWhileDown("2");
  await cluster.getAll();
  cluster.groups.shutdown("1", "2", "3");
  cluster.groups.start("1", "2", "3");
  await cluster.getAll();
});

suite5A.test("progress while groups are down (5A)", async (lab) => {
  const cluster = await ShardCluster.start(lab);
  await cluster.putAll();
  await cluster.joinNew(4);
  const { shards } = await cluster.admin.query();
  const down = ["2", "3"];
  cluster.groups.shutdown(...down);
  const keys = KEYS.filter((key) => !down.includes(shards[shardOfKey(key)] as string));
  const began = lab.clock.now();
  const reading = startTask(lab, () => cluster.getAll(keys));
  const late = `the ${keys.length} keys of the running groups were not read within 2 s`;
  check(await holdsWithin(lab, 2000, reading.isDone), late, "servesOthers");
  lab.remark(`${keys.length} keys read in ${Math.round(lab.clock.now() - began)} ms (limit: 2000)`);
});

suite5A.test("progress while a group joins and leaves (5A)", async (lab) => {
  const cluster = await ShardCluster.start(lab);
  await cluster.putAll();
  await cluster.joinNew(4);
  const before = await cluster.admin.query();
  const joined = joinGroups(before, [groupNamed("7")]);
  const left = leaveGroups(joined, ["7"]);
  // These shards never move, but their groups give and take others.
  const busy = new Set(shardsOf(joined, "7").map((shard) => left.shards[shard]));
  const keys = KEYS.filter((key) => busy.has(joined.shards[shardOfKey(key)]));
  const shards = [...new Set(keys.map(shardOfKey))].toSorted((a, b) => a - b).join();
  check(shards === "4,5,10,11" && keys.length === 22, `the shards that stay are ${shards}, unlike the course's`);

  const end = lab.clock.now() + 4000;
  let gets = 0;
  let changes = 0;
  const changing = startTask(lab, async () => {
    for (; lab.clock.now() < end; changes += 2) {
      await cluster.mustJoin(cluster.createGroup("7"));
      await cluster.mustLeave("7");
    }
  });
  const reading = startTask(lab, async () => {
    for (; lab.clock.now() < end; gets++) await cluster.checkKey(keys[gets % keys.length] as string);
  });
  const isDone = await holdsWithin(lab, 8000, () => changing.isDone() && reading.isDone());
  check(isDone, `${reading.isDone() ? "a change" : "a get"} has not returned after 8 s`, "servesOthers");
  check(gets >= 100, `only ${gets} gets of shards that stay finished in 4 s, expected at least 100`, "servesOthers");
  check(!isMember(await cluster.checkNumber(before.number + changes), "7"), "group 7 is still a member");
  lab.remark(`${gets} gets in 4 s (at least 100), during ${changes} changes`);
});

for (const unreliable of [false, true]) {
  for (const count of [1, 10]) {
    const clerks = count === 1 ? "one concurrent clerk" : "many concurrent clerks";
    suite5A.test(`${clerks} ${unreliable ? "unreliable" : "reliable"} (5A)`, async (lab) => {
      const cluster = await ShardCluster.start(lab, { unreliable });
      await withRacingClients(lab, cluster, { count, ms: 20_000 }, async () => {
        for (const group of await cluster.joinNew(MANY_GROUPS)) await cluster.mustLeave(group);
      });
    });
  }
}
