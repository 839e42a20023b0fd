// The lab tester's scripted tests of a key/value store, for the labs 3A, 3B and `kv`: one partition, and snapshots.

import { checkSizes, largest } from "../checks/kv-checks.js";
import { ELECTION_MS, LabError } from "../lab.js";
import { startTask, type Task } from "../shards/waiting.js";
import type { Suite } from "../test.js";
import type { Reader, Workload } from "./kv-workloads.js";

function checkStillWaiting(pending: Readonly<Record<string, Task<unknown>>>): void {
  for (const [name, task] of Object.entries(pending)) {
    if (task.isDone()) throw new LabError(`a ${name} in the minority completed`, "answers");
  }
}

/** Adds the test that only a majority makes progress, and that the minority's operations complete after the heal. */
export function onePartitionTest<C extends Reader>(
  suite: Suite,
  workload: Workload<C>,
  { unreliable = false } = {},
): void {
  const { part } = suite;
  const stages = [
    `progress in majority (${part})`,
    `no progress in minority (${part})`,
    `completion after heal (${part})`,
  ] as const;
  // On the unreliable network, each lost message may send a clerk around all servers again.
  const timeoutMs = unreliable ? 10_000 : 3000;
  const [inMajority, inMinority, afterHeal] = stages;
  suite.test(stages.join(", "), async (lab) => {
    const { cluster, write } = workload.start(lab, { servers: 5, unreliable });
    const clerk = cluster.makeClerk();
    await write(clerk, "1", "13");

    lab.beginStage(inMajority);
    const { majority, minority } = cluster.chooseSides();
    cluster.partition(majority, minority);
    const majorityClerk = cluster.makeClerk(majority);
    const writer = cluster.makeClerk(minority);
    const reader = cluster.makeClerk(minority);
    await write(majorityClerk, "1", "14");
    await majorityClerk.check("1", "14");
    lab.endStage();

    lab.beginStage(inMinority);
    const put = startTask(lab, () => write(writer, "1", "15"));
    const get = startTask(lab, () => reader.get("1"));
    await lab.sleep(1000);
    checkStillWaiting({ put, get });
    await majorityClerk.check("1", "14");
    await write(majorityClerk, "1", "16");
    await majorityClerk.check("1", "16");
    checkStillWaiting({ put, get });
    lab.endStage();

    lab.beginStage(afterHeal);
    cluster.connectAll();
    cluster.connectClerks();
    await lab.sleep(ELECTION_MS);
    // MIT's version of this test misses a get that never returns. This version waits for both the put and the get.
    for (let waited = 0; waited < timeoutMs && !(put.isDone() && get.isDone()); waited += 100) await lab.sleep(100);
    for (const [name, task] of Object.entries({ put, get })) {
      if (!task.isDone()) throw new LabError(`the ${name} did not complete after the heal`, "answers");
    }
    await clerk.check("1", "15");
    lab.endStage();
  });
}

/** Adds the test that a lagging server catches up from a snapshot. */
export function installSnapshotTest<C extends Reader>(suite: Suite, workload: Workload<C>, maxRaftState: number): void {
  suite.test(`InstallSnapshot RPC (${suite.part})`, async (lab) => {
    const { cluster, write } = workload.start(lab, { servers: 3, maxRaftState });
    const clerk = cluster.makeClerk();
    await write(clerk, "a", "A");
    await clerk.check("a", "A");

    // Server 2 falls behind until the others have compacted the entries that it needs.
    cluster.partition([0, 1], [2]);
    const first = cluster.makeClerk([0, 1]);
    for (let i = 0; i < 50; i++) await write(first, String(i), String(i));
    await lab.sleep(ELECTION_MS);
    await write(first, "b", "B");
    checkSizes(cluster, maxRaftState);
    if (largest(cluster.persisters, "snapshotSize").size === 0) {
      throw new LabError("no snapshot was taken, so server 2 would not need one", "trims");
    }

    // Now it is needed for a majority, so it must take their snapshot.
    cluster.partition([0, 2], [1]);
    const second = cluster.makeClerk([0, 2]);
    await write(second, "c", "C");
    await write(second, "d", "D");
    await second.check("a", "A");
    await second.check("b", "B");
    await second.check("1", "1");
    await second.check("49", "49");

    cluster.connectAll();
    await write(clerk, "e", "E");
    await clerk.check("c", "C");
    await clerk.check("e", "E");
    await clerk.check("1", "1");
  });
}

/** Adds the test that a snapshot holds the state, and not the history of operations. */
export function snapshotSizeTest<C extends Reader>(suite: Suite, workload: Workload<C>, maxRaftState: number): void {
  suite.test(`snapshot size is reasonable (${suite.part})`, async (lab) => {
    // The store holds one small key. A server that kept a reply for each of the 400 writes would exceed this in any
    // encoding.
    const maxSnapshotSize = 500;
    const { cluster, write } = workload.start(lab, { servers: 3, maxRaftState });
    const clerk = cluster.makeClerk();
    for (let i = 0; i < 200; i++) {
      for (const value of ["0", "1"]) {
        await write(clerk, "x", value);
        await clerk.check("x", value);
      }
    }
    checkSizes(cluster, maxRaftState);
    const { server, size } = largest(cluster.persisters, "snapshotSize");
    if (size > maxSnapshotSize) {
      throw new LabError(`a snapshot takes ${size} bytes on ${server}, expected at most ${maxSnapshotSize}`, "trims");
    }
  });
}
