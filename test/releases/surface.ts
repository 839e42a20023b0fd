// The documented surface of a build, as a set of lines such as "flag: kvraft put --ttl <value>". A later build is
// compatible if it has every line of the release.
import { readFileSync } from "node:fs";

import ts from "@typescript/typescript6";

import { until } from "../harness/waiting.js";
import type { Build } from "./build.js";
import { LIMIT, makeLeader, MixedCluster, statuses, takeSnapshots, WAIT_MS } from "./cluster.js";
import { compile } from "./compile.js";
import { examplesOf, pagesOf } from "./manual.js";

/** `documenting` is the build whose manual and examples decide which exports count. */
export async function surfaceOf(build: Build, documenting: Build): Promise<Set<string>> {
  const manual = [...pagesOf(build).values()].join("\n");
  const [commands, node] = await Promise.all([commandsOf(build, []), nodeSurfaceOf(build, manual)]);
  return new Set([
    ...exportsOf(build, shownWordsOf(documenting)),
    ...errorClassesOf(build),
    ...documentedNamesOf(build, manual),
    ...commands,
    ...node,
    ...(await shardedSurfaceOf(build)),
  ]);
}

const textOf = (files: readonly string[]): string => files.map((file) => readFileSync(file, "utf8")).join("\n");

/** Returns the first group of each match. */
const captures = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map((match) => match[1]!);

