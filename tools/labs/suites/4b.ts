// The lab tester's suite for MIT 6.824's lab 4B, the sharded store. Three groups, numbered 0 to 2, join and leave
// while clerks use ten shards. After each test, all operations are checked for linearizability.
//
// Unlike the course's suite, this one waits up to 20 s for shards before it shuts down their old group. It also
// pauses 25 ms between the appends of "concurrent configuration change and restart".

import type { Clerk } from "../contract.js";
import type { Lab } from "../lab.js";
import { GROUPS, ShardKVCluster, type ShardKVOptions } from "../shards/cluster-2023.js";
import { check, shardsOf } from "../shards/config-checks.js";
import { shardOfKey2023 } from "../shards/contract-2023.js";
import { checkServed, startTask, type Probe } from "../shards/waiting.js";
import { Suite } from "../test.js";
import { randomText } from "../values.js";

export const suite4B = new Suite("4B");

/** The value of maxRaftState that turns snapshots off. */
const NO_SNAPSHOTS = -1;

/** Declares a test. The course checks the sizes of logs and snapshots at the end of three tests, and here all do. */
function test(
  title: string,
  options: ShardKVOptions,
  body: (lab: Lab, cluster: ShardKVCluster) => Promise<void>,
): void {
  suite4B.test(`${title} (4B)`, async (lab) => {
    const cluster = await ShardKVCluster.start(lab, options);
    await body(lab, cluster);
    cluster.checkSizes();
  });
}

/**
 * Starts a get of each key with a clerk of its own, and checks that exactly the five keys of group 0 are answered.
 * Returns all the gets, of which the other five are still pending.
 */
async function checkHalfServed(lab: Lab, cluster: ShardKVCluster, makeClerk: () => Clerk): Promise<Probe[]> {
  const served = shardsOf(await cluster.admin.query(), GROUPS[0] as string);
  check(served.length === 5, `group 0 owns ${served.length} shards, expected 5`);
  const probes = [...cluster.values.keys()].map((key) => {
    const get = startTask(lab, () => cluster.checkKey(key, makeClerk()));
    return { ...get, key, shard: shardOfKey2023(key) };
  });
  await checkServed(lab, probes, (shard) => served.includes(shard));
  return probes;
}

/**
 * Runs one client for each key, which repeats `step` until `schedule` has finished. The network then becomes reliable,
 * so that the last steps finish soon.
 */
async function withClients(
  lab: Lab,
  cluster: ShardKVCluster,
  step: (clerk: Clerk, key: string) => Promise<void>,
  schedule: () => Promise<void>,
): Promise<void> {
  const state = { isOver: false };
  const clients = [...cluster.values.keys()].map((key) =>
    lab.spawn(async () => {
      const clerk = cluster.makeClerk();
      while (!state.isOver) await step(clerk, key);
    }),
  );
  await schedule();
  state.isOver = true;
  cluster.groups.reliable(true);
  await Promise.all(clients);
}

/** Appends to each key while `schedule` runs, and then checks that every append has been applied once and in order. */
async function withAppenders(
  lab: Lab,
  cluster: ShardKVCluster,
  { length, pauseMs }: { readonly length: number; readonly pauseMs: number },
  schedule: () => Promise<void>,
): Promise<void> {
  await cluster.putAll({ length });
  const append = async (clerk: Clerk, key: string): Promise<void> => {
    await cluster.append(key, length, clerk);
    await lab.sleep(pauseMs);
  };
  await withClients(lab, cluster, append, schedule);
  await cluster.checkAllKeys();
}

test("static shards", { maxRaftState: NO_SNAPSHOTS }, async (lab, cluster) => {
  await cluster.join(0);
  await cluster.join(1);
  await cluster.putAll({ length: 20 });
  await cluster.checkAllKeys();
  await cluster.untilMoved();
  cluster.shutdown(1);
  const probes = await checkHalfServed(lab, cluster, () => cluster.makeClerk());
  cluster.restart(1);
  await Promise.all(probes.map(({ result }) => result));
  await cluster.checkAllKeys();
});

