// The subcommands of `kvraft` that read or write one key, such as `get` and `put`. Each validates its arguments, calls
// the Clerk (the key/value client), and returns its result both as text and as JSON.

import type { Command } from "commander";

import { MAX_TTL_MS } from "../../../kvraft/commands.js";
import { countKeys, type Value } from "../../../kvraft/internal.js";
import {
  boolean,
  counted,
  integer,
  InvalidArgumentError,
  readText,
  setting,
  TimeoutError,
  visibleJson,
} from "../../../runtime/index.js";
import { readFlags, type Texts } from "../command.js";
import { reportAs, duration, type CommandResult } from "../options.js";
import { addStoreActions, type StoreContext } from "../store-options.js";
import type { Outside } from "../outside.js";
import { checkArguments, readValue, textFlags, valueFlags, valueOf } from "../value.js";
import { cellOf, fieldOf, timeLeftOf, isSame } from "./cells.js";

const ttlFlag = (help: string) => setting(integer(1, MAX_TTL_MS, "milliseconds"), undefined, "<ms>", help);
const keepTtlFlag = setting(boolean, false, "", "keep the key's TTL or lease, instead of making it permanent");

const casFlags = {
  keepTtl: keepTtlFlag,
  byVersion: setting(boolean, false, "", "treat <expected> as the key's version; 0 means that the key is absent"),
};

const putFlags = {
  ttl: ttlFlag("delete the key after this time"),
  keepTtl: keepTtlFlag,
  ...valueFlags,
};

const incrementFlags = {
  by: setting(integer(Number.MIN_SAFE_INTEGER), 1, "<n>", "the amount to add, which may be negative"),
  ttl: ttlFlag("if this creates the counter, delete it after this time"),
};

const deleteFlags = {
  prefix: setting(boolean, false, "", "delete all keys with the prefix <key>; an empty prefix deletes everything"),
  dryRun: setting(boolean, false, "", "with --prefix: print how many keys would be deleted, but delete nothing"),
};

/** Adds the commands that work on one key: get, put, append, increment, touch, ttl, del and cas. */
export function storeCommands(program: Command, outside: Outside): void {
  // A result with `isNo` is printed to standard error, and exits with 1. With --data-dir, only the commands of
  // `addWrite` may create a store.
  const add = addStoreActions(program, outside, outside.err);
  const addWrite = addStoreActions(program, outside, outside.err, () => true);
  const checked = async (args: readonly string[]): Promise<readonly string[]> => {
    checkArguments(args);
    return args;
  };
  const withValue = async (args: readonly string[], texts: Texts): Promise<[key: string, value: Value]> => {
    const [key = "", value] = await checked(args);
    return [key, await readValue(value, texts, outside)];
  };
  const withText = async (args: readonly string[], texts: Texts): Promise<[key: string, text: string]> => {
    const [key, value] = await withValue(args, texts);
    if (typeof value === "string") return [key, value];
    throw new InvalidArgumentError("the value is not UTF-8 text, and only text can be appended; store bytes with put");
  };
  const withExpected = async (args: readonly string[], texts: Texts): Promise<Swap> => {
    const [key = "", given = "", value] = await checked(args);
    const { byVersion } = readFlags(casFlags, texts);
    const expected = byVersion ? readText(integer(), given, "<expected>") : valueOf(given, texts, "<expected>");
    return [key, expected, await readValue(value, texts, outside)];
  };
  const withTtl = async (args: readonly string[]): Promise<[key: string, ttlMs: number]> => {
    const [key = "", ttl = ""] = await checked(args);
    // A bare number would be milliseconds, and users of other stores would mean seconds.
    if (/^[\d.]+$/.test(ttl)) throw new InvalidArgumentError(`give <ttl> a unit, as in ${ttl}s or ${ttl}ms`);
    return [key, duration(1, MAX_TTL_MS)(ttl, "<ttl>")];
  };
  const put = async (
    { client, limits }: StoreContext,
    [key, value]: [string, Value],
    texts: Texts,
  ): Promise<CommandResult> => {
    const { ttl: ttlMs, keepTtl } = readFlags(putFlags, texts);
    if (keepTtl && ttlMs !== undefined) throw new InvalidArgumentError("give either --ttl or --keep-ttl, not both");
    await client.clerk.put(key, value, { ...limits, ttlMs, keepTtl });
    return { json: { key, ok: true }, text: "ok" };
  };
  const append = async ({ client, limits }: StoreContext, [key, text]: [string, string]): Promise<CommandResult> => {
    await client.clerk.append(key, text, limits);
    return { json: { key, ok: true }, text: "ok" };
  };
  const get = async (
    { client, limits }: StoreContext,
    [key = ""]: readonly string[],
    texts: Texts,
  ): Promise<CommandResult> => {
    const found = await client.clerk.entry(key, limits).catch(reportAs("get"));
    if (found === null) {
      return { json: { key, value: null, version: 0 }, text: `no key ${visibleJson(key)}`, isNo: true };
    }
    const { value, version } = found;
    const json = { key, ...fieldOf(value), version };
    if (typeof value === "string") return { json, text: value, isExact: true };
    if (outside.isTerminal && !texts["json"]) {
      outside.err("the value is bytes, shown in hex; a file or pipe gets them unchanged\n");
    }
    return { json, text: cellOf(value), bytes: value };
  };
  const withDeleteFlags = async (args: readonly string[], texts: Texts): Promise<readonly string[]> => {
    const { prefix, dryRun } = readFlags(deleteFlags, texts);
    if (dryRun && !prefix) {
      throw new InvalidArgumentError('--dry-run needs --prefix; to see whether one key exists, use "kvraft get KEY"');
    }
    return checked(args);
  };
  const remove = async (context: StoreContext, [key = ""]: readonly string[], texts: Texts): Promise<CommandResult> => {
    const { client, limits } = context;
    const { prefix, dryRun } = readFlags(deleteFlags, texts);
    if (dryRun) return previewDelete(context, key).catch(reportAs("del"));
    if (prefix) {
      const deleted = await client.clerk.deleteRange(key, limits).catch(reportAs("del"));
      return { json: { prefix: key, deleted }, text: describeDelete("deleted", deleted, key), isNo: deleted === 0 };
    }
    const existed = await client.clerk.delete(key, limits);
    return { json: { key, existed }, text: existed ? "deleted" : `no key ${visibleJson(key)}`, isNo: !existed };
  };
  add("get", get, {}, checked);
  addWrite("put", put, putFlags, withValue);
  addWrite("append", append, textFlags, withText);
  addWrite("increment", increment, incrementFlags, checked);
  add("touch", touch, {}, withTtl);
  add("ttl", timeLeft, {}, checked);
  add("del", remove, deleteFlags, withDeleteFlags);
  const casOwn = { ...casFlags, ...valueFlags };
  addWrite("cas", compareAndSet, casOwn, withExpected);
}

