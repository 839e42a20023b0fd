import type { Edit, Mutant } from "./mutant.js";

const CALLERS = "transport/auth-policy.ts";
const ACCESS = "server/users/access.ts";

const mutant = (name: string, bug: string, ...edit: Edit): Mutant => ({
  name,
  bug,
  edits: [edit],
  scripts: ["test/security/users.test.ts"],
  note: "the sweep's clients are honest, and may do everything",
});

/** Bugs in authentication and authorization. */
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
    "server/protocol/admin.ts",
    "caller !== undefined && caller.name !== String(id)",
    "false",
  ),
  mutant(
    "message-without-a-name-for-its-data",
    "a node that has introduced itself may omit its incarnation from messages",
    "server/identity/admission.ts",
    "(from === known && ",
    "(from === null || from === known) && (",
  ),
  mutant(
    "any-name-for-a-node",
    "a caller with the nodes' secret can claim a node id that is not in the cluster",
    CALLERS,
    "anyNodeId ? NODE_ID.test(name) : members?.includes(name) !== false",
    "true",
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
    "a client does not authenticate the server",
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
    "server/users/users.ts",
    "before !== undefined && !isSame",
    "false",
  ),
  mutant(
    "clients-operate",
    "a client may transfer leadership, take snapshots and change users",
    ACCESS,
    'if (caller === undefined || (!isUser(caller) && caller.role !== "client")) return;',
    "return;",
  ),
  mutant(
    "operators-all-at-once",
    "operator commands are not rate-limited",
    ACCESS,
    "if (cooldownMs > 0) await this.#clock.sleep(cooldownMs);",
    "",
  ),
];
