import type { Edit, Mutant } from "./mutant.js";

const STARTS = "server/membership/group-starts.ts";
const STORIES = "test/server/simulated/added-groups.test.ts";

const mutant = (name: string, bug: string, script: string, ...edit: Edit): Mutant => ({
  name,
  bug,
  edits: [edit],
  scripts: [script],
  note: "the sweep neither adds groups nor restores a cluster",
});

/** Bugs in the members with which a group begins, and with which a node leaves. */
export const addedGroupMutants: readonly Mutant[] = [
  mutant(
    "sealed-founders-begin-a-group",
    "removed founders begin a second history of an added group",
    STORIES,
    STARTS,
    'return isAdded && this.#state.firstMembersOf(group) !== "founders";',
    "return isAdded && false;",
  ),
  mutant(
    "sealed-founder-votes",
    "a founder that has missed every change begins an added group with the vote of a removed one",
    STORIES,
    "server/identity/admission.ts",
    "if (isFenced() && ",
    "if (!isFenced && ",
  ),
  mutant(
    "founders-groups-are-not-recorded",
    "a group whose data are on a lost founder begins again, empty",
    STORIES,
    STARTS,
    ".filter(mayHaveBegun)",
    ".filter(mayHaveBegun).filter((name) => groups.has(name))",
  ),
  mutant(
    "restore-keeps-desired-members",
    "a restored cluster wants the members of the old one",
    STORIES,
    "server/backup/restore-groups.ts",
    "system.forgetMembers();",
    "",
  ),
  mutant(
    "restore-keeps-first-members",
    "a group that is added to a restored cluster waits for members of the old one",
    STORIES,
    "server/membership/system-state.ts",
    "this.#firstMembers.clear();",
    "",
  ),
  mutant(
    "removed-node-leaves-at-once",
    "a node that alone knows of its removal closes, and the others never learn of it",
    "test/server/simulated/own-removal.test.ts",
    "server/membership/joining.ts",
    "const unmet = this.#unmet();",
    `const unmet = this.#unmet();
      const own = cluster.logs.map((log) => log.members().committed);
      if (own.some((list) => list.generation > 1 && !namesExactly(list, this.#self))) throw new RemovedError("", 0, 0);`,
  ),
  mutant(
    "dropped-leader-keeps-old-target",
    "a leader that the system group has dropped waits forever for a learner that was replaced",
    "test/server/simulated/own-removal.test.ts",
    "server/membership/system.ts",
    "this.#heard = desired;",
    "",
  ),
  mutant(
    "dry-run-transfers-leadership",
    "a dry run that replaces the leader moves the leadership",
    "test/server/simulated/member-changes.test.ts",
    "server/membership/system.ts",
    "if (dryRun) return;",
    "void dryRun;",
  ),
];
