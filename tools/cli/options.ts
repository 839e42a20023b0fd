import { existsSync } from "node:fs";
import { join } from "node:path";

import type { Command } from "commander";

import { nonEmpty, setting, integer, type Settings } from "../../runtime/index.js";
import { ConfigError } from "../../server/config-error.js";
import { clusterPart, combine, readConfigFile } from "../../server/config-sources.js";
import { connect, type KvClient } from "../../server/connect.js";
import { clusterSettings, DEFAULT_DATA_DIR, DEFAULT_GROUP, type ClusterConfig } from "../../server/settings.js";
import type { Waiting } from "../../kvraft/index.js";
import { addCommand, readFlags, type Texts } from "./command.js";
import { Exit, EXIT_CODES_HELP, type Outside } from "./outside.js";
import { visible } from "./visible.js";

/** Where `kvraft cluster` writes what its clients need. */
export const CLUSTER_FILE = "cluster.json";

const MAX_TIMEOUT_MS = 3_600_000;
const configHelp = `a node's configuration, or ${CLUSTER_FILE} (default: ./${DEFAULT_DATA_DIR}/${CLUSTER_FILE})`;

const ownFlags = {
  config: setting(nonEmpty, undefined, "<file>", configHelp),
  group: setting(nonEmpty, DEFAULT_GROUP, "<name>", "key/value group"),
  timeout: setting(integer(1, MAX_TIMEOUT_MS, "milliseconds"), 5000, "<ms>", "timeout"),
};
/** Of all commands that talk to a cluster. */
export const clientFlags = { ...ownFlags, ...clusterSettings };

/** What a command can use: the cluster, and its own limits. */
export interface Reached {
  readonly client: KvClient;
  readonly group: string;
  readonly limits: { readonly timeoutMs: number };
}

/** Connects as the flags say, calls `use`, and closes the connections. */
export async function withClient(
  texts: Texts,
  { environment, err }: Pick<Outside, "environment" | "err">,
  use: (reached: Reached) => Promise<number>,
): Promise<number> {
  const { config: named, group, timeout: timeoutMs } = readFlags(ownFlags, texts);
  const path = named ?? environment["KVRAFT_CONFIG"] ?? defaultFile(texts["nodes"] ?? environment["KVRAFT_NODES"]);
  const file = path === undefined ? {} : clusterPart(readConfigFile(path));
  const config = combine(clusterSettings, { file, environment, flags: texts });
  if (config.nodes === undefined) {
    throw new ConfigError(
      "nodes",
      "which cluster? Give --nodes host:port,host:port or --config FILE, or start one: kvraft cluster",
    );
  }
  let isSaid = false;
  const onWaiting = ({ waitedMs, reason }: Waiting): void => {
    if (!isSaid) err(`kvraft: no answer for ${Math.round(waitedMs / 1000)} s, still trying. ${visible(reason)}\n`);
    isSaid = true;
  };
  const client = connect({ ...(config as ClusterConfig), group, onWaiting });
  try {
    await client.ready({ timeoutMs });
    return await use({ client, group, limits: { timeoutMs } });
  } finally {
    await client[Symbol.asyncDispose]();
  }
}

/** What a command found: for programs, for people, and whether the answer is yes. */
export interface Answer {
  readonly json: object;
  readonly text: string;
  readonly isNo?: boolean;
  /** Somebody's value: where no person sees it, it is printed without a newline behind it. */
  readonly isExact?: boolean;
}

type Action = (reached: Reached, args: readonly string[], texts: Texts) => Promise<Answer>;
/** Checks and completes the arguments before there is a connection. */
type Prepare = (args: readonly string[], texts: Texts) => Promise<readonly string[]>;
type AddAction = (
  usage: string,
  description: string,
  action: Action,
  own?: Settings,
  prepare?: Prepare,
  footer?: string,
) => void;

/** For commands that ask a cluster and print what it answers; `no` prints a text that says no. */
export function addActions(program: Command, outside: Outside, no: (text: string) => void): AddAction {
  return (usage, description, action, own = {}, prepare, footer = "") => {
    const spec = { usage, description, flags: { ...own, ...clientFlags }, footer: footer + EXIT_CODES_HELP };
    addCommand(program, outside, spec, async (texts, given) => {
      readFlags(own, texts);
      const args = prepare === undefined ? given : await prepare(given, texts);
      return withClient(texts, outside, async (reached) => {
        const { json, text, isNo = false, isExact = false } = await action(reached, args, texts);
        if (texts["json"]) outside.out(visible(`${JSON.stringify(json)}\n`));
        else if (isExact && !outside.isTerminal) outside.out(text);
        else (isNo ? no : outside.out)(visible(`${text}\n`));
        return isNo ? Exit.no : Exit.ok;
      });
    });
  };
}

function defaultFile(nodes: unknown): string | undefined {
  const file = join(DEFAULT_DATA_DIR, CLUSTER_FILE);
  return nodes === undefined && existsSync(file) ? file : undefined;
}
