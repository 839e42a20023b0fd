import { randomInt } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";

import { installPackage } from "../../tools/launcher/index.js";
import { BuiltTree } from "./built-tree.js";
import { compileTree, examine, type Report, type Tools } from "./examine.js";
import type { Mutant } from "./mutant.js";
import { headLines, isSurvivor, lineOf, problemOf, toJson } from "./report.js";
import { partOf, PARTS } from "./rotation.js";
import { mutants } from "./table.js";
import { findBroken } from "./type-check.js";

const USAGE = `npm run mutants -- [NAME...] [--labs] [--rotate] [--part N] [--list] [--seeds N] [--from SEED] [--json FILE] [--pages DIR]

Injects each known bug into a copy of the code, and verifies that the checks catch it.
  NAME...      run only these mutants
  --labs       run only the labs, on the mutants that a lab must catch
  --rotate     run one part, chosen at random
  --part N     run part N (1 to ${PARTS})
  --list       print each mutant's name and bug
  --seeds N    give the sweep N seeds instead of each mutant's own budget
  --from SEED  first seed of the sweep (default 1)
  --pages DIR  write a visualizer page for each mutant that the sweep catches (after npm run build)
  --json FILE  also write the results to FILE (default build/mutants.json)
Exit code 1 if a mutant does not compile, has no check or survives one, or if a check also fails without the bug.`;

const { values, positionals } = readArguments();
// Exiting explicitly runs the "exit" handlers, which kill the test processes.
for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => process.exit(130));
if (values.help) {
  console.log(USAGE);
  process.exit(0);
}
const root = findRoot();
const part = choosePart();
const chosen = values.labs
  ? withLabsOnly(choose())
  : choose().filter((mutant) => values.list || isBugOnThisNode(mutant));
if (values.list) {
  list();
} else {
  process.exitCode = (await run()) ? 0 : 1;
}

function readArguments(): ReturnType<typeof parse> {
  try {
    return parse();
  } catch (error) {
    return quit((error as Error).message);
  }
}

function parse() {
  return parseArgs({
    allowPositionals: true,
    options: {
      labs: { type: "boolean", default: false },
      rotate: { type: "boolean", default: false },
      part: { type: "string" },
      list: { type: "boolean", default: false },
      seeds: { type: "string" },
      from: { type: "string", default: "1" },
      json: { type: "string" },
      pages: { type: "string" },
      help: { type: "boolean", short: "h", default: false },
    },
  });
}

function quit(message: string): never {
  console.error(`${message}\n\n${USAGE}`);
  process.exit(2);
}

function integer(name: string, text: string): number {
  const value = Number(text);
  return Number.isSafeInteger(value) && value > 0 ? value : quit(`--${name} must be a positive integer, got ${text}`);
}

function choosePart(): number | undefined {
  if (values.part !== undefined) {
    const given = integer("part", values.part);
    return given <= PARTS ? given : quit(`--part must be at most ${PARTS}, got ${given}`);
  }
  return values.rotate ? randomInt(PARTS) + 1 : undefined;
}

function choose(): readonly Mutant[] {
  for (const name of positionals) {
    if (!mutants.some((mutant) => mutant.name === name)) quit(`there is no mutant "${name}"; --list shows all`);
  }
  if (positionals.length > 0) return mutants.filter(({ name }) => positionals.includes(name));
  return part === undefined ? mutants : partOf(mutants, part);
}

function isBugOnThisNode({ name, fromNode = "0" }: Mutant): boolean {
  const isBug = process.versions.node.localeCompare(fromNode, "en", { numeric: true }) >= 0;
  if (!isBug) console.error(`${name} is left out, because it is harmless before Node ${fromNode}`);
  return isBug;
}

function withLabsOnly(all: readonly Mutant[]): readonly Mutant[] {
  const found = all.flatMap(({ name, bug, edits, lab, course }) =>
    lab === undefined ? [] : { name, bug, edits, lab, course },
  );
  return found.length > 0 ? found : quit("no lab checks these mutants; --labs --list shows those that a lab checks");
}

/** The project root, which contains the compiled tree. */
function findRoot(): string {
  let folder = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(folder, "package.json"))) folder = dirname(folder);
  return folder;
}

function list(): void {
  for (const { name, bug, note } of chosen) {
    console.log(`${name}: ${bug}${note === undefined ? "" : `\n    ${note}`}`);
  }
}

async function run(): Promise<boolean> {
  const scratch = mkdtempSync(join(tmpdir(), "kvraft-mutants-"));
  console.error(`looking for ${chosen.length} mutants${part === undefined ? "" : ` (--part ${part})`} ...`);
  try {
    // Some tests start a process beside the one that has the bug, such as the owner of a shared store.
    installPackage(root);
    const tools: Tools = {
      root,
      compiled: compileTree(root, scratch),
      scratch,
      builtTree: new BuiltTree(root, join(scratch, "built")),
      seeds: values.seeds === undefined ? undefined : integer("seeds", values.seeds),
      firstSeed: integer("from", values.from),
      pages: values.pages === undefined ? undefined : preparePages(values.pages),
    };
    // CI runs only a part, and this check is cheap enough for the whole list.
    const broken = findBroken(part === undefined ? chosen : mutants, root, scratch);
    for (const [{ name }, error] of broken) console.error(`${name} does not compile, so it plants no bug: ${error}`);
    if (broken.size > 0) return false;
    const begun = performance.now();
    const reports = await examineAll(chosen, tools);
    const json = values.json ?? join(root, "build/mutants.json");
    writeFileSync(json, toJson(reports));
    const bad = reports.filter(isSurvivor);
    for (const report of bad) console.error(problemOf(report));
    const caught = chosen.length - bad.length;
    const seconds = ((performance.now() - begun) / 1000).toFixed(0);
    console.log(`${caught} of ${chosen.length} mutants caught in ${seconds} s; results in ${json}`);
    return bad.length === 0;
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

function preparePages(folder: string): { folder: string; template: string } {
  const template = join(root, "dist/tools/visualizer/page.html");
  if (!existsSync(template)) quit("--pages needs the visualizer's page: run npm run build first");
  mkdirSync(folder, { recursive: true });
  return { folder: resolve(folder), template: readFileSync(template, "utf8") };
}

/** Examines one mutant per core, and prints the results in the order of the list. */
async function examineAll(queue: readonly Mutant[], tools: Tools): Promise<Report[]> {
  const reports: (Report | undefined)[] = [];
  let next = 0;
  let printed = 0;
  console.log(headLines());
  const work = async (): Promise<void> => {
    for (let at = next++; at < queue.length; at = next++) {
      reports[at] = await examine(queue[at] as Mutant, tools);
      for (let done = reports[printed]; done !== undefined; done = reports[++printed]) console.log(lineOf(done));
    }
  };
  await Promise.all(Array.from({ length: availableParallelism() }, work));
  return reports as Report[];
}