/** Returns the words in the manual's code font and code blocks, and in the examples. */
function shownWordsOf(build: Build): Set<string> {
  const printed = [...pagesOf(build).values()].flatMap((page) => page.match(/```[^]*?```|`[^`]+`/g) ?? []);
  return new Set([...printed, ...examplesOf(build).values()].join(" ").match(/\w+/g));
}

/** Lists the exported values and types whose names are among `shownWords`. */
function* exportsOf(build: Build, shownWords: ReadonlySet<string>): Iterable<string> {
  const program = compile([...build.declarations.values()]);
  const checker = program.getTypeChecker();
  const isDeprecated = (symbol: ts.Symbol): boolean => {
    const declared = symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
    return [symbol, declared].some((each) => each.getJsDocTags().some(({ name }) => name === "deprecated"));
  };
  for (const [specifier, file] of build.declarations) {
    const values = build.load(specifier);
    for (const symbol of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)!)!)) {
      const { name } = symbol;
      if (!shownWords.has(name) || isDeprecated(symbol)) continue;
      yield `export: ${name in values ? typeof values[name] : "type"} ${name} of ${specifier}`;
    }
  }
}

/** Lists the exported errors with their base classes, because callers test them with `instanceof`. */
function* errorClassesOf(build: Build): Iterable<string> {
  const exported = [...build.declarations.keys()].flatMap((specifier) => Object.entries(build.load(specifier)));
  const errors = exported.filter(([, value]) => typeof value === "function" && value.prototype instanceof Error);
  for (const [name, value] of errors) {
    yield `error class: ${name}`;
    for (const [baseName, base] of errors) {
      if (value.prototype instanceof base) yield `base class: ${name} extends ${baseName}`;
    }
  }
}

/** An error code counts if the manual has it in a table and the code has it as a string. */
function* documentedNamesOf(build: Build, manual: string): Iterable<string> {
  const code = textOf(build.files("dist", /\.js$/));
  for (const name of captures(manual, /^\| `([A-Z][A-Z_]+)` /gm)) {
    if (code.includes(`"${name}"`)) yield `error code: ${name}`;
  }
  for (const name of captures(manual, /\b(KVRAFT_[A-Z_]*[A-Z])\b/g)) yield `variable: ${name}`;
}

/** Reads commands, aliases and flags from `--help`. A flag that the help omits counts as gone. */
async function commandsOf(build: Build, words: readonly string[]): Promise<string[]> {
  const help = await build.help(...words);
  const command = ["kvraft", ...words].join(" ");
  const aliases = /^Usage: \S+ ([\w|-]+)/m.exec(help)?.[1]?.split("|") ?? [];
  const lines = aliases.map((alias) => `command: kvraft ${alias}`);
  for (const [, names, value] of help.matchAll(/^ {2}((?:-\w, )?--[\w-]+)( [<[])?/gm)) {
    lines.push(...names!.split(", ").map((flag) => `flag: ${command} ${flag}${value === undefined ? "" : " <value>"}`));
  }
  const listed = words.length === 0 ? help : "";
  for (const name of captures(listed, /^ {2}([a-z][\w-]*)/gm)) {
    if (name !== "help") lines.push(...(await commandsOf(build, [...words, name])));
  }
  return lines;
}

/** Lists the routes, JSON fields and metrics of a leader that has written, read and taken a snapshot. */
async function nodeSurfaceOf(build: Build, manual: string): Promise<string[]> {
  const cluster = await MixedCluster.create({});
  await cluster.startWith(build);
  const client = cluster.clientOf(build);
  const claim = async (): Promise<string> => {
    const { leader, term } = (await statuses(client))[0]!.groups["kv"]!;
    return `node ${leader} leads term ${term}`;
  };
  // A follower lacks some of a leader's fields, so a reading counts only if no election has interrupted it.
  const lines = await until(3 * WAIT_MS, "node 1 leads throughout a reading", async () => {
    // Some fields appear only after a transfer, so there must be one even if node 1 has won the election.
    for (const id of [2, 1]) await makeLeader(client, id);
    const before = await claim();
    await client.clerk.put("key", "value", LIMIT);
    await takeSnapshots(client, [1]);
    await client.clerk.append("key", "more", LIMIT);
    await client.clerk.get("key", LIMIT);
    await cluster.allTheSame();
    await until(WAIT_MS, "node 1 is ready", async () => (await cluster.get(1, "/readyz")).status !== 503);
    const reading = await readNode(cluster, build, manual);
    return before.startsWith("node 1 ") && (await claim()) === before && reading;
  });
  await cluster.crash();
  // Any node may lead the system group. Its followers have the same fields as those of the other groups.
  // `slowStoreMs` appears only if a follower happens to be slow.
  return lines.filter((line) => !line.includes("system.followers[]") && !line.endsWith(".slowStoreMs"));
}

/** Reads the documented routes of node 1, and what the commands report about it. */
async function readNode(cluster: MixedCluster, build: Build, manual: string): Promise<string[]> {
  const lines: string[] = [];
  for (const route of new Set(captures(manual, /^\| `(\/[\w/]*)` /gm))) {
    const { status, type, body } = await cluster.get(1, route);
    if (status !== 200) continue;
    lines.push(`route: ${route} (${type})`);
    if (type === "application/json") lines.push(...fieldsOf(JSON.parse(body), route));
    if (route === "/metrics") lines.push(...metricsOf(body));
  }
  for (const args of [
    ["status", "--config", cluster.configOf(1)],
    ["inspect", cluster.dataOf(1)],
  ]) {
    const { stdout } = await build.run(...args, "--json");
    lines.push(...fieldsOf(JSON.parse(stdout), `kvraft ${args[0]} --json `));
  }
  return lines;
}

/** Lists the JSON fields and metrics of a node that holds a shard map and all shards. */
async function shardedSurfaceOf(build: Build): Promise<string[]> {
  if (!build.declarations.has("kvraft/shards")) return [];
  const cluster = await MixedCluster.create({}, 1);
  // This node starts from the `kvraft` command itself at every depth.
  cluster.scripts.set(1, build.script);
  await cluster.startAll();
  const { clerk, shards } = cluster.clientOf(build);
  await shards.init({ ...LIMIT, count: 2 });
  await shards.join("only", cluster.addressOf(1), LIMIT);
  await clerk.put("folder/key", "value", LIMIT);
  const lines = [
    ...fieldsOf(JSON.parse((await cluster.get(1, "/status")).body), "sharded /status"),
    ...metricsOf((await cluster.get(1, "/metrics")).body),
  ];
  for (const words of [["shards"], ["shards", "where", "folder/key"]]) {
    const { stdout } = await build.run(...words, "--config", cluster.configOf(1), "--json");
    lines.push(...fieldsOf(JSON.parse(stdout), `kvraft ${words.join(" ")} --json `));
  }
  await cluster.crash();
  return lines;
}

function* fieldsOf(value: unknown, path: string): Iterable<string> {
  if (Array.isArray(value)) {
    for (const item of value) yield* fieldsOf(item, `${path}[]`);
  } else if (typeof value === "object" && value !== null) {
    for (const [key, inner] of Object.entries(value)) {
      yield `field: ${path}.${key}`;
      yield* fieldsOf(inner, `${path}.${key}`);
    }
  }
}

function* metricsOf(text: string): Iterable<string> {
  for (const [, name, kind] of text.matchAll(/^# TYPE (\S+) (\S+)/gm)) yield `metric: ${name} (${kind})`;
  for (const [, name, labels] of text.matchAll(/^(\w+)\{(.*)\}/gm)) {
    for (const label of captures(labels!, /(\w+)="/g)) yield `metric label: ${name}{${label}}`;
  }
}
