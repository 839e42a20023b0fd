import type { Command } from "commander";

import { readText, setting, integer, boolean } from "../../runtime/index.js";
import { MAX_TTL_MS } from "../../kvraft/commands.js";
import { readFlags, type Texts } from "./command.js";
import { addActions, type CommandResult, type ClientContext } from "./options.js";
import type { Outside } from "./outside.js";
import { checkArguments, readValue, valueFlags } from "./value.js";

const casFlags = {
  byVersion: setting(boolean, false, "", "treat <expected> as the key's version; 0 means that the key is absent"),
};

const putFlags = {
  ttl: setting(integer(1, MAX_TTL_MS, "milliseconds"), undefined, "<ms>", "delete the key after this time"),
  ...valueFlags,
};

const deleteFlags = {
  prefix: setting(boolean, false, "", "delete all keys with the prefix <key>"),
};

/** Adds the commands that work on one key: get, put, append, del and cas. */
export function storeCommands(program: Command, outside: Outside): void {
  const add = addActions(program, outside, outside.err);
  /** `valueAt` is the index of the value argument, which may instead come from a file or standard input. */
  const prepare =
    (valueAt = Infinity) =>
    async (args: readonly string[], texts: Texts): Promise<readonly string[]> => {
      checkArguments(args);
      return valueAt === Infinity ? args : [...args.slice(0, valueAt), await readValue(args[valueAt], texts, outside)];
    };
  const put = async (
    { client, limits }: ClientContext,
    [key = "", value = ""]: readonly string[],
    texts: Texts,
  ): Promise<CommandResult> => {
    const { ttl } = readFlags(putFlags, texts);
    await client.clerk.put(key, value, { ...limits, ...(ttl !== undefined && { ttlMs: ttl }) });
    return { json: { key, ok: true }, text: "ok" };
  };
  const append = async (
    { client, limits }: ClientContext,
    [key = "", value = ""]: readonly string[],
  ): Promise<CommandResult> => {
    await client.clerk.append(key, value, limits);
    return { json: { key, ok: true }, text: "ok" };
  };
  const get = async ({ client, limits }: ClientContext, [key = ""]: readonly string[]): Promise<CommandResult> => {
    const found = await client.clerk.read(key, limits);
    if (found === null) return { json: { key, value: null, version: 0 }, text: `no key "${key}"`, isNo: true };
    return { json: { key, ...found }, text: found.value, isExact: true };
  };
  const remove = async (
    { client, limits }: ClientContext,
    [key = ""]: readonly string[],
    texts: Texts,
  ): Promise<CommandResult> => {
    if (readFlags(deleteFlags, texts).prefix) {
      const deleted = await client.clerk.deleteRange(key, limits);
      const text = deleted === 0 ? `no key begins with "${key}"` : `deleted ${deleted} key${deleted === 1 ? "" : "s"}`;
      return { json: { prefix: key, deleted }, text, isNo: deleted === 0 };
    }
    const existed = await client.clerk.delete(key, limits);
    return { json: { key, existed }, text: existed ? "deleted" : `no key "${key}"`, isNo: !existed };
  };
  add("get <key>", "print the value of a key (byte for byte if the output is a file or pipe)", get, {}, prepare());
  add("put|set <key> [value]", 'set a key; the value "-" is read from standard input', put, putFlags, prepare(1));
  add("append <key> [value]", "append to a value, or create the key", append, valueFlags, prepare(1));
  add("del|delete|rm <key>", "delete a key", remove, deleteFlags, prepare());
  const casOwn = { ...casFlags, ...valueFlags };
  add("cas <key> <expected> [value]", "set a key if it has the expected value", compareAndSet, casOwn, prepare(2));
}

async function compareAndSet(
  { client: { clerk }, limits }: ClientContext,
  [key = "", expected = "", value = ""]: readonly string[],
  texts: Texts,
): Promise<CommandResult> {
  if (readFlags(casFlags, texts).byVersion) {
    const { ok, version } = await clerk.putIf(key, value, readText(integer(), expected, "<expected>"), limits);
    return {
      json: { key, ok, version },
      text: ok ? `ok, version ${version}` : `no: its version is ${version}`,
      isNo: !ok,
    };
  }
  for (;;) {
    const found = await clerk.read(key, limits);
    if (found === null || found.value !== expected) {
      const text = found === null ? `no: there is no key "${key}"` : `no: the value is ${JSON.stringify(found.value)}`;
      return { json: { key, ok: false, value: found?.value ?? null, version: found?.version ?? 0 }, text, isNo: true };
    }
    const { ok, version } = await clerk.putIf(key, value, found.version, limits);
    // If the put failed, another client wrote the key in between, perhaps with the same value, so read it again.
    if (ok) return { json: { key, ok, version }, text: `ok, version ${version}` };
  }
}
