// The lab tester's suite for MIT 6.824's lab 2B: Raft's log replication. `cluster.one(command, n, retry)` proposes a
// command, and waits until n servers have applied it. The second argument of a `LabError`, such as "byMajority", names
// the violated guarantee (guarantees.ts).

import type { Value } from "../checks/commit-record.js";
import { ELECTION_MS, type Lab, LabError } from "../lab.js";
import { RaftCluster } from "../raft-cluster.js";
import { RULE_TESTS } from "../rules/index.js";
import { Suite } from "../test.js";
import { randomCommand, randomText } from "../values.js";
import { lateAppends, lateReplies, outdatedCandidate } from "./directed-logs.js";

export const suite2B = new Suite("2B");
suite2B.tests.push(...RULE_TESTS["2B"]);

/** Some tests need one leader and term throughout. If an election interferes, they try again, up to this often. */
const TRIES = 5;
const PAUSE_BEFORE_RETRY_MS = 3000;

function expectUncommitted(cluster: RaftCluster, index: number): void {
  const { count } = cluster.nCommitted(index);
  if (count > 0) throw new LabError(`${count} servers committed index ${index} without a majority`, "byMajority");
}

suite2B.test("basic agreement (2B)", async (lab) => {
  const servers = 3;
  const cluster = new RaftCluster(lab, { servers });
  for (let index = 1; index <= 3; index++) {
    if (cluster.nCommitted(index).count > 0) {
      throw new LabError(`index ${index} was committed before start()`, "byMajority");
    }
    const got = await cluster.one(index * 100, servers, false);
    if (got !== index) throw new LabError(`got index ${got}, expected ${index}`, "indices");
  }
});

suite2B.test("RPC byte count (2B)", async (lab) => {
  const servers = 3;
  const cluster = new RaftCluster(lab, { servers });
  await cluster.one(99, servers, false);
  const before = cluster.net.getTotalBytes();
  let sent = 0;
  for (let index = 2; index < 12; index++) {
    const command = randomText(lab.random, 5000);
    const got = await cluster.one(command, servers, false);
    if (got !== index) throw new LabError(`got index ${got}, expected ${index}`, "indices");
    sent += command.length;
  }
  const used = cluster.net.getTotalBytes() - before;
  // Each command needs to go to each of the two followers once. The limit, which is that of MIT's test, allows a third
  // copy, and 50,000 bytes for the other fields and for heartbeats.
  const limit = servers * sent + 50_000;
  if (used > limit) throw new LabError(`too many RPC bytes: used ${used}, expected at most ${limit}`, "thrifty");
});

suite2B.test("test progressive failure of followers (2B)", async (lab) => {
  const servers = 3;
  const cluster = new RaftCluster(lab, { servers });
  await cluster.one(101, servers, false);
  const leader1 = await cluster.checkOneLeader();
  cluster.disconnect((leader1 + 1) % servers);
  await cluster.one(102, servers - 1, false);
  await lab.sleep(ELECTION_MS);
  await cluster.one(103, servers - 1, false);
  const leader2 = await cluster.checkOneLeader();
  cluster.disconnect((leader2 + 1) % servers);
  cluster.disconnect((leader2 + 2) % servers);
  const { index, isLeader } = cluster.start(leader2, 104);
  if (!isLeader) throw new LabError("the leader rejected start()");
  if (index !== 4) throw new LabError(`got index ${index}, expected 4`, "indices");
  await lab.sleep(2 * ELECTION_MS);
  expectUncommitted(cluster, index);
});

suite2B.test("test failure of leaders (2B)", async (lab) => {
  const servers = 3;
  const cluster = new RaftCluster(lab, { servers });
  await cluster.one(101, servers, false);
  cluster.disconnect(await cluster.checkOneLeader());
  await cluster.one(102, servers - 1, false);
  await lab.sleep(ELECTION_MS);
  await cluster.one(103, servers - 1, false);
  cluster.disconnect(await cluster.checkOneLeader());
  for (const i of cluster.all) cluster.start(i, 104);
  await lab.sleep(2 * ELECTION_MS);
  expectUncommitted(cluster, 4);
});

suite2B.test("agreement after follower reconnects (2B)", async (lab) => {
  const servers = 3;
  const cluster = new RaftCluster(lab, { servers });
  await cluster.one(101, servers, false);
  const follower = ((await cluster.checkOneLeader()) + 1) % servers;
  cluster.disconnect(follower);
  await cluster.one(102, servers - 1, false);
  await cluster.one(103, servers - 1, false);
  await lab.sleep(ELECTION_MS);
  await cluster.one(104, servers - 1, false);
  await cluster.one(105, servers - 1, false);
  cluster.connect(follower);
  await cluster.one(106, servers, true);
  await lab.sleep(ELECTION_MS);
  await cluster.one(107, servers, true);
});

