// The lab tester's suite for the lab `rsm`: a replicated state machine on top of Raft, tested with a counter.

import { checkSizes } from "../checks/kv-checks.js";
import { type Lab, LabError } from "../lab.js";
import { type PendingSubmit, RsmCluster } from "../clusters/rsm-cluster.js";
import { Suite } from "../test.js";

export const suiteRsm = new Suite("rsm");

/** Increments the counter from 0 to `count`, one operation at a time, and waits for every server. */
async function countTo(cluster: RsmCluster, count: number): Promise<void> {
  for (let i = 1; i <= count; i++) await cluster.increment(i);
  await cluster.checkCounter(count);
}

/** Cuts the leader off from the other two servers. */
async function isolateLeader(cluster: RsmCluster): Promise<{ leader: number; others: number[] }> {
  const leader = await cluster.group.leader();
  cluster.group.isolate(leader);
  return { leader, others: cluster.group.all.filter((i) => i !== leader) };
}

async function restartAll(lab: Lab, cluster: RsmCluster): Promise<void> {
  cluster.group.shutdownAll();
  await lab.sleep(1000);
  cluster.group.startAll();
}

/** Submits whose entries were never committed must all return ErrWrongLeader within `ms` of the `event`. */
async function checkRefused(lab: Lab, submits: readonly PendingSubmit[], ms: number, event: string): Promise<void> {
  const waiting = (): number => submits.filter(({ result }) => result === undefined).length;
  for (const end = lab.clock.now() + ms; waiting() > 0 && lab.clock.now() < end;) await lab.sleep(20);
  if (submits.some(({ result }) => result?.err === "OK")) {
    const problem = `a submit whose entry was never committed returned OK after ${event}`;
    throw new LabError(`${problem}; check that the entry applied at its index is its own`, "submits");
  }
  if (waiting() > 0) {
    throw new LabError(`${waiting()} of ${submits.length} submits still wait ${ms / 1000} s after ${event}`, "submits");
  }
}

suiteRsm.test("basic submit (rsm)", async (lab) => {
  const cluster = new RsmCluster(lab);
  for (let i = 1; i <= 10; i++) {
    await cluster.increment(i);
    await cluster.checkCounter(i);
  }
});

suiteRsm.test("concurrent submit (rsm)", async (lab) => {
  const count = 50;
  const cluster = new RsmCluster(lab);
  // "null" only reads the counter. Here it waits for a leader.
  await cluster.submit("null");
  const results = await Promise.all(Array.from({ length: count }, () => lab.spawn(() => cluster.submit("inc"))));
  for (let counter = 1; counter <= count; counter++) {
    if (results.includes(counter)) continue;
    const problem = `none of ${count} concurrent increments returned ${counter}`;
    throw new LabError(`${problem}; each submit must return the result of its own entry`, "submits");
  }
  await cluster.checkCounter(count);
});

suiteRsm.test("leader failure (rsm)", async (lab) => {
  const cluster = new RsmCluster(lab);
  await countTo(cluster, 1);
  const { others } = await isolateLeader(cluster);
  await cluster.increment(2, others);
  await cluster.checkCounter(2, others);
  cluster.group.heal();
  await cluster.checkCounter(2);
});

suiteRsm.test("leader partition (rsm)", async (lab) => {
  const cluster = new RsmCluster(lab);
  await countTo(cluster, 1);
  const { leader, others } = await isolateLeader(cluster);
  // The counter fails the test if it ever executes a "dec".
  const submits = cluster.submitMany(leader, "dec", 100);
  const increment = lab.spawn(() => cluster.increment(2, others));
  await lab.sleep(1000);
  const early = submits.find(({ result }) => result !== undefined)?.result;
  if (early) {
    const problem = `a submit on the partitioned leader S${leader} returned ${early.err}`;
    throw new LabError(`${problem} before its entry was applied or its term changed`, "submits");
  }
  await increment;
  // The majority has filled only the first of the hundred indexes, so only the new term can end the other submits.
  cluster.group.heal();
  await checkRefused(lab, submits, 1000, `the old leader S${leader} rejoined`);
  await cluster.checkCounter(2);
});

suiteRsm.test("restart and replay (rsm)", async (lab) => {
  const cluster = new RsmCluster(lab);
  await countTo(cluster, 100);
  await restartAll(lab, cluster);
  await cluster.increment(101);
  await cluster.checkCounter(101);
});

suiteRsm.test("shutdown with pending submits (rsm)", async (lab) => {
  const cluster = new RsmCluster(lab);
  await countTo(cluster, 1);
  // A connected leader would commit everything before the shutdown, and leave the test nothing to check.
  const { leader } = await isolateLeader(cluster);
  const submits = cluster.submitMany(leader, "null", 100);
  await lab.sleep(20);
  cluster.group.shutdownAll();
  await checkRefused(lab, submits, 11_000, "kill()");
});

suiteRsm.test("restart and submit (rsm)", async (lab) => {
  const cluster = new RsmCluster(lab);
  await countTo(cluster, 100);
  await restartAll(lab, cluster);
  await cluster.increment(101);

  // These entries survive in one log. If they are committed after the restart, no new submit may take them for its own.
  const { leader } = await isolateLeader(cluster);
  const submits = cluster.submitMany(leader, "null", 100);
  await lab.sleep(20);
  cluster.group.shutdownAll();
  await checkRefused(lab, submits, 11_000, "kill()");
  cluster.group.heal();
  cluster.group.startAll();
  await cluster.increment(102);
  await cluster.checkCounter(102);
});

suiteRsm.test("creating and restoring a snapshot (rsm)", async (lab) => {
  const maxRaftState = 1000;
  // The course's 100 entries fit into the limit if they are encoded compactly, so that no snapshot would be needed.
  const count = 300;
  const cluster = new RsmCluster(lab, maxRaftState);
  const { group } = cluster;
  await countTo(cluster, 1);
  // One follower misses everything, and must restore the leader's snapshot while it runs.
  const lagging = ((await group.leader()) + 1) % group.size;
  group.shutdown(lagging);
  for (let i = 2; i <= count; i++) {
    await cluster.increment(i);
    checkSizes({ sizes: { logMargin: 2 }, persisters: group.persisters }, maxRaftState);
  }
  group.start(lagging);
  await cluster.checkCounter(count);
  const without = group.persisters.findIndex((persister) => persister.snapshotSize() === 0);
  if (without >= 0) throw new LabError(`S${without} has no snapshot after ${count} operations`, "trims");
  await restartAll(lab, cluster);
  await cluster.increment(count + 1);
  await cluster.checkCounter(count + 1);
});
