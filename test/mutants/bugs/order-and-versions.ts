import type { Mutant } from "../mutant.js";

/** Bugs in the order of calls and lock waiters, and in rolling upgrades. */
export const orderAndVersionMutants: readonly Mutant[] = [
  {
    name: "read-overtakes-own-write",
    bug: "a read does not wait for its client's earlier writes of the key",
    edits: [
      [
        "service/client/order/key-order.ts",
        "this.#conflicts.findPendingCommand(name, isPrefix, position)",
        "undefined",
      ],
    ],
    scenario: "popular",
    sweep: 10,
  },
  {
    name: "write-overtakes-own-read",
    bug: "a write does not wait for its client's earlier reads of the key",
    edits: [["service/client/order/conflicts.ts", "this.#readsAndBlocked.find(name, isPrefix, position)", "undefined"]],
    scenario: "popular",
    sweep: 10,
  },
  {
    name: "read-overtakes-own-range-delete",
    bug: "a read between two writes is answered before its client's earlier range delete has ended",
    edits: [["kvraft/client/forwarding/prober.ts", "this.#host.control.followsPrefixWrite(read.call)", "false"]],
    scripts: ["test/kvraft/client/forwarding/popular-key.test.ts"],
  },
  {
    name: "job-runs-periods-before-its-creation",
    bug: "a job that was created by a clock that is behind catches up periods that never existed",
    edits: [["kvraft/client/jobs/planner.ts", "nextMs < realMs", "false"]],
    scenario: "scheduled",
    sweep: 100,
  },
  {
    name: "job-repeats-a-finished-period",
    bug: "a job records a finished period as the next one, and runs it again",
    edits: [["kvraft/client/jobs/every.ts", "nextMs: schedule.periodAfter(dueMs) }", "nextMs: dueMs }"]],
    scenario: "scheduled",
    sweep: 20,
  },
  {
    name: "queue-in-key-order",
    bug: "a new leader admits lock waiters in the order of their keys",
    edits: [
      [
        "kvraft/server/lock-waiters.ts",
        "sortItems(items, SortTarget.created,",
        "sortItems([...items].sort((a, b) => (a.key < b.key ? -1 : 1)), SortTarget.version,",
      ],
    ],
    scripts: ["test/kvraft/client/watches/streams.test.ts"],
    sweep: 300,
  },
  {
    name: "version-rises-without-all",
    bug: "the cluster version rises although a server has not answered",
    edits: [["service/server/upgrader.ts", "mayChooseCluster = haveAllAnswered ||", "mayChooseCluster = true ||"]],
    scripts: ["test/server/simulated/upgrades.test.ts"],
    sweep: 400,
  },
  {
    name: "version-rises-before-other-groups",
    bug: "a group that has removed an old node raises the cluster version while another group still has that node",
    edits: [["service/server/upgrader.ts", "cluster = hasUnpolledMembers ?", "cluster = false ?"]],
    scripts: ["test/server/simulated/node/joining/old-member.test.ts"],
  },
  {
    name: "version-waits-for-stopped-group",
    bug: "a group that has stopped or is being dropped holds the cluster version for good",
    edits: [
      [
        "server/node/cluster-view.ts",
        "running.length >= majorityOf(voters)",
        "running.length >= 0 * majorityOf(voters)",
      ],
    ],
    scripts: ["test/server/simulated/node/joining/old-member.test.ts"],
  },
  {
    name: "version-adopted-with-old-member",
    bug: "a group adopts the cluster version of another that has removed one of its members",
    edits: [["service/server/upgrader.ts", "view.versionReachedWith?.(members) ?? ", ""]],
    scripts: ["test/server/simulated/node/joining/old-member.test.ts"],
  },
  {
    name: "version-adopted-through-an-added-group",
    bug: "an added group that still lists a removed node passes for proof that the node supports its version",
    edits: [["server/node/cluster-view.ts", "atHighest.every(", "atHighest.some("]],
    scripts: ["test/server/simulated/node/joining/old-member.test.ts"],
  },
  {
    name: "version-of-the-newest-server",
    bug: "the cluster version rises as soon as one server supports it",
    edits: [
      [
        "service/server/upgrader.ts",
        "Math.min(...reports.map(maxClusterOf))",
        "Math.max(...reports.map(maxClusterOf))",
      ],
    ],
    sweep: 400,
  },
  {
    name: "version-not-in-the-snapshot",
    bug: "a snapshot does not record the cluster version",
    edits: [["service/server/sessions/session-chunks.ts", "...clusterTag(versions.cluster), ...fields", "...fields"]],
    sweep: 40,
  },
  {
    name: "version-never-rises",
    bug: "the cluster version stays at the floor although every server supports the next one",
    edits: [["service/server/upgrader.ts", "mayChooseCluster = haveAllAnswered ||", "mayChooseCluster = false ||"]],
    sweep: 100,
  },
  {
    name: "leader-serves-below-the-floor",
    bug: "a leader proposes commands before its log has reached the lowest cluster version that serves",
    edits: [
      [
        "service/server/floor.ts",
        "!this.#isReached() && this.#isLeader()",
        "false && this.#isReached() && this.#isLeader()",
      ],
    ],
    sweep: 40,
  },
];
