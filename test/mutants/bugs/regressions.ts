import type { Mutant } from "../mutant.js";

/**
 * Each of these reverts the fix of a stored plan. Nearly all name a scripted test, because a plan can drift away from
 * its bug.
 */
export const regressionMutants: readonly Mutant[] = [
  {
    name: "reverted-learner-snapshot",
    bug: "a Paxos learner stores an installed snapshot as if its log held the entries, so a crash loses it",
    edits: [
      [
        "paxos/core/learner.ts",
        "state.persistSnapshot(snapshot, /* isInstalled */ true, /* truncates */ false);",
        "state.persistSnapshot(snapshot, false, false);",
      ],
    ],
    scripts: ["test/paxos/acceptor.test.ts"],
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
    scripts: ["test/server/node/monitoring/names.test.ts"],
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
    scripts: ["test/tools/sweep/shards.test.ts"],
  },
  {
    name: "reverted-successor-address",
    bug: "a leader that is being replaced takes its successor's address for its own",
    edits: [
      [
        "server/node/membership/membership.ts",
        "const listed = members.find((member) => mayBe(",
        "const listed = members.find((member) => member.id === id || mayBe(",
      ],
    ],
    scripts: ["test/server/simulated/node/membership/member-changes.test.ts"],
  },
  {
    name: "reverted-text-encoder",
    bug: "long non-ASCII text loses its last characters, because encodeInto stops short of the end of its buffer",
    edits: [
      [
        "kvraft/store/items/stored-value.ts",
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
        "server/node/memory/memory-reports.ts",
        "server.raft.status().members.length === 1 &&",
        "server.raft.status().members.length === 0 &&",
      ],
    ],
    scripts: ["test/server/simulated/node/memory/unequal-memory.test.ts"],
  },
  {
    name: "reverted-slow-disk-pause",
    bug: "a leader takes an expiry that has waited for the disk for a pause of its process, and holds all calls",
    edits: [
      ["kvraft/server/term-expiry.ts", "Math.max(now, nextWorkAt)", "Math.max(0, nextWorkAt)"],
      ["kvraft/server/term-expiry.ts", "this.#onTimer, at - now)", "this.#onTimer, Math.max(0, at - now))"],
    ],
    scripts: ["test/server/simulated/slow-expiry.test.ts"],
  },
  {
    name: "reverted-slow-disk-throttle",
    bug: "a leader takes the commit time of an expiry for a backlog, and throttles the writes with a TTL",
    edits: [
      ["kvraft/server/term-expiry.ts", "this.#batches.hasBacklog && this.lagMs > LATE_MS", "this.lagMs > LATE_MS"],
    ],
    scripts: ["test/server/simulated/slow-expiry.test.ts"],
  },
  {
    name: "reverted-first-copy-timing",
    bug: "a leader times a follower's sync from the last copy of its entries, and gives a slow successor too little time",
    edits: [
      [
        "consensus/core/round-trips.ts",
        "Math.min(follower.firstSentAt, follower.oldestSentAt)",
        "follower.oldestSentAt",
      ],
    ],
    scripts: ["test/raft/transfer.test.ts"],
  },
  {
    name: "reverted-snapshot-commit-space",
    bug: "a blocked log gets no space for the record that commits its snapshot, so it is never freed",
    edits: [
      ["server/node/space/keeper.ts", "bytes) ? 0 : this.#logFloor()", "bytes) ? this.#logFloor() : this.#logFloor()"],
    ],
    scripts: ["test/server/node/space/space-keeper.test.ts"],
  },
  {
    name: "reverted-timer-spread",
    bug: "election timeouts stay within one slow sync of each other, so the votes split again and again",
    edits: [["consensus/core/server-state.ts", "allowance * this.#voteTiming.spreadFactor", "allowance"]],
    scripts: ["test/raft/election.test.ts"],
  },
  {
    name: "reverted-opening-connections",
    bug: "a new Paxos leader takes connections that are still opening for dead sources, and prepares again",
    edits: [
      [
        "paxos/core/learner.ts",
        "if (state.now - state.electedAt < state.config.electionTimeoutMinMs) return false;",
        "",
      ],
    ],
    scripts: ["test/paxos/log-proposer.test.ts"],
  },
  {
    name: "reverted-slow-move-timeout",
    bug: "the timeout of a move is capped below the reply time of a slow target",
    edits: [["shards/mover/move.ts", "const MAX_TIMEOUT_MS = 120_000;", "const MAX_TIMEOUT_MS = 20_000;"]],
    scripts: ["test/shards/mover.test.ts"],
  },
  {
    name: "reverted-slow-drop-timeout",
    bug: "the drop of a moved shard times out before a slow source replies",
    edits: [["shards/mover/mover.ts", "const DROP_TIMEOUT_MS = 60_000;", "const DROP_TIMEOUT_MS = 30_000;"]],
    scripts: ["test/shards/mover.test.ts"],
  },
  {
    name: "reverted-single-session-end",
    bug: "a client that closes while it leaves its session sends a second request, which displaces the first",
    edits: [["service/client/session.ts", "if (!this.isOpen) return;", ""]],
    scripts: ["test/service/session-end.test.ts"],
  },
  {
    name: "reverted-own-replies",
    bug: "a batcher takes the late reply to one request for the reply to another",
    edits: [
      ["service/client/rpc-sender.ts", "(isOk && this.#inFlight?.key === key)", "(isOk && this.#inFlight !== null)"],
    ],
    scripts: ["test/service/session-end.test.ts"],
  },
  {
    name: "reverted-new-client-lookup",
    bug: "a new client does not wait for DNS if its process has used the name, and writes to the name's former cluster",
    edits: [
      [
        "transport/dns/named-dial.ts",
        "if (!willAdopt) return HEAD_START_MS;",
        "if (!willAdopt || this.#watchedName.clusters.get(this.#target.port)) return HEAD_START_MS;",
      ],
    ],
    scripts: ["test/server/node/monitoring/names.test.ts"],
  },
  {
    name: "reverted-recovered-dns",
    bug: "a new client does not wait for DNS that has recovered, because the previous lookup was slow or failed",
    edits: [
      [
        "transport/dns/named-dial.ts",
        "if (!willAdopt) return HEAD_START_MS;",
        "if (!willAdopt || this.#watchedName.trouble() !== null) return HEAD_START_MS;",
      ],
    ],
    scripts: ["test/transport/names.test.ts"],
  },
  {
    name: "reverted-cuts-before-warm-up",
    bug: "the sweep cuts the steady load off from a hidden leader after the warm-up, and measures the failover",
    edits: [["tools/sweep/workload/steady-load.ts", "updateCuts?.();", ""]],
    scripts: ["test/tools/sweep/steady-load.test.ts"],
  },
  {
    name: "reverted-snapshot-with-its-term",
    bug: "a snapshot is installed before the term that came with it is stored",
    edits: [
      [
        "storage/storage.ts",
        "await this.#append(writes, Infinity, snapshot.index);",
        "await this.#append(writes.map((each) => ({ ...each, hardState: null })), Infinity, snapshot.index);",
      ],
    ],
    scripts: ["test/storage/foreign-snapshots.test.ts"],
  },
  {
    name: "reverted-stopped-watcher",
    bug: "a simulated watcher that is stopped during a break watches again",
    edits: [["tools/sweep/workload/watching.ts", "if (this.#isOver) return;\n      const watching", "const watching"]],
    scripts: ["test/tools/sweep/false-alarms.test.ts"],
  },
  {
    name: "reverted-only-member-hidden",
    bug: "the sweep hides the only healed member from its clients",
    edits: [["tools/sweep/cluster/hidden-leader.ts", "core.servers.length < 2", "core.servers.length < 0"]],
    scripts: ["test/tools/sweep/false-alarms.test.ts"],
  },
  {
    name: "reverted-wait-for-restore",
    bug: "the sweep compares the state of a server that is still restoring a snapshot",
    edits: [
      [
        "tools/sweep/cluster/simulated-cluster.ts",
        "if (servers.some((kv) => kv?.replica.rsm.isRestoring)) return false;",
        "",
      ],
    ],
    scripts: ["test/tools/sweep/false-alarms.test.ts"],
  },
  {
    name: "reverted-removed-old-server",
    bug: "the sweep expects a removed server to hold the cluster version back",
    edits: [
      [
        "tools/sweep/cluster/upgrades.ts",
        "members?.some(({ id }) => id === each) ?? true",
        "members !== null || each >= 0",
      ],
    ],
    scripts: ["test/tools/sweep/false-alarms.test.ts"],
  },
  {
    name: "reverted-files-on-failed-disk",
    bug: "the sweep expects a failed disk to remove its old snapshots",
    edits: [["tools/sweep/cluster/left-over.ts", ' && storage.stats().health !== "failed"', ""]],
    scripts: ["test/tools/sweep/false-alarms.test.ts"],
  },
  {
    name: "reverted-retained-entries",
    bug: "the sweep takes the entries that a log retains for a lagging server for a leak",
    edits: [
      [
        "tools/sweep/cluster/left-over.ts",
        "faults.length > 0 ? snapshotBytes : 0",
        "faults.length < 0 ? snapshotBytes : 0",
      ],
    ],
    scripts: ["test/tools/sweep/false-alarms.test.ts"],
  },
  {
    name: "reverted-running-election",
    bug: "the sweep counts an election that was under way at the first reply as needless",
    edits: [["tools/sweep/coverage/budget.ts", "isElecting ? 1 : 0", "isElecting ? 0 : 0"]],
    scripts: ["test/tools/sweep/false-alarms.test.ts"],
  },
  {
    name: "reverted-first-search",
    bug: "the sweep charges the search for the first leader to the operations",
    edits: [["tools/sweep/coverage/budget.ts", "heartbeats - searches", "heartbeats - 0 * searches"]],
    scripts: ["test/tools/sweep/false-alarms.test.ts"],
  },
  {
    name: "reverted-wait-for-commands",
    bug: "the simulated operator switches a group off while it still lists that group's users",
    edits: [["tools/sweep/fleet/steps/shards.ts", "site.commands === 0", "site.commands >= 0"]],
    scripts: ["test/tools/sweep/false-alarms.test.ts"],
  },
  {
    name: "reverted-sole-node-setting",
    bug: "the simulated operator gives a cluster's only node a setting that needs a peer",
    edits: [
      [
        "tools/sweep/fleet/steps/nodes.ts",
        "replaceLostData === true && site.members.length > 1",
        "replaceLostData === true",
      ],
    ],
    plan: "fleet-raft-last-member-repaired-cluster-gets-new-address",
  },
  {
    name: "reverted-successor-of-sole-member",
    bug: "the simulated operator repeats a command only at the sole member that has left",
    edits: [
      [
        "tools/sweep/fleet/fleet.ts",
        "if (!haveAllExited) return",
        "if (!haveAllExited || site.members.length >= 0) return",
      ],
    ],
    plan: "fleet-raft-repeat-outlives-sole-member",
  },
];
