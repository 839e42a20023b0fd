// `kvraft usage`, which shows what fills a store, like du(1): the keys and bytes under each prefix, and the largest
// keys.

import type { Command } from "commander";

import { integer, realRuntime, setting, visibleJson } from "../../../runtime/index.js";
import { bytes, count, percent } from "../../../server/health/figures.js";
import { readFlags, type Texts } from "../command.js";
import { reportAs, type CommandResult } from "../options.js";
import { addStoreActions, type StoreContext } from "../store-options.js";
import type { Outside } from "../outside.js";
import { table } from "../table.js";
import { checkArguments } from "../value.js";
import { nameCell } from "./cells.js";
import { historyLines, historyUsage } from "./history.js";
import { readableParts, surveyorOf, withProgress } from "./reading.js";
import { Tally, type Size } from "./tally.js";

const usageFlags = {
  depth: setting(integer(1), 1, "<n>", 'segments of a prefix; each ends with "/" or ":"'),
  limit: setting(integer(1), 10, "<n>", "number of prefixes, and of largest keys, to print"),
};

const FOOTER = `
"bytes" counts keys and values. "memory" adds the overhead of each key, and is what maxStateBytes limits.
The history holds earlier values. It takes memory too, but makes no write fail.
`;

/** Adds `kvraft usage`. */
export function usageCommand(program: Command, outside: Outside): void {
  const usage = async (context: StoreContext, args: readonly string[], texts: Texts): Promise<CommandResult> => {
    checkArguments(args);
    const [prefix = ""] = args;
    const { depth, limit } = readFlags(usageFlags, texts);
    const readable = await readableParts(context, [prefix], outside);
    const tally = new Tally(prefix, depth, limit);
    await addSizes(tally, context, readable, outside).catch(reportAs("usage"));
    const largest = tally.largestKeys().map(([key, size]) => ({ key, bytes: size }));
    const history = await historyUsage(context, (outside.runtime ?? realRuntime()).clock);
    return {
      json: { prefix, readable, ...tally.total, prefixes: tally.largestPrefixes(), largest, ...history },
      text: [describe(tally, prefix), ...historyLines(history)].join("\n"),
    };
  };
  const add = addStoreActions(program, outside, outside.err);
  add("usage", usage, usageFlags, undefined, FOOTER);
}

/** Adds the keys with these prefixes to `tally`, and shows the progress. */
function addSizes(tally: Tally, context: StoreContext, prefixes: readonly string[], outside: Outside): Promise<void> {
  return withProgress(outside, async (bar) => {
    for (const prefix of prefixes) {
      for await (const rows of surveyorOf(context).sizes(prefix)) {
        for (const row of rows) tally.add(row);
        bar.update(null, `${count(tally.total.keys)} keys, ${bytes(tally.total.bytes)}`);
      }
    }
  });
}

function describe(tally: Tally, root: string): string {
  const { total } = tally;
  if (total.keys === 0) return root === "" ? "no keys" : `no key begins with ${visibleJson(root)}`;
  const prefixes = tally.largestPrefixes();
  const rest = (field: keyof Size): number => prefixes.reduce((left, size) => left - size[field], total[field]);
  const others = { keys: rest("keys"), bytes: rest("bytes"), memoryBytes: rest("memoryBytes") };
  const rowOf = (name: string, size: Size): string[] => [
    name,
    count(size.keys),
    bytes(size.bytes),
    bytes(size.memoryBytes),
    percent(size.memoryBytes / total.memoryBytes),
  ];
  const byPrefix = table([
    ["prefix", "keys", "bytes", "memory", "share"],
    ...prefixes.map((size) => rowOf(size.prefix === root ? "(no further prefix)" : nameCell(size.prefix), size)),
    ...(others.keys === 0 ? [] : [rowOf("(other prefixes)", others)]),
    rowOf("(total)", total),
  ]);
  const largest = tally.largestKeys().map(([key, size]) => [nameCell(key), bytes(size)]);
  return `${byPrefix}\n\n${table([["largest keys", "bytes"], ...largest])}`;
}
