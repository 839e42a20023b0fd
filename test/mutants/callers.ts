import type { Edit, Mutant } from "./mutant.js";

const CALLERS = "transport/auth-policy.ts";
const ACCESS = "server/access.ts";

const mutant = (name: string, bug: string, ...edit: Edit): Mutant => ({
  name,
  bug,
  edits: [edit],
  scripts: ["test/security/users.test.ts"],
  note: "the sweep's clients are honest, and may do everything",
});

/** Who may do what. */
export const callerMutants: readonly Mutant[] = [
  mutant(
    "message-in-anothers-name",
    "a node takes a message from one member in the name of another",
    "consensus/messenger.ts",
    "caller !== undefined && caller.name !== String(sender)",
    "false",
  ),
  mutant(
    "introduced-by-another",
    "a node can say that another one has lost its data",
    "server/admin.ts",
    "caller !== undefined && caller.name !== String(id)",
    "false",
  ),
  mutant(
    "message-without-a-name-for-its-data",
    "a node that has introduced itself may leave out with what data it speaks",
    "server/admission.ts",
    "(from === known && ",
    "(from === null || from === known) && (",
  ),
  mutant(
    "any-name-for-a-node",
    "whoever knows the secret of the nodes may call itself a node that the cluster does not have",
    CALLERS,
    "members?.includes(name) === false",
    "false",
  ),
  mutant(
    "certificate-of-another-node",
    "a node's certificate also proves that it is another node",
    CALLERS,
    "certificate !== undefined && !namesNode(certificate, name)",
    "false",
  ),
  mutant(
    "called-node-proves-nothing",
    "a client believes whoever answers",
    "transport/dial.ts",
    '!credential.check("called", this.#transcript as Uint8Array, welcome.proof)',
    "false",
  ),
  mutant(
    "prefix-anywhere-in-a-key",
    "a user who may use keys that begin with app/ may use all that contain it",
    ACCESS,
    "each.startsWith(prefix)",
    "each.includes(prefix)",
  ),
  mutant(
    "removed-user-stays",
    "the connections of a removed user stay open",
    "server/users.ts",
    "before !== undefined && !isSame",
    "false",
  ),
  mutant(
    "clients-operate",
    "a client may hand over leadership, take snapshots and change users",
    ACCESS,
    'if (caller === undefined || (!isUser(caller) && caller.role !== "client")) return;',
    "return;",
  ),
  mutant(
    "operators-all-at-once",
    "commands of operators run as fast as they come",
    ACCESS,
    "if (cooldownMs > 0) await this.#clock.sleep(cooldownMs);",
    "",
  ),
];