/** Counts the keys that `del --prefix` would delete. */
async function previewDelete({ client, limits }: StoreContext, prefix: string): Promise<CommandResult> {
  // A list refuses a prefix that spans the folders of a sharded store, as the delete would. A count accepts it.
  await client.clerk.list(prefix, { ...limits, limit: 1, keysOnly: true });
  const count = await countKeys(client.clerk, prefix, limits);
  return {
    json: { prefix, deleted: 0, wouldDelete: count, dryRun: true },
    text: describeDelete("would delete", count, prefix),
    isNo: count === 0,
  };
}

function describeDelete(verb: string, count: number, prefix: string): string {
  return count === 0 ? `no key begins with ${visibleJson(prefix)}` : `${verb} ${counted(count, "key")}`;
}

async function increment(
  { client, limits }: StoreContext,
  [key = ""]: readonly string[],
  texts: Texts,
): Promise<CommandResult> {
  const { by, ttl: ttlMs } = readFlags(incrementFlags, texts);
  const value = await client.clerk.increment(key, by, { ...limits, ttlMs });
  return { json: { key, value }, text: String(value) };
}

async function touch({ client, limits }: StoreContext, [key, ttlMs]: [string, number]): Promise<CommandResult> {
  const existed = await client.clerk.touch(key, ttlMs, limits);
  return { json: { key, existed }, text: existed ? "ok" : `no key ${visibleJson(key)}`, isNo: !existed };
}

async function timeLeft({ client, limits }: StoreContext, [key = ""]: readonly string[]): Promise<CommandResult> {
  const found = await client.clerk.entry(key, limits).catch(reportAs("ttl"));
  if (found === null) return { json: { key, exists: false }, text: `no key ${visibleJson(key)}`, isNo: true };
  const { remainingMs = null, ttlMs = null, lease } = found;
  return { json: { key, exists: true, remainingMs, ttlMs, lease: lease?.id ?? null }, text: timeLeftOf(found) };
}

/** The arguments of `cas`. A number is the expected version. */
type Swap = readonly [key: string, expected: Value | number, value: Value];

async function compareAndSet(
  { client: { clerk }, limits }: StoreContext,
  [key, expected, value]: Swap,
  texts: Texts,
): Promise<CommandResult> {
  const options = { ...limits, keepTtl: readFlags(casFlags, texts).keepTtl };
  if (typeof expected === "number") {
    const { ok, version } = await clerk.putIf(key, value, expected, options);
    return {
      json: { key, ok, version },
      text: ok ? `ok, version ${version}` : `no: its version is ${version}`,
      isNo: !ok,
    };
  }
  const deadline = performance.now() + limits.timeoutMs;
  do {
    const found = await clerk.entry(key, limits).catch(reportAs("cas"));
    if (found === null) {
      return {
        json: { key, ok: false, value: null, version: 0 },
        text: `no: there is no key ${visibleJson(key)}`,
        isNo: true,
      };
    }
    if (!isSame(found.value, expected)) {
      const shown = typeof found.value === "string" ? JSON.stringify(found.value) : cellOf(found.value);
      const json = { key, ok: false, ...fieldOf(found.value), version: found.version };
      return { json, text: `no: the value is ${shown}`, isNo: true };
    }
    const { ok, version } = await clerk.putIf(key, value, found.version, options);
    // If the put failed, another client wrote the key in between, perhaps with the same value, so read it again.
    if (ok) return { json: { key, ok, version }, text: `ok, version ${version}` };
  } while (performance.now() < deadline);
  throw new TimeoutError(
    `cas: other clients kept writing ${visibleJson(key)} for ${limits.timeoutMs} ms; try again`,
    false,
  );
}
