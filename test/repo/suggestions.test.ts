// @module-tag slow
// Walks the product's source for the commands, flags, options and pages that its messages name, and checks that they
// exist.

import { readdirSync } from "node:fs";
import { join } from "node:path";

import { Command } from "commander";
import { expect, test } from "vitest";

import { defaultReplicaConfig } from "../../consensus/core/config.js";
import { addCommands } from "../../tools/cli/index.js";
import { forThisCluster } from "../../tools/cli/options.js";
import { processOutside } from "../../tools/cli/outside.js";
import { anchorsOf, readText, ROOT } from "../harness/documents.js";
import { kvraft } from "../harness/process/command-line.js";

const FOLDERS =
  "adapters consensus etcd kvraft queue raft runtime server service shards storage transport tools/cli tools/dashboard tools/demo tools/labs/student";
const filesIn = (folder: string, ending: string): string[] => {
  const names = readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" });
  return names.flatMap((name) => (name.endsWith(ending) ? `${folder}/${name}` : []));
};
const sources = FOLDERS.split(" ").flatMap((folder) => filesIn(folder, ".ts"));
/** The lines of code, with literals that span two lines joined. */
const lines = [...sources, "deploy/prometheus/alerts.yml"].flatMap((file) =>
  readText(file)
    .replace(/^\s*(\/\/|\/\*|\*|# ).*$/gm, "")
    .replace(/['"`] \+\n\s*['"`]/g, "")
    .split("\n")
    .map((text) => ({ file: file.replaceAll("\\", "/"), text })),
);

/**
 * A command follows a quote, an indentation or a word that introduces it, and ends at a quote, a gap or punctuation.
 */
const COMMAND =
  /(?:["'`]|^ {2}|npx |: |\b(?:run|write|[Ss]ee) )kvraft ((?:'[^']*'|"[^"$]*"(?= |$)|\$\{[^}]*\}|[^"'`\\;])+)/g;
/**
 * Text that names kvraft, but no command, such as the tags of formats. The marker of an unfinished restore is part of
 * the data format.
 */
const PROSE = /^(restore again|rules\b|\d)/;
/** A value for each placeholder. Others stand for any word. */
const VALUES: Readonly<Record<string, string>> = {
  ID: "4",
  "HOST:PORT": "h:1",
  "HOST:PORT,...": "h:1",
  "ID=HOST:PORT": "4=h:1",
};
/** These commands check their operands themselves, before they look for a cluster. */
const WITH_ACTIONS = ["member", "shards", "user"];

const quiet = { ...processOutside, out: () => {}, err: () => {} };

async function makeProgram(): Promise<Command> {
  const program = new Command("kvraft").exitOverride().configureOutput({ writeOut: quiet.out, writeErr: quiet.err });
  await addCommands(program, quiet);
  for (const command of program.commands) command.copyInheritedSettings(program).action(() => {});
  return program;
}
const program = await makeProgram();

function commandsIn(text: string): string[] {
  const found = Array.from(
    text.matchAll(COMMAND),
    ([, rest]) => (rest as string).split(/ {2}|, |\.$|\. /)[0] as string,
  );
  return found.map((command) => command.replace(/(?<!\.\.)\.$/, "").trim()).filter((command) => !PROSE.test(command));
}

/**
 * Returns why the command line rejects a command, or null. Of one with computed parts, only the name and the flags are
 * known.
 */
async function refusalOf(command: string): Promise<string | null> {
  const typed = command.replace(/\$\{[^}]*\}/g, "$").match(/'[^']*'|"[^"]*"|\S+/g) ?? [];
  const words = typed.map((word) => VALUES[word] ?? word);
  const [name = ""] = words;
  if (name === "$") return null;
  if (command.includes("$")) {
    const flags = program.commands.find((each) => each.name() === name)?.options.map(({ long }) => long);
    if (flags === undefined) return `unknown command ${name}`;
    return words.flatMap((word) => word.match(/^--[a-z-]+/) ?? []).find((flag) => !flags.includes(flag)) ?? null;
  }
  try {
    await program.parseAsync(words, { from: "user" });
  } catch (error) {
    return (error as { exitCode?: number }).exitCode === 0 ? null : (error as Error).message;
  }
  if (!WITH_ACTIONS.includes(name)) return null;
  const { err } = await kvraft([...words, "--config", "no-such-file.json"]);
  return err.includes("no-such-file.json") ? null : err;
}

test("the walk finds a command that would not work", async () => {
  const wrong = [
    '"kvraft members"',
    "`kvraft backup --from-dir`",
    "; run kvraft member add",
    "`kvraft serve --id ${id}`",
  ];
  for (const text of wrong) expect(await refusalOf(commandsIn(text)[0]!), text).toEqual(expect.any(String));
});

test("the command line accepts every command that a message suggests", async () => {
  const found = lines.flatMap(({ file, text }) => commandsIn(text).map((command) => [command, file] as const));
  expect(found.length).toBeGreaterThan(80);
  const refused: string[] = [];
  for (const [command, file] of new Map(found)) {
    const refusal = await refusalOf(command);
    if (refusal !== null) refused.push(`${file}: kvraft ${command}: ${refusal}`);
  }
  expect(refused).toEqual([]);
});

test("every flag that a message names exists", () => {
  const known = new Set([
    "--help",
    "--version",
    ...program.commands.flatMap(({ options }) => options.map(({ long }) => long)),
  ]);
  // The demo has a parser of its own, and these lines are about other programs.
  const isForeign =
    /^tools\/demo\/|--this|"git"|\bgit\(|completion\.ts|tarball\.ts|student\/process\.ts|npm |etcdctl|backup\.sh|--permission|max-old-space-size|setFlagsFromString|var\(--/;
  const unknown = lines.flatMap(({ file, text }) => {
    const flags = isForeign.test(`${file} ${text}`)
      ? []
      : (text.match(/(?<=[ "'`(])--[a-z][a-z\d-]*[a-z\d](?![\w$.-]*[\w$-])/g) ?? []);
    // A decrement is not in a string.
    return flags.filter((flag) => !known.has(flag) && /["'`]/.test(text)).map((flag) => `${file}: ${flag}`);
  });
  expect(unknown).toEqual([]);
});

/** The literals that are prose, without their computed parts. */
const messages = lines.flatMap(({ file, text }) => {
  const literals = text.replace(/\$\{(?:[^{}]|\{[^{}]*\})*\}/g, "$").match(/(["'`])(?:\\.|(?!\1)[^\\])*\1/g) ?? [];
  return literals.filter((each) => /[a-z] [a-z]+ [a-z]/.test(each)).map((each) => ({ file, text: each.slice(1, -1) }));
});

test("every option, method and variable that advice names is in the reference", () => {
  // The API reference and the page of settings are generated from the source.
  const pages = [
    ...filesIn("docs/reference/api", ".md"),
    "docs/reference/configuration.md",
    "docs/reference/limits.md",
  ];
  const known = new Set(pages.flatMap((page) => readText(page).match(/\w+/g)));
  // These are Raft's own settings, a field of an export, and methods of JavaScript.
  for (const name of [...Object.keys(defaultReplicaConfig), "expiresAt", "forEach", "fromEntries"]) known.add(name);
  const NAME = /(?<![\w\\])(?:[a-z]+[A-Z]\w+|KVRAFT_[A-Z_]+|\w+(?=\(\)))/g;
  const named = messages
    .filter(({ text }) => /[;,.:] |\b(set|raise|pass|use|needs?|with|without) /.test(text))
    .flatMap(({ file, text }) => (text.match(NAME) ?? []).map((name) => ({ file, name })));
  expect(named.length).toBeGreaterThan(100);
  expect(named.filter(({ name }) => !known.has(name)).map(({ file, name }) => `${file}: ${name}`)).toEqual([]);
});

test("every page, anchor and heading that a message names exists", () => {
  const PLACE = /(?:"(?<heading>[^"]+)" in )?(?<page>docs\/[\w/-]+\.md)(?:#(?<anchor>[\w-]+))?/g;
  const places = lines.flatMap(({ text }) => Array.from(text.matchAll(PLACE), ({ groups }) => groups));
  expect(places.length).toBeGreaterThan(5);
  for (const { heading, page, anchor } of places) {
    const anchors = anchorsOf(readText(page));
    const wanted = heading === undefined ? anchor : anchorsOf(`# ${heading}`)[0];
    if (wanted !== undefined) expect(anchors, page).toContain(wanted);
  }
});

test("a suggested command gets the user's flags, because without them it could reach another cluster", () => {
  const CALL = /"kvraft (?:status|member|shards|user|verify|usage)\b[^"]*"(?! at its map| on that group)/g;
  // That file advises on a cluster that does not run yet.
  const found = messages
    .filter(({ file }) => !file.endsWith("etcd-flags.ts"))
    .flatMap(({ file, text }) =>
      (forThisCluster(text, { config: "own.json" }, { isOperator: true }).match(CALL) ?? []).map(
        (command) => `${file}: ${command}`,
      ),
    );
  expect(found.length).toBeGreaterThan(25);
  expect(found.filter((command) => !command.includes("own.json"))).toEqual([]);
});

test("only the error of a removed node advises deleting a directory", () => {
  const advice =
    /\b(remove|delete|wipe|erase|empty) (\$\{[^}]*(dir|remains|folder|path)|it and |(its|the|that) (data|directory)\b)/i;
  const found = lines.filter(
    ({ file, text }) => /^(server|storage|shards|tools\/cli)\//.test(file) && advice.test(text),
  );
  expect(found.map(({ text }) => text)).toEqual([expect.stringContaining("was removed from the cluster")]);
});
