// `kvraft shards`, which shows and manages a sharded store: one whose keys are divided into shards, which live in
// several clusters (groups). This file parses the action, and runs `init` and `where`. status.ts, change.ts and
// abandon.ts have the other actions.

import type { Command } from "commander";

import {
  boolean,
  counted,
  integer,
  InvalidArgumentError,
  nearest,
  nonEmpty,
  readText,
  setting,
  visibleJson,
} from "../../../runtime/index.js";
import { MAP_IS_LOST } from "../../../server/admin/shards/lost-group.js";
import { DEFAULT_SHARDS, MAX_SHARDS } from "../../../shards/internal.js";
import { readFlags, type Texts } from "../command.js";
import { addActions, type ClientContext, type CommandResult } from "../options.js";
import type { Outside } from "../outside.js";
import { checkArguments } from "../value.js";
import { abandonFlags, abandonGroup, checkAbandonFlags } from "./abandon.js";
import { changeFlags, joinFlags, makeChange } from "./change.js";
import { showStatus } from "./status.js";

const ownFlags = {
  all: setting(boolean, false, "", "show every shard, not only the busiest"),
  count: setting(
    integer(1, MAX_SHARDS),
    DEFAULT_SHARDS,
    "<number>",
    "for init: number of shards, which can never change",
  ),
};
const shardsFlags = { ...ownFlags, ...changeFlags, ...joinFlags, ...abandonFlags };

interface Action {
  readonly operands: readonly string[];
  readonly flags: readonly string[];
  readonly run: (
    context: ClientContext,
    args: readonly string[],
    texts: Texts,
    outside: Outside,
  ) => Promise<CommandResult>;
}

const CHANGE_FLAGS = Object.keys(changeFlags);

const ACTIONS: Readonly<Record<string, Action>> = {
  status: {
    operands: [],
    flags: ["all"],
    run: (context, _, texts, { isTerminal }) =>
      showStatus(context, readFlags(ownFlags, texts).all, isTerminal ? process.stdout.columns || 80 : Infinity),
  },
  init: { operands: [], flags: ["count"], run: init },
  join: { operands: ["NAME", "HOST:PORT,..."], flags: [...CHANGE_FLAGS, ...Object.keys(joinFlags)], run: makeChange },
  leave: { operands: ["NAME"], flags: [...CHANGE_FLAGS, ...Object.keys(abandonFlags)], run: leave },
  move: { operands: ["SHARD", "NAME"], flags: CHANGE_FLAGS, run: makeChange },
  where: { operands: ["KEY"], flags: [], run: where },
};

const EXAMPLES = `
Examples:
  kvraft shards                  groups, sizes, hot shards and moves
  kvraft shards init             make this empty cluster hold the shard map
  kvraft shards join east host1:7001,host2:7001,host3:7001
  kvraft shards leave east --dry-run
  kvraft shards leave west --abandon --from kv.backup --dry-run
  kvraft shards move 17 east
  kvraft shards where acme/orders/7

Connect to the cluster that holds the map. An accepted change goes on if this
command is interrupted, but --abandon must then be repeated. --timeout does not
limit the wait for the moves.
`;

/** Adds `kvraft shards`, which shows and manages a sharded store. */
export function shardsCommand(program: Command, outside: Outside): void {
  addActions(program, outside, outside.out)(
    "shards",
    (context, args, ...rest) => (ACTIONS[args[0] as string] as Action).run(context, args, ...rest),
    shardsFlags,
    async (args, texts) => parse(args, texts),
    EXAMPLES,
    (texts) => (readFlags(abandonFlags, texts).abandon ? MAP_IS_LOST : undefined),
  );
}

/** Returns the action's name and its operands. @throws InvalidArgumentError */
function parse([typed = "status", ...given]: readonly string[], texts: Texts): readonly string[] {
  const name = typed.toLowerCase();
  if (!Object.hasOwn(ACTIONS, name)) {
    const near = nearest(name, Object.keys(ACTIONS));
    const hint = near === undefined ? `use ${Object.keys(ACTIONS).join(", ")}` : `did you mean ${near}?`;
    throw new InvalidArgumentError(`shards: unknown action ${visibleJson(typed)}; ${hint}`);
  }
  const { operands, flags } = ACTIONS[name] as Action;
  checkArguments(given);
  // If the user types blanks after the commas of an address list, the shell splits it, so the parts are joined again.
  const args = name === "join" && given.length > 2 ? [given[0] as string, joinAddresses(given.slice(1))] : given;
  if (args.length !== operands.length) {
    throw new InvalidArgumentError(`shards ${name}: write kvraft shards ${[name, ...operands].join(" ")}`);
  }
  const stray = Object.keys(shardsFlags).find((flag) => texts[flag] !== undefined && !flags.includes(flag));
  if (stray !== undefined) {
    const owners = Object.keys(ACTIONS).filter((each) => ACTIONS[each]?.flags.includes(stray));
    const flag = `--${stray.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
    throw new InvalidArgumentError(`shards ${name}: ${flag} belongs to shards ${owners.join(", ")}`);
  }
  if (name === "move") readText(integer(0, MAX_SHARDS - 1), args[0] as string, "SHARD");
  if (name === "join") nonEmpty(args.at(1), "the addresses");
  checkAbandonFlags(texts);
  return [name, ...args];
}

const joinAddresses = (words: readonly string[]): string => words.map((word) => word.replace(/,$/, "")).join(",");

function leave(...[context, args, texts, outside]: Parameters<Action["run"]>): Promise<CommandResult> {
  return (readFlags(abandonFlags, texts).abandon ? abandonGroup : makeChange)(context, args, texts, outside);
}

async function init({ client, limits }: ClientContext, _: readonly string[], texts: Texts): Promise<CommandResult> {
  const { count } = readFlags(ownFlags, texts);
  await client.shards.init({ ...limits, count });
  const next = 'it takes keys once a group has joined: "kvraft shards join NAME HOST:PORT,..."';
  return {
    json: { count },
    text: `the store has ${counted(count, "shard")}, and this cluster holds their map\n${next}`,
  };
}

async function where({ client, limits }: ClientContext, [, key = ""]: readonly string[]): Promise<CommandResult> {
  const place = await client.shards.where(key, limits);
  const { folder, shard, owner, to } = place;
  const group = owner === null ? "no group yet" : `group ${owner.name}`;
  const move = to === null ? "" : `, moving to ${to.name}`;
  return {
    json: { key, ...place },
    text: `folder ${JSON.stringify(folder)}, shard ${shard}, ${group}${move}`,
    isNo: owner === null,
  };
}
