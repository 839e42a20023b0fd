// `kvraft list`, `watch` and `txn`, the commands that work on several keys. store.ts has the commands for one key.
// They call the store through `client.clerk`, the library's key/value client.

import type { Command } from "commander";

import {
  CompactedError,
  countKeys,
  CrossFolderError,
  listOptions,
  RecalledError,
  type Change,
  type Entry,
  type ListOptions,
} from "../../../kvraft/internal.js";
import {
  InvalidArgumentError,
  TimeoutError,
  setting,
  integer,
  boolean,
  nonEmpty,
  visible,
  visibleJson,
} from "../../../runtime/index.js";
import { decodeText } from "../../../runtime/input/text.js";
import { inputError, linesIn, nameOfInput, readInput, STDIN, type InputLimit } from "../input.js";
import { addCommand, readFlags, type Texts } from "../command.js";
import { reportAs, type CommandResult } from "../options.js";
import { addStoreActions, storeFlags, withStore, type StoreContext } from "../store-options.js";
import { Exit, type Outside } from "../outside.js";
import { onLeave } from "../signals.js";
import { checkArguments } from "../value.js";
import { cellOf, fieldOf, rowsOf, timeLeftOf } from "./cells.js";
import { checkStart } from "./list-start.js";
import { parseTransaction, type Parsed } from "./txn.js";

/**
 * The keys that `list` reads with one call. --timeout applies to each call, so that it does not limit the size of a
 * list.
 */
const PAGE_KEYS = 10_000;

const listFlags = {
  from: setting(nonEmpty, undefined, "<key>", "begin at this key, which includes the prefix"),
  after: setting(nonEmpty, undefined, "<key>", "begin after this key, such as the last one of the previous page"),
  count: setting(boolean, false, "", "print only the number of keys"),
  limit: setting(integer(1), undefined, "<n>", "maximum number of keys to print (default: all)"),
  keysOnly: setting(boolean, false, "", "omit the values"),
  reverse: setting(boolean, false, "", "print the keys in descending order"),
  withTtl: setting(boolean, false, "", "print the time until each key expires, after the key"),
};

const watchFlags = {
  from: setting(integer(1), undefined, "<revision>", "start at this revision (default: the next change)"),
};

const LIST_FOOTER = `
--from and --after take a key as it is stored. A printed key may have escapes, such as \\n or \\\\, so a script that
reads pages should take the last key from --json.
`;

const TXN_FOOTER = `
Each line is a comparison or an operation. Put strings with spaces in double quotes, as in JSON.
  if      value KEY =|!= VALUE, version|created|modified KEY =|!=|<|> NUMBER, exists KEY, missing KEY
  then    put KEY VALUE [ttl DURATION|keep], append KEY TEXT, delete KEY, delete-range PREFIX, get KEY
  else    the same operations as "then"; they run if any comparison fails
A VALUE is TEXT, or bytes: hex ff0001, base64 /wAB. A line that begins with # is a comment.

  kvraft txn 'if value stock = 1' 'then put stock 0' 'put sold 1' 'else get sold'

Without arguments the lines are read from standard input. The exit code is 1 if a comparison failed.
`;

/** Adds the commands that work on several keys: list, watch and txn. */
export function keyCommands(program: Command, outside: Outside): void {
  addListCommand(program, outside);
  addWatchCommand(program, outside);
  addTxnCommand(program, outside);
}

/** Rejects arguments that are not UTF-8. It returns a promise, because a command's parser of arguments must. */
function requireUtf8(args: readonly string[]): Promise<readonly string[]> {
  checkArguments(args);
  return Promise.resolve(args);
}

// ---- list -----------------------------------------------------------------------------------------------------------

function addListCommand(program: Command, outside: Outside): void {
  // The negative result, "no key ...", goes to standard error, so that a script cannot take it for a key.
  const add = addStoreActions(program, outside, outside.err);
  add(
    "list",
    (context, [prefix = ""], texts) => list(context, prefix, texts, outside),
    listFlags,
    requireUtf8,
    LIST_FOOTER,
  );
}