test("rejection", { maxRaftState: NO_SNAPSHOTS }, async (lab, cluster) => {
  await cluster.join(0);
  await cluster.untilMoved();
  await cluster.join(1);
  await cluster.putAll({ length: 20 });
  await cluster.checkAllKeys();
  await cluster.untilMoved();

  // The clerks below get a wrong configuration, in which group 0 owns every shard. It comes from a second cluster that
  // only group 0 has joined. They send their requests to the first cluster, whose group 0 must reject half of them.
  const other = await ShardKVCluster.start(lab, { maxRaftState: NO_SNAPSHOTS });
  await other.join(0);
  await other.untilMoved();
  const { network } = cluster.serversOf(0);
  const before = network.getTotalCount();
  await checkHalfServed(lab, cluster, () => cluster.makeClerk(other.ctrlers));
  // `checkHalfServed` has watched the five rejected clerks for 2 s. The course's clerk pauses for 100 ms after a
  // rejection. Five such clerks and Raft stay far below this limit.
  const calls = network.getTotalCount() - before;
  check(calls <= 1000, `group 0 got ${calls} calls in 2 s, so the rejected clerks do not pause`);
});

test("join then leave", { maxRaftState: NO_SNAPSHOTS }, async (lab, cluster) => {
  await cluster.join(0);
  await cluster.putAll({ length: 5 });
  await cluster.checkAllKeys();
  await cluster.join(1);
  await cluster.checkAndAppend(5);
  await cluster.leave(0);
  await cluster.checkAndAppend(5);
  await lab.sleep(1000);
  cluster.shutdown(0);
  await cluster.checkAllKeys();
});

test("snapshots, join, and leave", { maxRaftState: 1000 }, async (lab, cluster) => {
  await cluster.join(0);
  await cluster.putAll({ length: 20, count: 30 });
  await cluster.checkAllKeys();
  await cluster.join(1);
  await cluster.join(2);
  await cluster.leave(0);
  await cluster.checkAndAppend(20);
  await cluster.leave(1);
  await cluster.join(0);
  await cluster.checkAndAppend(20);
  await lab.sleep(1000);
  await cluster.checkAllKeys();
  await lab.sleep(1000);
  cluster.shutdown(0, 1, 2);
  cluster.restart(0, 1, 2);
  await cluster.checkAllKeys();
});

test("servers miss configuration changes", { maxRaftState: 1000 }, async (lab, cluster) => {
  const groups = [0, 1, 2].map((group) => cluster.serversOf(group));
  const firstServer = 0;
  const secondServer = 1;
  await cluster.join(0);
  await cluster.putAll({ length: 20 });
  await cluster.checkAllKeys();
  await cluster.join(1);
  for (const group of groups) group.shutdown(firstServer);
  await cluster.join(2);
  await cluster.leave(1);
  await cluster.leave(0);
  await cluster.checkAndAppend(20);
  await cluster.join(1);
  await cluster.checkAndAppend(20);
  for (const group of groups) group.start(firstServer);
  await cluster.checkAndAppend(20);
  await lab.sleep(2000);
  for (const group of groups) group.shutdown(secondServer);
  await cluster.join(0);
  await cluster.leave(2);
  await cluster.checkAndAppend(20);
  for (const group of groups) group.start(secondServer);
  await cluster.checkAllKeys();
});

