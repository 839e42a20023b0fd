import type { Mutant } from "../mutant.js";

/** Bugs of clients and nodes that act before they have learned of a change in their cluster. */
export const outdatedViewMutants: readonly Mutant[] = [
  {
    name: "unreached-member-ignored",
    bug: "a client gives up at a reused address, although a listed member has not refused it",
    edits: [["server/client/discovery.ts", "(isOtherCluster)) return null;", "(isOtherCluster)) return refusal;"]],
    scripts: ["test/server/simulated/node/joining/outdated-views.test.ts"],
  },
  {
    name: "silent-connection-hides-a-member",
    bug: "a client takes a silent connection to a removed node as proof that its address has no new member",
    edits: [
      ["server/client/discovery.ts", "isNodeUncertain = !seed.end.isResponsive", "isNodeUncertain = !seed.isReady"],
    ],
    scripts: ["test/server/simulated/node/joining/outdated-views.test.ts"],
  },
  {
    name: "identity-after-restart-distrusted",
    bug: "a client never trusts a member whose cluster got its identity during a restart",
    edits: [["server/client/home.ts", "isAtMember(link, listed))", "isAtMember(link, null))"]],
    scripts: ["test/server/simulated/node/identity/strangers.test.ts"],
  },
  {
    name: "leaving-follower-hides-its-clients",
    bug: "a follower reports its reconnecting clients only once it knows that it is leaving",
    edits: [
      [
        "server/node/membership/announcements.ts",
        "this.followers.mayReconnect",
        "this.followers.mayReconnect && this.#state.target?.members.every(({ id }) => id !== this.#parts.id) === true",
      ],
    ],
    scripts: ["test/server/simulated/node/joining/outdated-views.test.ts"],
  },
  {
    name: "group-without-shards-outruns-the-map",
    bug: "a group without shards changes its members without waiting for the map",
    edits: [
      [
        "server/node/membership/announcements.ts",
        'this.#mapLacks(address, "idle")',
        'this.#mapLacks(address, "holding")',
      ],
    ],
    scripts: ["test/server/simulated/node/joining/outdated-views.test.ts"],
  },
  {
    name: "silent-peer-displaces-a-founder",
    bug: "a replaced founder reports lost data if a peer goes silent between two calls",
    edits: [
      ["server/node/joining/joining.ts", 'standing === "string") return true;', 'standing === "string") return false;'],
    ],
    scripts: ["test/server/simulated/node/joining/outdated-views.test.ts"],
  },
  {
    name: "half-confirmed-founder-waits",
    bug: "a wiped founder is never replaced, because the leader takes it for the member already",
    edits: [["server/node/membership/plan-change.ts", "target.generation === 0;", "target.generation < 0;"]],
    scripts: ["test/server/simulated/node/joining/outdated-views.test.ts"],
  },
  {
    name: "former-cluster-believed",
    bug: "a founder on a reused machine believes any cluster that calls it",
    edits: [["server/node/joining/reports.ts", "callsAt === addressText(address)", "callsAt !== undefined"]],
    scripts: ["test/server/simulated/node/joining/outdated-views.test.ts"],
  },
  {
    name: "dropped-leader-keeps-its-groups",
    bug: "a node that the system group has dropped goes on leading, if it knows the desired members already",
    edits: [["server/node/joining/staying.ts", "isOutdated = generation < (", "isOutdated = generation <= ("]],
    scripts: ["test/server/simulated/node/joining/dead-successor.test.ts"],
  },
  {
    name: "dropped-nodes-trade-the-leadership",
    bug: "a dropped leader hands over to a node that was dropped too",
    edits: [["server/node/joining/staying.ts", "      if (!canLead) return;\n", ""]],
    scripts: ["test/server/simulated/node/joining/dead-successor.test.ts"],
  },
];
