// The lab tester's suite for the lab `kv`: a replicated store whose put succeeds only at the key's current version.

import { VersionedCluster } from "../clusters/kv-cluster.js";
import { Suite } from "../test.js";
import { versionedRules } from "./clerk-rules.js";
import { faultTests, genericTest, snapshotFaultTests, speedTest } from "./kv-generic.js";
import { installSnapshotTest, onePartitionTest, snapshotSizeTest } from "./kv-directed.js";
import { VERSIONED_PUTS } from "./kv-workloads.js";

/** The 2025 labs 4B and 4C: the scenarios of 3A and 3B, with versioned puts. */
export const suiteKv = new Suite("kv");

const maxRaftState = 1000;

versionedRules(suiteKv, (lab) => {
  const cluster = new VersionedCluster(lab, { servers: 3 });
  return (link) => cluster.makeClerk(cluster.all, link);
});

genericTest(suiteKv, VERSIONED_PUTS, { clients: 1, servers: 5 });
// The -1 is maxRaftState, and turns snapshots off.
speedTest(suiteKv, VERSIONED_PUTS, "ops complete fast enough", -1);
genericTest(suiteKv, VERSIONED_PUTS, { clients: 5, servers: 5 });
genericTest(suiteKv, VERSIONED_PUTS, { clients: 5, servers: 5, unreliable: true });
onePartitionTest(suiteKv, VERSIONED_PUTS, { unreliable: true });
faultTests(suiteKv, VERSIONED_PUTS);

installSnapshotTest(suiteKv, VERSIONED_PUTS, maxRaftState);
snapshotSizeTest(suiteKv, VERSIONED_PUTS, maxRaftState);
speedTest(suiteKv, VERSIONED_PUTS, "ops complete fast enough with snapshots", maxRaftState);
snapshotFaultTests(suiteKv, VERSIONED_PUTS, maxRaftState);
