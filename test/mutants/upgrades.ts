import type { Edit, Mutant } from "./mutant.js";

const VERSIONS = "service/versions.ts";
const READINESS = "test/server/simulated/readiness.test.ts";
const RESTARTS = "test/security/restarts.test.ts";
const UPGRADES = "test/server/simulated/upgrades.test.ts";

const tested = (name: string, bug: string, script: string, ...edits: readonly Edit[]): Mutant => ({
  ...{ name, bug, edits, scripts: [script] },
});

/** Rolling upgrades, and what a node may do before it has caught up. */
export const upgradeMutants: readonly Mutant[] = [
  {
    name: "version-rises-without-all",
    bug: "the cluster version rises although a server has not answered",
    edits: [[VERSIONS, "others.length === asked || isNewCluster", "true"]],
    scripts: [UPGRADES],
    sweep: 400,
  },
  {
    name: "version-of-the-newest-server",
    bug: "the cluster version rises as soon as one server supports it",
    edits: [[VERSIONS, "Math.min(...reports.map(([, max =", "Math.max(...reports.map(([, max ="]],
    sweep: 400,
  },
  {
    name: "version-not-in-the-snapshot",
    bug: "a snapshot does not record the cluster version",
    edits: [["service/server/sessions.ts", "...clusterTag(this.#clusterVersion), ...header", "...header"]],
    sweep: 40,
    quick: true,
  },
  tested("empty-group-is-a-new-cluster", "an unused group of an old cluster starts at the newest version", UPGRADES, [
    VERSIONS,
    " && reports.every(([, , isNew]) => isNew)",
    "",
  ]),
  tested("client-sends-what-is-too-new", "a client sends a command that the leader's code does not know", UPGRADES, [
    "service/client/command-batcher.ts",
    "request.calls.some(this.#isTooNew) &&",
    "false &&",
  ]),
  tested("unknown-write-is-skipped", "the store skips a kind of write that it does not know", UPGRADES, [
    "kvraft/store/writer.ts",
    'throw unknownKind("write", (op as readonly unknown[])[0]);',
    "return 0;",
  ]),
  tested("ready-with-any-lag", "a node is ready as soon as it knows a leader", READINESS, [
    "consensus/core/server-core.ts",
    "if (term !== state.term) return null;",
    "if (term !== state.term) return { index: 0, at: state.now };",
  ]),
  tested("users-judged-by-old-state", "a node authorizes callers before it has replayed the users", RESTARTS, [
    "server/assembly/assembly.ts",
    "this.groups.get(USERS_GROUP)?.service.isCurrent === true",
    "true",
  ]),
  tested("watch-checked-once", "a waiting watch is not checked again when it is answered", RESTARTS, [
    "service/server/queries.ts",
    "this.#leader.authorize([query], caller) ?? ",
    "",
  ]),
];