async function list(context: StoreContext, prefix: string, texts: Texts, outside: Outside): Promise<CommandResult> {
  const { limit = Infinity, count, ...flags } = readFlags(listFlags, texts);
  const range = listOptions(flags);
  const { from, after } = range;
  checkArguments([from ?? "", after ?? ""]);
  if (from !== undefined && after !== undefined) {
    throw new InvalidArgumentError("give either --from, which includes its key, or --after, which skips it");
  }
  await checkStart(context, prefix, range, outside);

  if (count) return countList(context, prefix, limit, range);
  // `kvraft import` takes the JSON, and would make a key permanent whose TTL is missing there.
  const timed = texts["json"] && !flags.keysOnly ? { ...range, withTtl: true } : range;
  const { entries, revision, more } = await listPages(context, prefix, limit, timed).catch((error: unknown) => {
    // In a sharded store, one list covers only one folder (a key's part before its first "/").
    if (!(error instanceof CrossFolderError)) throw error;
    return scanShards(context, prefix, limit, timed).catch(reportAs("list"));
  });

  const { keysOnly, withTtl } = flags;
  const json = { revision, entries: entries.map((entry) => jsonOf(entry, keysOnly)), more };
  if (entries.length === 0) {
    return { json, text: `no key${describeStart(range)} begins with ${visibleJson(prefix)}`, isNo: true };
  }
  const rowOf = (entry: Entry): Entry["value"][] => [
    entry.key,
    ...(withTtl ? [timeLeftOf(entry)] : []),
    ...(keysOnly ? [] : [entry.value]),
  ];
  const rows = texts["json"] ? [] : entries.map(rowOf);
  return { json, text: rowsOf(rows, outside.isTerminal) };
}

function describeStart({ from, after }: ListOptions): string {
  if (after !== undefined) return ` after ${visibleJson(after)}`;
  return from === undefined ? "" : ` from ${visibleJson(from)} on`;
}

interface Listing {
  readonly entries: readonly Entry[];
  /** Null if the keys come from several shards, which have no common revision. */
  readonly revision: number | null;
  readonly more: boolean;
}

async function listPages(
  { client, limits }: StoreContext,
  prefix: string,
  limit: number,
  range: ListOptions,
): Promise<Listing> {
  const entries: Entry[] = [];
  let revision = 0;
  let more = true;
  while (more && entries.length < limit) {
    // Later pages are read at the revision of the first, so that the whole list is consistent.
    const last = entries.at(-1);
    const continuation = last === undefined ? {} : { at: revision, after: last.key };
    const pageLimit = Math.min(limit - entries.length, PAGE_KEYS);
    const page = await client.clerk.list(prefix, { ...limits, ...range, limit: pageLimit, ...continuation });
    entries.push(...page.entries);
    ({ revision, more } = page);
  }
  return { entries, revision, more };
}

/** Counts the keys that `list` would print with the same flags. */
async function countList(
  { client, limits }: StoreContext,
  prefix: string,
  limit: number,
  { from, after, reverse }: ListOptions,
): Promise<CommandResult> {
  // `countKeys` has no `reverse`, so the start of a descending list becomes the end of its range. That end is
  // exclusive, so to include `from` it is the next possible key, which has a NUL appended.
  const reverseEnd = from === undefined ? after : `${from}\0`;
  const bounds = reverse ? { before: reverseEnd } : { from, after };
  const count = Math.min(limit, await countKeys(client.clerk, prefix, { ...limits, ...bounds }));
  return { json: { count }, text: String(count) };
}

/** Lists a prefix that spans the folders of a sharded store. One key beyond the limit shows whether there are more. */
async function scanShards(
  { client, limits }: StoreContext,
  prefix: string,
  limit: number,
  range: ListOptions,
): Promise<Listing> {
  const entries: Entry[] = [];
  const options = { ...limits, ...range, ...(limit < Number.MAX_SAFE_INTEGER && { limit: limit + 1 }) };
  try {
    for await (const entry of client.clerk.scan(prefix, options)) entries.push(entry);
  } catch (error) {
    // A `CompactedError` advises to continue after the last key that was read, but no key has been printed yet. Its
    // subclass `RecalledError` means that a faulty replica may have served earlier pages, and rightly says to start
    // over.
    if (error instanceof CompactedError && !(error instanceof RecalledError)) {
      error.message = "list: keys changed while they were read; try again, or read pages with --limit and --after";
    }
    throw error;
  }
  return { entries: entries.slice(0, limit), revision: null, more: entries.length > limit };
}

// ---- watch ----------------------------------------------------------------------------------------------------------

/** `addStoreActions` prints one result at the end. A watch prints as it goes, so it opens its store itself. */
function addWatchCommand(program: Command, outside: Outside): void {
  addCommand(program, outside, { name: "watch", flags: { ...watchFlags, ...storeFlags } }, async (texts, args) => {
    const [prefix = ""] = await requireUtf8(args);
    const { from } = readFlags(watchFlags, texts);
    const isJson = texts["json"] !== undefined;
    // A watch lasts long, so it must not take one of the connections that a node reserves for operators.
    return withStore(texts, outside, (context) => watch(context, prefix, from, isJson, outside), { useReserve: false });
  });
}

