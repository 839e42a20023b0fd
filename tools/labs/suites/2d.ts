// The lab tester's suite for MIT 6.824's lab 2D: Raft's snapshots. `cluster.one(command, n, retry)` proposes a command,
// and waits until n servers have applied it. `start1` and `crash1` restart and crash one server.

import { type Lab, LabError } from "../lab.js";
import { RaftCluster, SNAPSHOT_INTERVAL } from "../raft-cluster.js";
import { RULE_TESTS } from "../rules/index.js";
import { Suite } from "../test.js";
import { randomCommand } from "../values.js";

export const suite2D = new Suite("2D");
suite2D.tests.push(...RULE_TESTS["2D"]);

const SERVERS = 3;
const ROUNDS = 30;

/**
 * Returns a number of commands from a half to one and a half snapshot intervals, so that a snapshot can fall anywhere
 * in a batch.
 */
function batchSize(lab: Lab): number {
  return SNAPSHOT_INTERVAL / 2 + lab.random.int(0, SNAPSHOT_INTERVAL - 1);
}

interface Faults {
  disconnect?: boolean;
  unreliable?: boolean;
  crash?: boolean;
}

/** Thirty rounds: one server misses some entries, perhaps by being cut off or down, and catches up by a snapshot. */
async function snapshotRounds(
  lab: Lab,
  { disconnect = false, unreliable = false, crash = false }: Faults,
): Promise<void> {
  const cluster = new RaftCluster(lab, { servers: SERVERS, unreliable, snapshots: true });
  const command = (): number => randomCommand(lab.random);
  const { logBytes } = lab.subject.sizes;
  const present = disconnect || crash ? SERVERS - 1 : SERVERS;
  await cluster.one(command(), SERVERS, true);
  let leader = await cluster.checkOneLeader();
  for (let round = 0; round < ROUNDS; round++) {
    const neighbour = (leader + 1) % SERVERS;
    const [victim, sender] = round % 3 === 1 ? [leader, neighbour] : [neighbour, leader];
    if (disconnect) cluster.disconnect(victim);
    if (crash) cluster.crash1(victim);
    if (disconnect || crash) await cluster.one(command(), SERVERS - 1, true);
    for (let left = batchSize(lab); left > 0; left--) cluster.start(sender, command());
    await cluster.one(command(), present, true);
    const { server, size } = cluster.largestLog();
    if (size >= logBytes) {
      throw new LabError(`the log of ${server} takes ${size} bytes, expected less than ${logBytes}`, "trims");
    }
    if (crash) cluster.start1(victim);
    if (!disconnect && !crash) continue;
    cluster.connect(victim);
    await cluster.one(command(), SERVERS, true);
    leader = await cluster.checkOneLeader();
  }
}

/** All servers go down and come up again. */
function restartAll(cluster: RaftCluster): void {
  cluster.crashAll();
  for (const i of cluster.all) {
    cluster.start1(i);
    cluster.connect(i);
  }
}

suite2D.test("snapshots basic (2D)", (lab) => snapshotRounds(lab, {}));

suite2D.test("install snapshots (disconnect) (2D)", (lab) => snapshotRounds(lab, { disconnect: true }));

suite2D.test("install snapshots (disconnect+unreliable) (2D)", (lab) =>
  snapshotRounds(lab, { disconnect: true, unreliable: true }),
);

suite2D.test("install snapshots (crash) (2D)", (lab) => snapshotRounds(lab, { crash: true }));

suite2D.test("install snapshots (unreliable+crash) (2D)", (lab) =>
  snapshotRounds(lab, { crash: true, unreliable: true }),
);

suite2D.test("crash and restart all servers (2D)", async (lab) => {
  const cluster = new RaftCluster(lab, { servers: SERVERS, snapshots: true });
  const agree = (): Promise<number> => cluster.one(randomCommand(lab.random), SERVERS, true);
  await agree();
  for (let round = 0; round < 5; round++) {
    for (let left = batchSize(lab); left > 0; left--) await agree();
    const before = await agree();
    restartAll(cluster);
    const after = await agree();
    if (after < before + 1) throw new LabError(`index ${after} after the restart, but ${before} before it`, "persists");
  }
});

suite2D.test("snapshot initialization after crash (2D)", async (lab) => {
  const cluster = new RaftCluster(lab, { servers: SERVERS, snapshots: true });
  const agree = (): Promise<number> => cluster.one(randomCommand(lab.random), SERVERS, true);
  await agree();
  for (let left = SNAPSHOT_INTERVAL + 1; left > 0; left--) await agree();
  restartAll(cluster);
  // One more entry makes the servers persist their state again. That must not erase the earlier snapshot.
  await agree();
  restartAll(cluster);
  await agree();
});