test("concurrent puts and configuration changes", { maxRaftState: 100 }, async (lab, cluster) => {
  await cluster.join(0);
  await withAppenders(lab, cluster, { length: 5, pauseMs: 10 }, async () => {
    await lab.sleep(150);
    await cluster.join(1);
    await lab.sleep(500);
    await cluster.join(2);
    await lab.sleep(500);
    await cluster.leave(0);
    cluster.shutdown(0);
    await lab.sleep(100);
    cluster.shutdown(1);
    await lab.sleep(100);
    cluster.shutdown(2);
    await cluster.leave(2);
    await lab.sleep(100);
    cluster.restart(0, 1, 2);
    await lab.sleep(100);
    await cluster.join(0);
    await cluster.leave(1);
    await lab.sleep(500);
    await cluster.join(1);
    await lab.sleep(1000);
  });
});

test("more concurrent puts and configuration changes", { maxRaftState: NO_SNAPSHOTS }, async (lab, cluster) => {
  for (const group of [1, 0, 2]) await cluster.join(group);
  await withAppenders(lab, cluster, { length: 1, pauseMs: 50 }, async () => {
    await cluster.leave(0);
    await cluster.leave(2);
    await lab.sleep(3000);
    await cluster.join(0);
    await cluster.join(2);
    await cluster.leave(1);
    await lab.sleep(3000);
    await cluster.join(1);
    await cluster.leave(0);
    await cluster.leave(2);
    await lab.sleep(3000);
    cluster.shutdown(1, 2);
    await lab.sleep(1000);
    cluster.restart(1, 2);
    await lab.sleep(2000);
  });
});

test("concurrent configuration change and restart", { maxRaftState: 300 }, async (lab, cluster) => {
  const pause = (): Promise<void> => lab.sleep(lab.random.int(0, 899));
  await cluster.join(0);
  // The course's appenders do not pause, but wait for real CPU time. The pause stands in for that.
  await withAppenders(lab, cluster, { length: 1, pauseMs: 25 }, async () => {
    for (const end = lab.clock.now() + 12_000; lab.clock.now() < end;) {
      await cluster.join(2);
      await cluster.join(1);
      await pause();
      cluster.shutdown(0, 1, 2);
      cluster.restart(0, 1, 2);
      await pause();
      await cluster.leave(1);
      await cluster.leave(2);
      await pause();
    }
    await lab.sleep(2000);
  });
});

const UNRELIABLE = { maxRaftState: 100, unreliable: true };

test("unreliable 1", UNRELIABLE, async (_, cluster) => {
  await cluster.join(0);
  await cluster.putAll({ length: 5 });
  await cluster.join(1);
  await cluster.join(2);
  await cluster.leave(0);
  for (let i = 0; i < 2; i++) await cluster.checkAndAppend(5);
  await cluster.join(0);
  await cluster.leave(1);
  for (let i = 0; i < 2; i++) await cluster.checkAllKeys();
});

async function unreliableSchedule(lab: Lab, cluster: ShardKVCluster): Promise<void> {
  await lab.sleep(150);
  await cluster.join(1);
  await lab.sleep(500);
  await cluster.join(2);
  await lab.sleep(500);
  await cluster.leave(0);
  await lab.sleep(500);
  await cluster.leave(1);
  await lab.sleep(500);
  await cluster.join(1);
  await cluster.join(0);
  await lab.sleep(2000);
}

test("unreliable 2", UNRELIABLE, async (lab, cluster) => {
  await cluster.join(0);
  await withAppenders(lab, cluster, { length: 5, pauseMs: 0 }, () => unreliableSchedule(lab, cluster));
});

test("unreliable 3", UNRELIABLE, async (lab, cluster) => {
  await cluster.join(0);
  await cluster.putAll({ length: 5 });
  const step = async (clerk: Clerk): Promise<void> => {
    const key = String(lab.random.int(0, 9));
    const choice = lab.random.next();
    if (choice < 0.5) {
      await clerk.append(key, randomText(lab.random, 5));
    } else if (choice < 0.55) {
      await clerk.put(key, randomText(lab.random, 5));
    } else {
      await clerk.get(key);
    }
  };
  await withClients(lab, cluster, step, () => unreliableSchedule(lab, cluster));
  // The final values are unknown, but these reads are part of the linearizability check.
  for (const key of cluster.values.keys()) await cluster.clerk.get(key);
});

