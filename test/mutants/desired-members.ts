import type { Edit, Mutant } from "./mutant.js";

// Bugs in the checks, the storage and the reports of a change of members.

const CHANGE = "server/membership/member-change.ts";
const STATE = "server/membership/system-state.ts";

const caughtBy =
  (script: string) =>
  (name: string, bug: string, ...edits: readonly Edit[]): Mutant => ({ name, bug, edits, scripts: [script] });
const ofNodes = caughtBy("test/server/simulated/member-changes.test.ts");
const ofMistakes = caughtBy("test/server/simulated/member-mistakes.test.ts");
const ofRules = caughtBy("test/server/member-rules.test.ts");

export const desiredMemberMutants: readonly Mutant[] = [
  ofNodes("target-without-a-majority", "a change is accepted although most of its voters are dead", [
    CHANGE,
    "2 * living > stage.length",
    "living > 0",
  ]),
  ofNodes("successor-counts-as-a-voter", "a successor counts towards the majority before it has caught up", [
    CHANGE,
    "!isSuccessor(voter)",
    "!isSuccessor(voter) || true",
  ]),
  ofNodes("node-with-data-is-added", "a node that has a history of its own is accepted as a new member", [
    CHANGE,
    "if (probe.isWaiting) return {",
    "if (probe.status) return {",
  ]),
  ofNodes("learner-counts-for-can-stop", "the only voter may stop, because a learner is caught up", [
    "server/monitoring/readiness.ts",
    "voters.includes(each.id) && ",
    "",
  ]),
  ofMistakes("typo-holds-back-the-next-change", "after a mistyped address, the corrected command times out", [
    "server/users/access.ts",
    "isCheap ? 0 :",
    "isCheap && false ? 0 :",
  ]),
  ofMistakes("standby-stays-a-learner", "a learner that replaces a voter does not get its vote", [
    CHANGE,
    "withAdded(node, old.isVoter,",
    "withAdded(node, false,",
  ]),
  ofRules("tenth-voter", "a cluster may grow beyond nine voters", [CHANGE, ">= MAX_MEMBERS", "> MAX_MEMBERS"]),
  ofRules("target-overwrites-another", "of two concurrent changes, the later one undoes the earlier", [
    STATE,
    "generation !== (this.#target?.generation ?? 0) + 1",
    "generation < (this.#target?.generation ?? 0)",
  ]),
  ofRules("snapshot-forgets-the-target", "an unfinished change is lost with a snapshot", [
    STATE,
    "encode(this.#target)",
    "encode(null)",
  ]),
  caughtBy("test/security/members.test.ts")("any-client-changes-members", "a client may change the members", [
    "server/assembly/node-service.ts",
    "access.operate(caller, describeRequest(args), act, { isCheap: true })",
    "access.operate(undefined, describeRequest(args) + caller?.name, act)",
  ]),
];
