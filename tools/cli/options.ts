// The common part of the subcommands that talk to a cluster: their connection flags, connecting (`withClient`), and
// printing a result as text or JSON (`addActions`).
//
// Messages often suggest a command, such as "kvraft status". To *complete* it is to add the flags with which the user
// reached this cluster (suggestions.ts).

import type { Command } from "commander";

import { CrossFolderError, type Waiting } from "../../kvraft/internal.js";
import {
  KvraftError,
  nonEmpty,
  setting,
  integer,
  TimeoutError,
  visible,
  visibleLine,
  type Check,
  type Settings,
} from "../../runtime/index.js";
import { CLUSTER_FILE, findCluster } from "../../server/config/find-cluster.js";
import { clusterSettings, DEFAULT_DATA_DIR, DEFAULT_GROUP } from "../../server/config/settings.js";
import { connect, type KvClient } from "../../server/connect.js";
import { addCommand, bareNumber, readFlags, warn, type Texts } from "./command.js";
import { Exit, EXIT_CODES_HELP, type Outside } from "./outside.js";
import { withFlags, type Invocation } from "./suggestions.js";
import type { CommandName } from "./summaries.js";

/**
 * Returns a check for a duration such as "10s", "5m" or a bare number of milliseconds. Bounds and result are in
 * milliseconds.
 */
export const duration = (min = 0, max = Number.MAX_SAFE_INTEGER): Check<number> =>
  setting(integer(min, max, "milliseconds"), undefined, "<ms>");

/** Returns a check for a size such as "64MiB" or a bare number of bytes. Bounds and result are in bytes. */
export const size = (min = 0, max = Number.MAX_SAFE_INTEGER): Check<number> =>
  setting(integer(min, max, "bytes"), undefined, "<bytes>");

const MAX_TIMEOUT_MS = 3_600_000;
/**
 * A suggested command may depend on whether the caller is an operator. Asking for that role times out after this long,
 * because a node cannot confirm it during an outage.
 */
const ROLE_TIMEOUT_MS = 1000;
const configHelp = `a node's configuration file, or ${CLUSTER_FILE} (default: ./${DEFAULT_DATA_DIR}/${CLUSTER_FILE})`;

const ownFlags = {
  config: setting(nonEmpty, undefined, "<file>", configHelp),
  group: setting(nonEmpty, DEFAULT_GROUP, "<name>", "key/value group"),
  timeout: setting(
    integer(1, MAX_TIMEOUT_MS, "milliseconds"),
    5000,
    "<ms>",
    "give up if the cluster does not answer a request in this time",
  ),
};
/** The flags of every command that talks to a cluster. */
export const clientFlags = {
  ...ownFlags,
  ...clusterSettings,
  nodes: setting(nonEmpty, undefined, "<list>", "one address or several: host:port,host:port"),
};

/** Completes the commands that a message suggests with the flags in `texts` that lead to the cluster. */
export function forThisCluster(message: string, texts: Texts, invocation: Invocation = {}): string {
  const { timeout: _, ...connection } = clientFlags;
  return withFlags(message, connection, texts, invocation);
}

/** What a command gets once it is connected: the client, the group and the timeout for its calls. */
export interface ClientContext extends Completer {
  readonly client: KvClient;
  readonly group: string;
  readonly limits: { readonly timeoutMs: number };
  /** The timeout for a call whose duration grows with the state. It is an hour, unless --timeout is given. */
  readonly slowLimits: { readonly timeoutMs: number };
}

export interface Completer {
  /**
   * Completes the commands that a text suggests. Stored keys and values may appear in that text only as JSON strings.
   */
  readonly complete: (text: string) => string;
  /** Like `complete`, but asks the cluster for the caller's role if the result depends on it. It never rejects. */
  readonly completeByRole: (text: string) => Promise<string>;
}

export interface ClientUse extends Omit<Invocation, "cluster"> {
  readonly unreachableAdvice?: string | undefined;
  /**
   * Whether the command may use the connections that a node reserves for operators. It is false for a command such as
   * `watch`, because many of those may run for long, and would use them up.
   */
  readonly useReserve?: boolean;
}

/** Reads --group and --timeout. */
export function readCallFlags(
  texts: Texts,
  outside: Pick<Outside, "err">,
): Omit<ClientContext, "client" | keyof Completer> {
  const { group, timeout: timeoutMs } = readFlags(ownFlags, texts);
  const typed = texts["timeout"]?.trim() ?? "";
  if (/^\d\d?$/.test(typed)) warn(outside, bareNumber("timeout", typed));
  return { group, limits: { timeoutMs }, slowLimits: { timeoutMs: typed === "" ? MAX_TIMEOUT_MS : timeoutMs } };
}