// A maxRaftState of 1 asks for a snapshot after every entry. The usual limit of eight times maxRaftState cannot be met,
// so this test checks the total size of all servers' state instead.
suite4B.test("shard deletion, challenge 1 (4B)", async (lab) => {
  const cluster = await ShardKVCluster.start(lab, { maxRaftState: 1 });
  const readSomeAfter = async (ms: number): Promise<void> => {
    await lab.sleep(ms);
    for (const key of ["0", "1", "2"]) await cluster.checkKey(key);
  };
  await cluster.join(0);
  await cluster.putAll({ length: 1000, count: 30 });
  await readSomeAfter(0);
  for (let i = 0; i < 2; i++) {
    await cluster.join(1);
    await cluster.leave(0);
    await cluster.join(2);
    await readSomeAfter(3000);
    await cluster.leave(1);
    await cluster.join(0);
    await cluster.leave(2);
    await readSomeAfter(3000);
  }
  await cluster.join(1);
  await cluster.join(2);
  for (let i = 0; i < 3; i++) await readSomeAfter(1000);

  // The course's limit for each of three replicas: the 27 values that were not read, twice the 3 that were, and 6000
  // bytes of slack. A value that was read counts twice, because a server may keep the reply in its table of duplicates.
  const limit = 3 * (27 * 1000 + 2 * 3 * 1000 + 6000);
  const total = [0, 1, 2]
    .flatMap((group) => cluster.serversOf(group).persisters)
    .map((persister) => persister.raftStateSize() + persister.snapshotSize())
    .reduce((sum, size) => sum + size);
  const sizes = `the nine servers have persisted ${total} bytes (limit: ${limit})`;
  check(total <= limit, sizes, "deletesShards");
  lab.remark(sizes);
  await cluster.checkAllKeys();
});

/** Reads, rewrites and rereads the keys of some shards. */
async function checkUsable(cluster: ShardKVCluster, shards: readonly number[], suffix: string): Promise<void> {
  check(shards.length > 0, "the group owned no shard");
  for (const [key, value] of cluster.values) {
    if (!shards.includes(shardOfKey2023(key))) continue;
    await cluster.checkKey(key);
    await cluster.put(key, value + suffix);
    await cluster.checkKey(key);
  }
}

// As in the course's suite, the next two tests write the values "100" and "101". Those are no references to groups.
test("unaffected shard access, challenge 2", UNRELIABLE, async (lab, cluster) => {
  await cluster.join(0);
  for (let i = 0; i < 10; i++) await cluster.put(String(i), "100");
  const config = await cluster.join(1);
  const shards = shardsOf(config, GROUPS.at(1) as string);
  await lab.sleep(1000);
  await cluster.untilMoved();
  for (const key of cluster.values.keys()) if (shards.includes(shardOfKey2023(key))) await cluster.put(key, "101");
  // The shards of group 0 can never arrive, which must not hold up those that group 1 already has.
  cluster.shutdown(0);
  await cluster.leave(0);
  await lab.sleep(1000);
  await checkUsable(cluster, shards, "-1");
});

test("partial migration shard access, challenge 2", UNRELIABLE, async (lab, cluster) => {
  const config = await cluster.join(0, 1, 2);
  const shards = shardsOf(config, GROUPS.at(2) as string);
  await lab.sleep(1000);
  for (let i = 0; i < 10; i++) await cluster.put(String(i), "100");
  cluster.shutdown(0);
  await cluster.leave(0, 2);
  await lab.sleep(1000);
  await cluster.untilMoved(shards);
  // With group 2 down as well, only group 1 can answer: it must serve what has arrived, although group 0's shards never
  // will.
  cluster.shutdown(2);
  await checkUsable(cluster, shards, "-2");
});