suite2B.test("no agreement if too many followers disconnect (2B)", async (lab) => {
  const servers = 5;
  const cluster = new RaftCluster(lab, { servers });
  await cluster.one(10, servers, false);
  const leader = await cluster.checkOneLeader();
  const followers = [1, 2, 3].map((offset) => (leader + offset) % servers);
  for (const i of followers) cluster.disconnect(i);
  const first = cluster.start(leader, 20);
  if (!first.isLeader) throw new LabError("the leader rejected start()");
  if (first.index !== 2) throw new LabError(`got index ${first.index}, expected 2`, "indices");
  await lab.sleep(2 * ELECTION_MS);
  expectUncommitted(cluster, first.index);
  for (const i of followers) cluster.connect(i);
  // The three may have chosen a leader among themselves, which does not know index 2.
  const second = cluster.start(await cluster.checkOneLeader(), 30);
  if (!second.isLeader) throw new LabError("the new leader rejected start()");
  if (second.index < 2 || second.index > 3) throw new LabError(`got index ${second.index}, expected 2 or 3`, "indices");
  await cluster.one(1000, servers, true);
});

/**
 * Five clients propose at the same moment. Returns the committed commands, or null if term or leader changed meanwhile.
 */
async function concurrentStarts(lab: Lab, cluster: RaftCluster): Promise<Value[] | null> {
  const leader = await cluster.checkOneLeader();
  const { term, isLeader } = cluster.start(leader, 1);
  if (!isLeader) return null;
  const clients = [0, 1, 2, 3, 4].map((i) =>
    lab.spawn(async () => {
      const started = cluster.start(leader, 100 + i);
      return started.isLeader && started.term === term ? started.index : null;
    }),
  );
  const indices = (await Promise.all(clients)).filter((index) => index !== null);
  if (cluster.all.some((i) => cluster.raft(i).getState().term !== term)) return null;
  const commands: Value[] = [];
  for (const index of indices) {
    const command = await cluster.wait(index, cluster.servers, term);
    if (command === null) return null;
    commands.push(command);
  }
  return commands;
}

suite2B.test("concurrent Start()s (2B)", async (lab) => {
  const cluster = new RaftCluster(lab, { servers: 3 });
  for (let attempt = 0; attempt < TRIES; attempt++) {
    if (attempt > 0) await lab.sleep(PAUSE_BEFORE_RETRY_MS);
    const commands = await concurrentStarts(lab, cluster);
    if (!commands) continue;
    for (let value = 100; value < 105; value++) {
      if (!commands.includes(value)) throw new LabError(`${value} is missing in ${commands.join(", ")}`, "agrees");
    }
    return;
  }
  throw new LabError("the term changed too often");
});

suite2B.test("rejoin of partitioned leader (2B)", async (lab) => {
  const servers = 3;
  const cluster = new RaftCluster(lab, { servers });
  await cluster.one(101, servers, true);
  const leader1 = await cluster.checkOneLeader();
  cluster.disconnect(leader1);
  // The old leader takes entries that cannot commit.
  for (const command of [102, 103, 104]) cluster.start(leader1, command);
  await cluster.one(103, 2, true);
  const leader2 = await cluster.checkOneLeader();
  cluster.disconnect(leader2);
  cluster.connect(leader1);
  await cluster.one(104, 2, true);
  cluster.connect(leader2);
  await cluster.one(105, servers, true);
});

