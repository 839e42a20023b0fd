// The lab tester's suite for MIT 6.824's lab 2A: Raft's leader election.

import { ELECTION_MS, LabError } from "../lab.js";
import { RaftCluster } from "../raft-cluster.js";
import { RULE_TESTS } from "../rules/index.js";
import { Suite } from "../test.js";
import { bareMajority, staleVotes, stableLeader, twoCandidates } from "./directed-elections.js";

export const suite2A = new Suite("2A");
suite2A.tests.push(...RULE_TESTS["2A"]);

suite2A.test("initial election (2A)", async (lab) => {
  const cluster = new RaftCluster(lab, { servers: 3 });
  await cluster.checkOneLeader();
  // Followers may still be learning of the election.
  await lab.sleep(50);
  const term = cluster.checkTerms();
  if (term < 1) throw new LabError(`the term is ${term}, but should be at least 1`);
  // Without a failure, leader and term stay.
  await lab.sleep(2 * ELECTION_MS);
  if (cluster.checkTerms() !== term) {
    lab.remark(
      "warning: the term changed even though there were no failures; does a heartbeat reset the election timer?",
    );
  }
  await cluster.checkOneLeader();
});

suite2A.test("election after network failure (2A)", async (lab) => {
  const servers = 3;
  const cluster = new RaftCluster(lab, { servers });
  const leader1 = await cluster.checkOneLeader();
  cluster.disconnect(leader1);
  await cluster.checkOneLeader();
  // The old leader comes back and must not disturb the new one.
  cluster.connect(leader1);
  const leader2 = await cluster.checkOneLeader();
  // Without a quorum nobody may be elected.
  cluster.disconnect(leader2);
  cluster.disconnect((leader2 + 1) % servers);
  await lab.sleep(2 * ELECTION_MS);
  cluster.checkNoLeader();
  cluster.connect((leader2 + 1) % servers);
  await cluster.checkOneLeader();
  cluster.connect(leader2);
  await cluster.checkOneLeader();
});

suite2A.test("multiple elections (2A)", async (lab) => {
  const servers = 7;
  const cluster = new RaftCluster(lab, { servers });
  await cluster.checkOneLeader();
  for (let round = 1; round < 10; round++) {
    // At most three servers are cut off, so the other four still make a quorum. The old leader may be in either group.
    const cut = [1, 2, 3].map(() => lab.random.int(0, servers - 1));
    for (const i of cut) cluster.disconnect(i);
    await cluster.checkOneLeader();
    for (const i of cut) cluster.connect(i);
  }
  await cluster.checkOneLeader();
});

// These tests are kvraft's own. The official ones above rarely or never provoke the mistakes that they catch.
suite2A.test("extra: a leader stays until it is deposed (2A)", stableLeader);
suite2A.test("extra: a bare majority elects, one server fewer does not (2A)", bareMajority);
suite2A.test("extra: two candidates in one term (2A)", (lab) => twoCandidates(lab, "stays up"), { isRaftOnly: true });
suite2A.test("extra: votes that arrive a term late (2A)", staleVotes, { isRaftOnly: true });