async function watch(
  { client, limits }: StoreContext,
  prefix: string,
  from: number | undefined,
  isJson: boolean,
  { out }: Outside,
): Promise<number> {
  const stop = new AbortController();
  // The watch ends on Ctrl-C, SIGTERM or a closed pipe.
  const unsubscribe = onLeave(() => stop.abort());

  // A watch waits through outages without limit, so a read beside it finds out whether the cluster serves at all.
  let failure: unknown;
  const probe = client.clerk.list(prefix, { ...limits, signal: stop.signal, limit: 1, keysOnly: true });
  probe.catch(reportAs("watch")).catch((error: unknown) => {
    if (!(error instanceof TimeoutError)) return;
    failure = error;
    stop.abort();
  });

  try {
    for await (const { revision, changes } of client.clerk.watch(prefix, {
      signal: stop.signal,
      ...(from !== undefined && { from }),
    })) {
      const lines = isJson
        ? [JSON.stringify({ revision, changes: changes.map(changeOf) })]
        : changes.map((change) => [revision, ...wordsOf(change)].join("\t"));
      out(visible(`${lines.join("\n")}\n`));
    }
  } catch (error) {
    if (!stop.signal.aborted) throw error;
  } finally {
    unsubscribe();
    stop.abort();
  }
  if (failure !== undefined) throw failure;
  return Exit.ok;
}

const wordsOf = (change: Change): string[] =>
  change.type === "put"
    ? ["put", cellOf(change.entry.key), cellOf(change.entry.value)]
    : ["delete", cellOf(change.key)];

const changeOf = (change: Change): object =>
  change.type === "put" ? { type: "put", ...jsonOf(change.entry) } : change;

// ---- txn ------------------------------------------------------------------------------------------------------------

/** This holds the largest transaction even in hex. */
const TXN_LIMIT: InputLimit = { maxBytes: 64 << 20, advice: "split it into several transactions" };

function addTxnCommand(program: Command, outside: Outside): void {
  // The negative result goes to standard output, because it has the values that the "else" operations have read.
  const add = addStoreActions(program, outside, outside.out, mayCreateStore);
  const parse = (args: readonly string[]): Promise<Parsed> => readTransaction(args, outside);
  add("txn", (context, transaction) => transact(context, transaction, outside), {}, parse, TXN_FOOTER);
}

/** If --data-dir names a directory without a store, only a transaction that may add keys creates one. */
function mayCreateStore({ steps, otherwise }: Parsed): boolean {
  return [...steps, ...otherwise].some(([kind]) => kind === "put" || kind === "append");
}

/** Parses the arguments or, if there are none, the lines of standard input. */
async function readTransaction(args: readonly string[], outside: Outside): Promise<Parsed> {
  if (args.length > 0) return parseTransaction(await requireUtf8(args));
  const text = await readInput(STDIN, outside, TXN_LIMIT)
    .then(decodeText)
    .catch((error: unknown) => {
      throw inputError(nameOfInput(STDIN), error);
    });
  return parseTransaction(linesIn(text));
}

async function transact(
  { client, limits }: StoreContext,
  { comparisons, steps, otherwise }: Parsed,
  outside: Outside,
): Promise<CommandResult> {
  const { ok, revision, results } = await client.clerk
    .compare(comparisons, steps, otherwise, limits)
    .catch(reportAs("txn"));

  // There is one result for each operation that has run. The text shows only those of the gets.
  const executed = ok ? steps : otherwise;
  const rows = results.flatMap((result, i) => {
    const [kind, key] = executed[i] ?? [];
    if (kind !== "get") return [];
    return [[key, (result as Entry | null)?.value ?? null]];
  });
  const verdict = ok ? `ok, revision ${revision}` : `no: a comparison does not hold at revision ${revision}`;
  const text = rows.length === 0 ? verdict : `${verdict}\n${rowsOf(rows, outside.isTerminal)}`;

  const json = results.map((result) => (typeof result === "object" && result !== null ? jsonOf(result) : result));
  return { json: { ok, revision, results: json }, text, isNo: !ok };
}

/** Converts an entry for JSON output. A binary value goes into the field `base64` instead of `value`. */
function jsonOf({ key, value, ...numbers }: Entry, keysOnly = false): object {
  if (keysOnly) return { key, ...numbers };
  return { key, ...fieldOf(value), ...numbers };
}
