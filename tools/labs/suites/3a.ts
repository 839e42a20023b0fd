// The lab tester's suite for MIT 6.824's lab 3A: a key/value store on Raft, without snapshots.

import { checkAppends, marker } from "../checks/kv-checks.js";
import { KVCluster } from "../clusters/kv-cluster.js";
import { Suite } from "../test.js";
import { plainCalls, sessionRules } from "./clerk-rules.js";
import { onePartitionTest } from "./kv-directed.js";
import { faultTests, genericTest, speedTest } from "./kv-generic.js";
import { APPENDS } from "./kv-workloads.js";

export const suite3A = new Suite("3A");

suite3A.tests.push({
  title: "get, put and append on a missing key (3A)",
  body: plainCalls,
  isRaftOnly: false,
  isWarmUp: true,
});

sessionRules(suite3A);

genericTest(suite3A, APPENDS, { clients: 1, servers: 5 });

// The -1 is maxRaftState, and turns snapshots off.
speedTest(suite3A, APPENDS, "ops complete fast enough", -1);

genericTest(suite3A, APPENDS, { clients: 5, servers: 5 });

genericTest(suite3A, APPENDS, { clients: 5, servers: 5, unreliable: true });

suite3A.test("concurrent append to same key, unreliable (3A)", async (lab) => {
  const clients = 5;
  const appends = 10;
  const cluster = new KVCluster(lab, { servers: 3, unreliable: true });
  const clerk = cluster.makeClerk();
  await clerk.put("k", "");
  await cluster.withClients(clients, async (number, own) => {
    for (let j = 0; j < appends; j++) await own.append("k", marker(number, j));
  });
  const value = await clerk.get("k");
  for (let number = 0; number < clients; number++) checkAppends(number, value, appends);
});

onePartitionTest(suite3A, APPENDS);

faultTests(suite3A, APPENDS);
