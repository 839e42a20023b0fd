// The lab tester's suite for MIT 6.824's lab 3B: the key/value store of lab 3A, with snapshots.

import { Suite } from "../test.js";
import { snapshotRules } from "./clerk-rules.js";
import { installSnapshotTest, snapshotSizeTest } from "./kv-directed.js";
import { snapshotFaultTests, speedTest } from "./kv-generic.js";
import { APPENDS } from "./kv-workloads.js";

export const suite3B = new Suite("3B");

const maxRaftState = 1000;

snapshotRules(suite3B, maxRaftState);
installSnapshotTest(suite3B, APPENDS, maxRaftState);
snapshotSizeTest(suite3B, APPENDS, maxRaftState);
speedTest(suite3B, APPENDS, "ops complete fast enough", maxRaftState);
snapshotFaultTests(suite3B, APPENDS, maxRaftState);
