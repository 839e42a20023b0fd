import type { Mutant } from "../mutant.js";

/** Each of these reverts the fix of a stored plan, to show that the plan still exercises its bug. */
export const regressionMutants: readonly Mutant[] = [
  {
    name: "reverted-learner-snapshot",
    bug: "a Paxos learner stores an installed snapshot as if its log held the entries, so a crash loses it",
    edits: [
      [
        "paxos/core/learner.ts",
        "state.persistSnapshot(snapshot, true, false);",
        "state.persistSnapshot(snapshot, false, false);",
      ],
    ],
    plan: "bare-paxos-learner-crashes-after-installs-snapshot",
  },
  {
    name: "reverted-misdirected-name",
    bug: "a client does not look a name up again after it has led to the wrong node",
    edits: [
      [
        "server/client/discovery.ts",
        "link.isAt(member) && member.id !== link.nodeId) === true;",
        "link.isAt(member) && member.id < 0) === true;",
      ],
    ],
    scripts: ["test/server/names.test.ts"],
  },
  {
    name: "reverted-shard-histories",
    bug: "the sweep compares the histories of shards, which replicas may trim differently",
    edits: [
      [
        "tools/sweep/cluster/machine.ts",
        "this.#service.agreedState?.() ?? this.#service.snapshot()",
        "this.#service.snapshot()",
      ],
    ],
    plan: "shards-raft-replica-trims-history-shards-after-restoring-snapshot",
  },
  {
    name: "reverted-successor-address",
    bug: "a leader that is being replaced takes its successor's address for its own",
    edits: [
      [
        "server/membership/system.ts",
        "const listed = members.find((member) => mayBe(",
        "const listed = members.find((member) => member.id === id || mayBe(",
      ],
    ],
    plan: "fleet-raft-replacement-repeated-old-node-leads",
  },
  {
    name: "reverted-text-encoder",
    bug: "long non-ASCII text loses its last characters, because encodeInto stops short of the end of its buffer",
    edits: [
      [
        "kvraft/store/stored-value.ts",
        "asPageBytes(target).utf8Write(text, 0);",
        "new TextEncoder().encodeInto(text, asPageBytes(target));",
      ],
    ],
    fromNode: "25.4",
    scripts: ["test/properties/store.test.ts", "test/kvraft/scale.test.ts"],
  },
  {
    name: "reverted-sole-voter-limits",
    bug: "an idle sole voter keeps the limits of a larger node, because no peer reports to it",
    edits: [
      [
        "server/membership/memory-reports.ts",
        "server.raft.status().members.length === 1 &&",
        "server.raft.status().members.length === 0 &&",
      ],
    ],
    plan: "fleet-paxos-idle-sole-voter-limits-larger-node",
  },
  {
    name: "reverted-slow-disk-pause",
    bug: "a leader takes an expiry that has waited for the disk for a pause of its process, and holds all calls",
    edits: [
      ["kvraft/server/term-expiry.ts", "const at = Math.max(now, Math.min(", "const at = Math.max(0, Math.min("],
      ["kvraft/server/term-expiry.ts", "this.#onTimer, at - now)", "this.#onTimer, Math.max(0, at - now))"],
    ],
    plan: "bare-raft-gets-beside-expiry-on-slow-disks",
  },
  {
    name: "reverted-slow-disk-throttle",
    bug: "a leader takes the commit time of an expiry for a backlog, and throttles the writes with a TTL",
    edits: [["kvraft/server/term-expiry.ts", "this.#hasBacklog && this.lagMs > LATE_MS", "this.lagMs > LATE_MS"]],
    plan: "bare-raft-ttl-puts-beside-expiry-on-slow-disks",
  },
];