/** Connects to the cluster that the flags name, calls `use`, and closes the connections. */
export async function withClient(
  texts: Texts,
  { environment, err, runtime }: Pick<Outside, "environment" | "err" | "runtime">,
  use: (context: ClientContext) => Promise<number>,
  { unreachableAdvice, useReserve = true, ...invocation }: ClientUse = {},
): Promise<number> {
  const { group, limits, slowLimits } = readCallFlags(texts, { err });
  const cluster = findCluster({ environment, flags: texts });
  const complete = (text: string): string => forThisCluster(text, texts, { ...invocation, cluster });
  let hasWarned = false;
  const onWaiting = ({ waitedMs, reason }: Waiting): void => {
    if (!hasWarned) {
      err(`kvraft: no answer for ${Math.round(waitedMs / 1000)} s, still trying. ${visibleLine(complete(reason))}\n`);
    }
    hasWarned = true;
  };
  const client = connect({ ...cluster, group, onWaiting, useReserve, ...(runtime && { runtime }) });
  const completeByRole = async (text: string): Promise<string> => {
    const own = forThisCluster(text, texts, { ...invocation, cluster, isOperator: true });
    const isOwn = own === complete(text) || (await client.users.isOperator(ROLE_TIMEOUT_MS).catch(() => false));
    return isOwn ? own : complete(text);
  };
  try {
    await client.ready(texts["timeout"] === undefined ? {} : limits).catch((error: KvraftError) => {
      if (unreachableAdvice !== undefined && error.code === "UNAVAILABLE") error.message += `; ${unreachableAdvice}`;
      throw error;
    });
    return await use({ client, group, limits, slowLimits, complete, completeByRole });
  } catch (error) {
    if (error instanceof KvraftError) error.message = await completeByRole(error.message);
    throw error;
  } finally {
    await client[Symbol.asyncDispose]();
  }
}

/** Returns a rejection handler that makes an error name the command that was typed, not the call behind it. */
export function reportAs(command: string): (error: unknown) => never {
  return (error) => {
    if (error instanceof TimeoutError) error.message = error.message.replace(/^\w+(?= did not finish)/, command);
    if (error instanceof CrossFolderError) error.message = error.message.replace(/^\w+(?=:)/, command);
    throw error;
  };
}

/** A command's output as JSON and as text. `isNo` marks a negative result, which exits with 1. */
export interface CommandResult {
  readonly json: object;
  readonly text: string;
  readonly isNo?: boolean;
  /** The exit code of a command that has output although it has failed in part. */
  readonly code?: number;
  /**
   * Marks the text as a stored value. Unless the output is a terminal, it is printed byte for byte, without a newline.
   */
  readonly isExact?: boolean;
  /** A stored value that is not text. Unless the output is a terminal, it is printed instead of `text`. */
  readonly bytes?: Uint8Array;
}

/** An action warns through the `outside` that it gets, which completes the commands that a warning suggests. */
type Action<C, A> = (context: C, args: A, texts: Texts, outside: Outside) => Promise<CommandResult>;
/** Validates and completes the arguments before connecting. */
type Prepare<A> = (args: readonly string[], texts: Texts) => Promise<A>;
export type AddAction<C = ClientContext> = <A = readonly string[]>(
  name: CommandName,
  action: Action<C, A>,
  own?: Settings,
  prepare?: Prepare<A>,
  footer?: string,
  /** Adds advice to the error if the cluster cannot be reached. */
  ifUnreachable?: (texts: Texts) => string | undefined,
) => void;

/**
 * Returns a function that adds commands which call a cluster and print the result. `no` prints the text of a negative
 * result.
 */
export function addActions(program: Command, outside: Outside, no: (text: string) => void): AddAction {
  return addActionsOn(program, outside, no, {
    flags: clientFlags,
    completerOf: (context) => context,
    reach: (texts, use, options) => withClient(texts, outside, use, options),
  });
}

/** How a kind of commands gets its context, and the flags that it needs for that. */
interface Target<C> {
  readonly flags: Settings;
  /** Completes the commands that results and warnings suggest. Unquoted keys and values must not pass through it. */
  readonly completerOf?: (context: C) => Completer;
  reach(texts: Texts, use: (context: C) => Promise<number>, options: ClientUse, args: unknown): Promise<number>;
}

export function addActionsOn<C>(
  program: Command,
  outside: Outside,
  no: (text: string) => void,
  target: Target<C>,
): AddAction<C> {
  return (name, action, own = {}, prepare, footer = "", ifUnreachable) => {
    const spec = { name, flags: { ...own, ...target.flags }, footer: footer + EXIT_CODES_HELP };
    addCommand(program, outside, spec, async (texts, given) => {
      readFlags(own, texts);
      const args = prepare === undefined ? (given as never) : await prepare(given, texts);
      const use = async (context: C): Promise<number> => {
        const { complete = String, completeByRole = complete } = target.completerOf?.(context) ?? {};
        const result = await action(context, args, texts, { ...outside, err: (text) => outside.err(complete(text)) });
        const { json, text, bytes, code, isNo = false, isExact = false } = result;
        if (texts["json"]) {
          outside.out(visible(`${JSON.stringify(json)}\n`));
        } else if (bytes !== undefined && !outside.isTerminal) {
          outside.outBytes(bytes);
        } else if (isExact && !outside.isTerminal) {
          outside.out(text);
        } else {
          (isNo ? no : outside.out)(visible(`${await completeByRole(text)}\n`));
        }
        return code ?? (isNo ? Exit.no : Exit.ok);
      };
      // Only an operator gets a result from `kvraft user`, so its warnings need not ask for the role.
      const invocation = { operands: given, isOperator: name === "user" };
      return target.reach(texts, use, { ...invocation, unreachableAdvice: ifUnreachable?.(texts) }, args);
    });
  };
}