suite2B.test("leader backs up quickly over incorrect follower logs (2B)", async (lab) => {
  const servers = 5;
  const cluster = new RaftCluster(lab, { servers });
  const proposeFifty = (leader: number): void => {
    for (let i = 0; i < 50; i++) cluster.start(leader, randomCommand(lab.random));
  };
  const agreeFifty = async (): Promise<void> => {
    for (let i = 0; i < 50; i++) await cluster.one(randomCommand(lab.random), 3, true);
  };
  await cluster.one(randomCommand(lab.random), servers, true);

  // The leader and one follower, alone, collect entries that cannot commit.
  const leader1 = await cluster.checkOneLeader();
  const pair = [leader1, (leader1 + 1) % servers];
  const trio = [2, 3, 4].map((offset) => (leader1 + offset) % servers);
  for (const i of trio) cluster.disconnect(i);
  proposeFifty(leader1);
  await lab.sleep(ELECTION_MS / 2);

  // The other three go on without them, then two of the three collect entries that cannot commit.
  for (const i of pair) cluster.disconnect(i);
  for (const i of trio) cluster.connect(i);
  await agreeFifty();
  const leader2 = await cluster.checkOneLeader();
  const follower = trio.find((i) => i !== leader2)!;
  cluster.disconnect(follower);
  proposeFifty(leader2);
  await lab.sleep(ELECTION_MS / 2);

  // Only `follower` can now be elected. It must replace the long, conflicting logs of the first pair with its own.
  for (const i of cluster.all) cluster.disconnect(i);
  for (const i of [...pair, follower]) cluster.connect(i);
  await agreeFifty();
  for (const i of cluster.all) cluster.connect(i);
  await cluster.one(randomCommand(lab.random), servers, true);
});

/** The RPCs are counted for this many commands. As in MIT's test, the first and the last are not checked. */
const STARTED_COMMANDS = 12;
/** The limit of MIT's test for those commands. */
const MAX_AGREEMENT_RPCS = 42;
/** The limit of MIT's test for one idle second: 20 for each of three servers. */
const MAX_IDLE_RPCS = 60;

/** RPCs that reached a handler of any server. */
function rpcs(cluster: RaftCluster): number {
  return cluster.all.reduce((total, i) => total + cluster.rpcCount(i), 0);
}

/** Counts the RPCs for twelve entries at once. Returns null if term or leader changed meanwhile. */
async function rpcsOfAgreement(lab: Lab, cluster: RaftCluster): Promise<number | null> {
  const leader = await cluster.checkOneLeader();
  const before = rpcs(cluster);
  const { index: first, term, isLeader } = cluster.start(leader, 1);
  if (!isLeader) return null;

  // The loops count commands and not indexes, so that they also run if start() has returned NaN or no index.
  const expected = new Map<number, number>();
  for (let i = 1; i < STARTED_COMMANDS; i++) {
    const index = first + i;
    const command = randomCommand(lab.random);
    expected.set(index, command);
    const started = cluster.start(leader, command);
    if (!started.isLeader || started.term !== term) return null;
    if (started.index !== index) throw new LabError(`start() gave index ${started.index}, not ${index}`, "indices");
  }

  for (let i = 1; i < STARTED_COMMANDS - 1; i++) {
    const index = first + i;
    const command = await cluster.wait(index, cluster.servers, term);
    if (command === null) return null;
    if (command !== expected.get(index)) throw new LabError(`${command} at ${index}, expected ${expected.get(index)}`);
  }
  if (cluster.all.some((i) => cluster.raft(i).getState().term !== term)) return null;
  return rpcs(cluster) - before;
}

suite2B.test("RPC counts aren't too high (2B)", async (lab) => {
  const cluster = new RaftCluster(lab, { servers: 3 });
  await cluster.checkOneLeader();
  const electionRpcs = rpcs(cluster);
  if (electionRpcs > 30 || electionRpcs < 1) {
    throw new LabError(`${electionRpcs} RPCs to elect the first leader, expected 1 to 30`, "thrifty");
  }
  for (let attempt = 0; attempt < TRIES; attempt++) {
    if (attempt > 0) await lab.sleep(PAUSE_BEFORE_RETRY_MS);
    const used = await rpcsOfAgreement(lab, cluster);
    if (used === null) continue;
    if (used > MAX_AGREEMENT_RPCS) {
      throw new LabError(
        `${used} RPCs for ${STARTED_COMMANDS} entries, expected at most ${MAX_AGREEMENT_RPCS}`,
        "thrifty",
      );
    }

    const before = rpcs(cluster);
    await lab.sleep(ELECTION_MS);
    const idle = rpcs(cluster) - before;
    if (idle > MAX_IDLE_RPCS) {
      throw new LabError(`${idle} RPCs in a second of idleness, expected at most ${MAX_IDLE_RPCS}`, "thrifty");
    }
    return;
  }
  throw new LabError("the term changed too often");
});

// These tests are kvraft's own. The official ones above rarely or never provoke the mistakes that they catch.
suite2B.test("extra: a candidate with a longer but older log (2B)", outdatedCandidate, { isRaftOnly: true });
suite2B.test("extra: appends that arrive out of order (2B)", lateAppends, { isRaftOnly: true });
suite2B.test("extra: a reply that arrives after the log has grown (2B)", lateReplies, { isRaftOnly: true });
