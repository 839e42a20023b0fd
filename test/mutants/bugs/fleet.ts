import type { Mutant } from "../mutant.js";

/** Bugs that show only where two features meet, which the sweep of fleets must find. */
export const fleetMutants: readonly Mutant[] = [
  {
    name: "downtime-from-the-last-stamp",
    bug: "keys have no wall-clock deadlines, so the correction of a clock that was behind counts as downtime",
    edits: [["kvraft/store/leases/ttl-clock.ts", "if (hasDeadlines) this", "if (hasDeadlines && wallMs < 0) this"]],
    scenario: "fleet",
    sweep: 40,
  },
  {
    name: "suspend-not-counted",
    bug: "a leader goes on by its monotonic clock after its machine was suspended",
    edits: [["kvraft/server/term-expiry.ts", "suspendedMs > this.#suspendedMs", "suspendedMs < this.#suspendedMs"]],
    scenario: "fleet",
    sweep: 40,
  },
  {
    name: "fleet-stranger-removes",
    bug: "a node keeps asking its configured addresses, and exits as removed on another cluster's member list",
    edits: [
      [
        "server/node/joining/staying.ts",
        "if (ours !== null && theirs !== null) return ours === theirs;",
        "if (ours !== null && theirs !== null) return true;",
      ],
      ["server/node/joining/staying.ts", "      if (isCalm && !this.#moves.isSuspected(this.#lists)) continue;\n", ""],
      [
        "transport/instance.ts",
        "caller === null || called === caller) return null;",
        "caller === null || address.length > 0) return null;",
      ],
    ],
    scenario: "fleet",
    steps: ["moveMachine"],
    sweep: 60,
  },
  {
    name: "fleet-trial-followed",
    bug: "a trial looks like a real restore, and clients move to it while their cluster serves",
    edits: [
      ["server/offline/restore.ts", 'trial: boolean(options.trial ?? false, "trial"),', "trial: false,"],
      ["server/client/home.ts", "!link.isRetired && this.#isRestoreOfHome(link)", "this.#isRestoreOfHome(link)"],
      [
        "server/client/home.ts",
        "if (successor === undefined || homeHasLeader) return false;",
        "if (successor === undefined) return false;",
      ],
    ],
    scenario: "fleet",
    steps: ["replace", "trial"],
    sweep: 60,
  },
  {
    name: "fleet-map-keeps-first-addresses",
    bug: "a shard moves from the addresses that its group had when it got the shard",
    edits: [
      [
        "shards/map.ts",
        "owner: owner && withCurrentAddresses(owner)",
        "owner: owner && (configured.has(owner.name) ? withCurrentAddresses(owner) : owner)",
      ],
    ],
    scenario: "fleet",
    steps: ["replace", "leaveGroup"],
    sweep: 60,
  },
  {
    name: "fleet-joiner-votes-early",
    bug: "each group promotes a new node without regard to the others",
    edits: [
      [
        "server/node/membership/membership.ts",
        "[promotions.allows(id), this.announcements.allowsPromotion(id, address)].every(Boolean)",
        "[promotions, id, address].every(Boolean)",
      ],
    ],
    scenario: "fleet",
    steps: ["add", "add"],
    sweep: 60,
  },
  {
    name: "fleet-logged-address-wins",
    bug: "nodes call only the logged addresses, so a cluster that has moved elects no leader",
    edits: [["server/node/joining/moves.ts", "      this.#peers.redirect(member, found.node);\n", ""]],
    scenario: "fleet",
    steps: ["replace", "readdress"],
    sweep: 60,
  },
  {
    name: "fleet-abandoned-tokens-go-back",
    bug: "a lost shard begins empty at the store's first revision",
    edits: [["shards/abandon/abandoner.ts", "emptySnapshot(floor)", "emptySnapshot(state.store.floor)"]],
    scenario: "fleet",
    steps: ["abandonGroup"],
    sweep: 60,
  },
  {
    name: "fleet-abandoned-group-serves",
    bug: "an abandoned group that returns is left alone",
    edits: [["server/node/shards/node-mover.ts", "      abandonKeeper.notice(state);\n", ""]],
    scenario: "fleet",
    steps: ["abandonGroup"],
    sweep: 60,
  },
  {
    name: "fleet-refill-ignores-backup",
    bug: "lost shards begin empty although the operator has given a backup",
    edits: [["server/admin/shards/abandon.ts", "saved: backup?.read", "saved: undefined"]],
    scenario: "fleet",
    steps: ["abandonGroup"],
    sweep: 60,
  },
  {
    name: "fleet-users-not-reconciled",
    bug: "a user that was removed while a shard group was down stays there",
    edits: [["server/node/shards/user-keeper.ts", "if (followed.lastSeen?.text !== bothTables) ", ""]],
    scenario: "fleet",
    steps: ["joinGroup", "removeUser"],
    sweep: 60,
  },
  {
    name: "fleet-log-not-scrubbed",
    bug: "a running node never reads its log back",
    edits: [["storage/scrub.ts", "of wal.segments.slice())", "of wal.segments.slice(0, 0))"]],
    scenario: "fleet",
    steps: ["corrupt"],
    sweep: 60,
  },
  {
    name: "fleet-values-not-compared",
    bug: "replicas with different values have the same digest",
    edits: [
      [
        "kvraft/store/snapshots/canonical.ts",
        "cells.push(key, fromStored(value), version,",
        "cells.push(key, typeof value, version,",
      ],
    ],
    scenario: "fleet",
    steps: ["diverge"],
    sweep: 60,
  },
  {
    name: "fleet-copy-is-a-witness",
    bug: "a wrong replica and its copy outvote the right one",
    edits: [["server/node/group/comparer.ts", "found.isConclusive ?", "true ?"]],
    scenario: "fleet",
    steps: ["diverge"],
    sweep: 60,
  },
  {
    name: "fleet-move-not-confirmed",
    bug: "a move publishes what one replica has sent",
    edits: [
      ["shards/server/host.ts", "|| !needsVote ||", "|| true ||"],
      ["shards/server/host.ts", "refusal = needsVote ?", "refusal = false ?"],
    ],
    scripts: ["test/server/simulated/node/group/wrong-replica-output.test.ts"],
    note: "a fleet's wrong replica is rarely the one that sends a shard",
  },
];
