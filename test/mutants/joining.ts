import type { Edit, Mutant } from "./mutant.js";

const ADMISSION = "server/identity/admission.ts";
const JOINING = "server/membership/joining.ts";
const STORIES = "test/server/simulated/joining.test.ts";
const UNITS = "test/server/admission.test.ts";
const TRANSPORT = "test/transport/instances.test.ts";

const mutant = (name: string, bug: string, script: string, ...edit: Edit): Mutant => ({
  name,
  bug,
  edits: [edit],
  scripts: [script],
  note: "the sweep of the mutants runs servers alone, without what a node has around them",
});

/** Bugs in how nodes join a cluster, and in how they tell clusters and incarnations apart. */
export const joiningMutants: readonly Mutant[] = [
  mutant(
    "dropped-node-keeps-leading",
    "a node that the system group has dropped leads another group forever",
    STORIES,
    JOINING,
    "await this.#resignIfUnwanted(report);",
    "void this.#resignIfUnwanted;",
  ),
  mutant(
    "instances-mix",
    "nodes from before a restore talk to the restored ones",
    TRANSPORT,
    "transport/instance.ts",
    "called === caller ||",
    "called === caller || caller === null ||",
  ),
  mutant(
    "instance-checked-once",
    "a node that has joined keeps serving a node of another instance",
    TRANSPORT,
    "transport/session.ts",
    "if (refusal !== null) return this.destroy(refusal);",
    "void refusal;",
  ),
  mutant(
    "user-certificate-as-node",
    "a user's certificate passes for a node's",
    TRANSPORT,
    "transport/auth-policy.ts",
    "anyNodeId ? NODE_ID.test(name) :",
    "anyNodeId ? true :",
  ),
  mutant(
    "instance-not-adopted",
    "a node that is added to a restored cluster does not adopt its instance",
    STORIES,
    JOINING,
    "{ instanceId, joinedAt: newest.generation }",
    "{ joinedAt: newest.generation }",
  ),
  mutant(
    "message-for-another-incarnation",
    "a node answers messages that are meant for its predecessor",
    UNITS,
    ADMISSION,
    "const isProven = to === incarnation && ",
    "const isProven = ",
  ),
  mutant(
    "successor-votes-in-first-list",
    "a node that was added votes for its id in the bootstrapped list",
    UNITS,
    ADMISSION,
    "(incarnationsMatch && joinedAt === null)",
    "incarnationsMatch",
  ),
  mutant(
    "unknown-leader-refused",
    "a node that lags refuses a leader that it has not met",
    UNITS,
    ADMISSION,
    "!(isProven || (",
    "!((isProven && from === known) || (",
  ),
  mutant(
    "join-bootstraps",
    "nodes that wait to be added begin a cluster",
    STORIES,
    "server/identity/identity.ts",
    "this.#wantsToJoin = config.join;",
    "this.#wantsToJoin = false;",
  ),
  mutant(
    "bootstrap-ignores-callers",
    "empty nodes ask only their own list before they begin a cluster",
    STORIES,
    "server/peers/peers.ts",
    "...this.#config.nodes, ...this.#hints.values()]",
    "...this.#config.nodes]",
  ),
  mutant(
    "twin-replaces-member",
    "a second node with replaceLostData pushes out a member that runs",
    STORIES,
    JOINING,
    '=== "object" && standing.isAdmitted',
    '=== "object" && standing.isWaiting',
  ),
  mutant(
    "lagging-peer-removes",
    "a node stops because a peer has not learned yet that it was added",
    UNITS,
    "server/protocol/standing.ts",
    "lists.every(({ generation }) =>",
    "lists.some(({ generation }) =>",
  ),
];
