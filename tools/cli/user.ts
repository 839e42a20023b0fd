import type { Command } from "commander";

import { InvalidArgumentError, listOf, nonEmpty, oneOf, setting, boolean } from "../../runtime/index.js";
import type { UserSettings } from "../../server/cluster-users.js";
import type { UserRecord } from "../../server/users.js";
import { readFlags, type Texts } from "./command.js";
import { addActions, type Answer, type Reached } from "./options.js";
import type { Outside } from "./outside.js";
import { table } from "./table.js";

const prefixes = listOf(nonEmpty, "prefixes of keys");
const role = oneOf(["client", "operator"]);

const userFlags = {
  all: setting(boolean, false, "", "let it read and write every key"),
  read: setting(prefixes, undefined, "<prefixes>", "keys that it may read, by how they begin: app/,config/"),
  write: setting(prefixes, undefined, "<prefixes>", "keys that it may write"),
  role: setting(role, undefined, "<role>", "operators may also change users and leaders, and take snapshots"),
  newSecret: setting(boolean, false, "", "draw a new secret for a user who has one; the old one ends"),
};

const KEEP =
  "this is the secret of the new user; nobody can show it again. Put it into a file, and name that as secretFile\n";

type Action = (reached: Reached, name: string, texts: Texts, outside: Outside) => Promise<Answer>;

const actions: Readonly<Record<string, Action>> = { add, list, remove };

/** user add, user list, user remove. */
export function userCommand(program: Command, outside: Outside): void {
  addActions(program, outside, outside.err)(
    "user <add|list|remove> [name]",
    "who may use the cluster; add prints the secret of a new user",
    (reached, [action = "", name = ""], texts) => (actions[action] as Action)(reached, name, texts, outside),
    userFlags,
    async ([action = "", name]) => {
      if (!Object.hasOwn(actions, action)) throw new InvalidArgumentError("user: there are add, list and remove");
      if (name === undefined && action !== "list") throw new InvalidArgumentError(`user ${action}: which one?`);
      return [action, name ?? ""];
    },
  );
}

async function add({ client, limits }: Reached, name: string, texts: Texts, { err }: Outside): Promise<Answer> {
  const { all, read, write, ...flags } = readFlags(userFlags, texts);
  const rights = { read: all ? [""] : read, write: all ? [""] : write };
  const given = Object.entries({ ...flags, ...rights }).filter(([, value]) => value !== undefined);
  const isKnown = (await client.users.list(limits)).some((user) => user.name === name);
  if (!isKnown && !all && read === undefined && write === undefined) {
    throw new InvalidArgumentError(`which keys may ${name} use? Give --all, or --read and --write with prefixes`);
  }
  const secret = await client.users.set(name, Object.fromEntries(given) as UserSettings, limits);
  if (secret === null)
    return { json: { name, secret }, text: isKnown ? `user ${name} is changed` : `user ${name} is added` };
  if (texts["json"] === undefined) err(KEEP);
  return { json: { name, secret }, text: secret, isExact: true };
}

async function remove({ client, limits }: Reached, name: string): Promise<Answer> {
  await client.users.remove(name, limits);
  return { json: { name, removed: true }, text: `user ${name} is removed` };
}

async function list({ client, limits }: Reached): Promise<Answer> {
  const users = await client.users.list(limits);
  const rows = users.map((user) => [user.name, user.role, proofOf(user), keys(user.read), keys(user.write)]);
  const json = users.map(({ verifier, ...user }) => ({ ...user, hasSecret: verifier !== null }));
  return { json, text: table([["name", "role", "comes in by", "reads", "writes"], ...rows]) };
}

function proofOf({ name, verifier }: UserRecord): string {
  if (verifier !== null) return "its secret";
  return name === "default" ? "any proof without a name" : "its certificate";
}

const keys = (given: readonly string[]): string => (given.includes("") ? "all keys" : given.join(", ") || "nothing");
