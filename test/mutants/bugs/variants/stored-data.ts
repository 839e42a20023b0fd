import type { Mutant } from "../../mutant.js";

/** Bugs that show only in the data of some releases. */
export const storedDataMutants: readonly Mutant[] = [
  {
    name: "old-node-file-needs-checksum",
    bug: "a node.json from before 0.3.0 counts as damaged, because it has no checksum",
    edits: [
      [
        "server/node/identity/identity-file.ts",
        "if (hasChecksum !== isRestIntact) return null;",
        "if (!hasChecksum || !isRestIntact) return null;",
      ],
    ],
    scripts: ["test/stored/open.test.ts"],
  },
  {
    name: "old-callback-batch-split",
    bug: "each item of a callback's batch in data format 1 is replayed as a command",
    edits: [
      ["server/mypaxos/old/format-1.ts", "const commands = [items];", "const commands = items.map((item) => [item]);"],
    ],
    scripts: ["test/stored/open.test.ts"],
  },
  {
    name: "old-machine-snapshot-dropped",
    bug: "a program's state machine gets no chunk of its snapshot in data format 1",
    edits: [["service/old/format-1.ts", "({ sessions: [], parts: [chunk] })", "({ sessions: [], parts: [] })"]],
    scripts: ["test/stored/open.test.ts"],
  },
  {
    name: "old-keys-stay-shifted",
    bug: "the keys of cluster version 1 keep their shifted bytes when the version rises",
    edits: [["kvraft/store/old/keys.ts", 'return Buffer.from(key, "latin1").toString("latin1");', "return key;"]],
    scripts: ["test/stored/open.test.ts"],
  },
  {
    name: "old-rollback-revives-lease",
    bug: "a rollback in a log of cluster version 1 keeps the lease that it lost at the time",
    edits: [
      [
        "kvraft/store/keyspace.ts",
        'const revivesAll = !followsOldRule(clusterVersion, "rollbackLosesLease");',
        "const revivesAll = true;",
      ],
    ],
    scripts: ["test/stored/old-rules.test.ts"],
  },
  {
    name: "old-shard-part-needs-checksum",
    bug: "a part of a shard that 0.2.0 has logged is refused, because it has no checksum",
    edits: [
      [
        "shards/server/transfer.ts",
        "checksum !== undefined && checksum !== this.#checksum",
        "checksum !== this.#checksum",
      ],
    ],
    scripts: ["test/stored/open.test.ts"],
  },
  {
    name: "old-backup-needs-identity",
    bug: "a backup of 0.2.0 is refused, because its header has no identity",
    edits: [["server/backup/format.ts", 'const { clusterIdentity = "", losses', "const { clusterIdentity, losses"]],
    scripts: ["test/stored/open.test.ts"],
  },
  {
    name: "old-cluster-waits-for-dead-node",
    bug: "a cluster from before 0.11.0 never rises to the floor while a member is dead",
    edits: [
      [
        "service/server/upgrader.ts",
        "if (!isVoterMajority(answers, peers)) return;\n      cluster =",
        "if (answers.length < peers.length) return;\n      cluster =",
      ],
    ],
    scripts: ["test/stored/open.test.ts"],
    title: "while a node is dead",
  },
  {
    name: "old-damaged-log-not-copied",
    bug: "the version rises without a copy of the log from which 0.5.0 can recover lost writes",
    edits: [
      [
        "server/node/space/replay-check.ts",
        "if (!kv.replica.state.isServing) copyBeforeUpgrade(group, node, warn);",
        "",
      ],
    ],
    scripts: ["test/stored/damaged-text.test.ts"],
  },
  {
    name: "old-task-count-refused",
    bug: "a task's key cannot be parsed if 0.14.0 has raised its last number",
    edits: [["queue/layout.ts", "\\.(\\d+)\\.\\d+\\/(.*)$/s", "\\.(\\d+)\\.0\\/(.*)$/s"]],
    scripts: ["test/stored/queues.test.ts"],
  },
  {
    name: "old-log-needs-salt",
    bug: "a log counts as another's if its node.json is from before 0.3.0, and so has no salt",
    edits: [
      [
        "storage/recovery/witness.ts",
        "segment.salt === (witness.salt ?? segment.salt)",
        "segment.salt === witness.salt",
      ],
    ],
    scripts: ["test/stored/open.test.ts"],
  },
  {
    name: "old-votes-not-converted",
    bug: "the Paxos journal of data format 1 is opened as a log of today",
    edits: [["server/node/group/engines.ts", "upgrade: upgradeVotes,", "upgrade: (old) => old,"]],
    scripts: ["test/stored/open.test.ts"],
  },
  {
    name: "old-batch-results-copied",
    bug: "a callback's results are copied after each item in a log from before 0.11.0, so its replay differs",
    edits: [["server/mypaxos/callback.ts", '!followsOldRule(clusterVersion, "sharedBatchResults")', "true"]],
    scripts: ["test/stored/old-rules.test.ts"],
  },
];
