// The rules of §8 for sessions that a clerk registers, and for reads that bypass the log. The labs ask for neither, so
// only the shipped store takes these tests.

import { KVCluster } from "../../../tools/labs/clusters/kv-cluster.js";
import type { LabClerk } from "../../../tools/labs/clusters/lab-clerk.js";
import { ELECTION_MS, LabError } from "../../../tools/labs/lab.js";
import { type LabTest, Suite } from "../../../tools/labs/test.js";

const APPENDERS = 5;
const RESTARTS = 5;
const READERS = 20;
const MAX_RAFT_STATE = 1000;

const suite = new Suite("3A");

async function expectRead(clerk: LabClerk, value: string, when: string): Promise<void> {
  const found = await clerk.get("k");
  if (found !== value) throw new LabError(`${when}, get(k) returned "${found}", expected "${value}"`, "linearizable");
}

suite.test("rule: a write never gets the result of another entry at its index (3A)", async (lab) => {
  const cluster = new KVCluster(lab, { servers: 3 });
  const writer = cluster.makeClerk();
  await writer.put("other", "a");
  const { majority, minority } = cluster.chooseSides();
  // The clerks register before the partition. Otherwise their appends would never reach the old leader's log.
  const clerks = Array.from({ length: APPENDERS }, (_, i) => ({ key: `k${i}`, clerk: cluster.makeClerk(minority) }));
  for (const { key, clerk } of clerks) await clerk.put(key, "a");
  cluster.partition(majority, minority);
  const appends = clerks.map(({ key, clerk }) => lab.spawn(() => clerk.append(key, "b")));
  // These puts take the indexes of the appends.
  for (let i = 0; i < 10 * APPENDERS; i++) await writer.put("other", String(i));
  cluster.connectAll();
  await lab.sleep(ELECTION_MS);
  cluster.connectClerks();
  await Promise.all(appends);
  for (const { key } of clerks) {
    const found = await writer.get(key);
    if (found === "ab") continue;
    const call = `append(${key}, "b") first went to a leader without a majority, and has returned`;
    throw new LabError(`${call}, but get(${key}) returned "${found}", expected "ab"`, "exactlyOnce");
  }
});

suite.test("rule: a leader answers a read only after a majority has confirmed it (3A)", async (lab) => {
  const cluster = new KVCluster(lab, { servers: 3 });
  await cluster.makeClerk().put("k", "a");
  const { majority, minority } = cluster.chooseSides();
  const reader = cluster.makeClerk(minority);
  // The reader finds the leader first, so that its next read arrives before check-quorum deposes that leader.
  await expectRead(reader, "a", "before the partition");
  cluster.partition(majority, minority);
  let isCutOff = true;
  const read = lab.spawn(async () => {
    await reader.get("k");
    if (isCutOff) throw new LabError(`S${minority[0]} answered get(k) although it reached no majority`, "linearizable");
  });
  await cluster.makeClerk(majority).put("k", "b");
  await lab.sleep(ELECTION_MS);
  isCutOff = false;
  cluster.connectAll();
  cluster.connectClerks();
  await read;
  await expectRead(reader, "b", "after the partition");
});

suite.test("rule: a new leader answers a read only after it has committed an entry of its term (3A)", async (lab) => {
  // The delays of this network let reads arrive between an election and the leader's first commit.
  const cluster = new KVCluster(lab, { servers: 3, unreliable: true, maxRaftState: MAX_RAFT_STATE });
  const writer = cluster.makeClerk();
  // The servers must restart from a snapshot. Otherwise they would hold all reads anyway, until they have replayed the
  // entry with the cluster version.
  await writer.put("filler", "x".repeat(MAX_RAFT_STATE));
  for (let round = 0; round < RESTARTS; round++) {
    await writer.put("k", String(round));
    // After a restart, no server knows what is committed.
    for (const server of cluster.all) cluster.shutdownServer(server);
    for (const server of cluster.all) cluster.startServer(server);
    cluster.connectAll();
    await cluster.withClients(READERS, (_, reader) => expectRead(reader, String(round), "after all servers restarted"));
  }
});

export const STORE_RULES: readonly LabTest[] = suite.tests;
