import { existsSync, readdirSync, statSync } from "node:fs";
import { join, posix } from "node:path";

import { Command } from "commander";
import { describe, expect, test } from "vitest";

import { getOrMake } from "../../runtime/index.js";
import { processOutside } from "../../tools/cli/outside.js";
import { sweepCommand } from "../../tools/cli/sweep/sweep.js";
import { FAULT_KINDS } from "../../tools/sweep/index.js";
import { HOOK_NAMES } from "../../tools/sweep/plan/faults.js";
import { FATES } from "../../tools/sweep/plan/plan.js";
import { DETERMINISM, STUCK } from "../../tools/sweep/runner/index.js";
import { anchorsOf, bare, filesNamedIn, flagsIn, readText, ROOT, tableOf } from "../harness/documents.js";

const GUIDES = [
  "develop/testing",
  "develop/test-kinds",
  "develop/sweep",
  "develop/mutants",
  "learn/visualizer",
  "reference/platforms",
];
const [, recordedHistories] = readText("docs/use/histories.md").split("## Recorded histories");
const guide = [...GUIDES.map((name) => readText(`docs/${name}.md`)), recordedHistories].join("\n");
const reference = readText("docs/reference/sweep.md");
const page = `${guide}\n${reference}`;
const manifest = JSON.parse(readText("package.json")) as { scripts: Record<string, string>; files: string[] };
const firstColumn = (title: string): string[] => tableOf(reference, title).map(([name]) => bare(name as string));

/** Returns the options that the text uses with a command, in code blocks or inline code. */
function optionsOf(command: string): string[] {
  const lines = [...page.matchAll(/^[^|\n]*$/gm)].map(([line]) => line);
  const uses = lines.flatMap((line) =>
    [...line.matchAll(new RegExp(`${command}([^\`]*)`, "g"))].map(([, rest]) => rest),
  );
  return uses.flatMap((rest) => flagsIn((rest as string).replace(/^ -- /, " ")));
}

// The guide and its reference must name exactly what the code has.
describe("the pages on testing, and docs/reference/sweep.md", () => {
  test("faults, crash points, and what becomes of servers that are not healed", () => {
    expect(firstColumn("fault").sort()).toEqual([...FAULT_KINDS].sort());
    expect(firstColumn("crash point").sort()).toEqual([...HOOK_NAMES].sort());
    for (const fate of FATES) expect(page).toContain(fate);
  });

  test("the invariants of the runner itself", () => {
    for (const rule of [STUCK, DETERMINISM]) expect(page.replaceAll("\n", " ")).toContain(`"${rule}"`);
  });

  test("the options of sweeps", () => {
    const program = new Command("kvraft");
    sweepCommand(program, processOutside);
    const known = program.commands[0]?.options.map(({ long }) => long as string) ?? [];
    expect(flagsIn(firstColumn("option").join(" ")).sort()).toEqual(known.sort());
    const used = [...optionsOf("kvraft sweep"), ...optionsOf("npm run sweep")];
    expect(used.length).toBeGreaterThan(4);
    expect(used.filter((flag) => !known.includes(flag))).toEqual([]);
  });

  test("the options of mutants, and of the demo", () => {
    const section = readText("docs/develop/mutants.md");
    const usage = flagsIn(/const USAGE = `.*?`;/s.exec(readText("test/mutants/main.ts"))?.[0] ?? "");
    expect([...new Set(flagsIn(section))].sort()).toEqual([...new Set(usage)].sort());
    const demo = readText("tools/demo/options.ts");
    expect(optionsOf("npm start").filter((flag) => !demo.includes(`"${flag}`))).toEqual([]);
  });

  test("scripts, variables and files", () => {
    const used = [...page.matchAll(/npm run ([\w:]+)/g)].map(([, name]) => name as string);
    expect(used.length).toBeGreaterThan(3);
    expect(used.filter((name) => !(name in manifest.scripts))).toEqual([]);
    const sources = ["properties/property.ts", "harness/core/schedule.ts", "harness/runner/depth.ts", "../.ci/run"]
      .concat("harness/process/crash-story.ts", "harness/runner/settings.ts", "raft/transcripts/transcripts.test.ts")
      .map((file) => readText(`test/${file}`))
      .join("");
    const variables = [...page.matchAll(/`([A-Z]+_[A-Z]+|TRANSCRIPTS)\b/g)].map(([, name]) => name as string);
    expect(variables.length).toBeGreaterThan(7);
    expect(variables.filter((name) => !sources.includes(name))).toEqual([]);
    const files = filesNamedIn(page);
    expect(files.length).toBeGreaterThan(20);
    expect(files.filter((file) => !existsSync(`${ROOT}${file}`))).toEqual([]);
  });
});

/** These pages guide a reader through the source, so they may link to files that only a clone has. */
const SOURCE_GUIDES = /^(README\.md$|docs\/README\.md$|docs\/learn\/(tour|names)\.md$|docs\/develop\/)/;

test("every link of a published page leads to a file that its reader has, and to an existing heading", () => {
  const published = ["README.md", ...manifest.files].filter((path) => !path.startsWith("!"));
  const pages = published
    .filter((path) => !path.startsWith("dist/"))
    .flatMap((path) =>
      statSync(join(ROOT, path)).isDirectory()
        ? readdirSync(join(ROOT, path), { recursive: true, encoding: "utf8" }).map((file) => `${path}/${file}`)
        : [path],
    )
    .map((file) => file.replaceAll("\\", "/"))
    .filter((file) => file.endsWith(".md"));
  // The API reference has thousands of links into a few long pages.
  const anchors = new Map<string, Set<string>>();
  const anchorsIn = (text: string): Set<string> =>
    new Set([...anchorsOf(text), ...Array.from(text.matchAll(/id="([^"]+)"/g), ([, id]) => id as string)]);
  const resolves = (from: string, link: string): boolean => {
    const [path = "", anchor] = link.split("#");
    const target = path === "" ? from : posix.join(posix.dirname(from), path);
    const isPublished = published.some((entry) => target === entry || target.startsWith(`${entry}/`));
    const isExcluded = manifest.files.includes(`!${posix.dirname(target)}`);
    if ((!isPublished || isExcluded) && !SOURCE_GUIDES.test(from)) return false;
    if (!existsSync(join(ROOT, target))) return false;
    if (anchor === undefined) return true;
    return getOrMake(anchors, target, () => anchorsIn(readText(target))).has(anchor);
  };
  const dead = pages.flatMap((file) => {
    const prose = readText(file).replace(/^```[^]*?^```/gm, "");
    const links = [...prose.matchAll(/\]\((?!https?:)([^)\s]+)\)/g)].map(([, link]) => link as string);
    return links.filter((link) => !resolves(file, link)).map((link) => `${file}: ${link}`);
  });
  expect(pages.length).toBeGreaterThan(20);
  expect(dead).toEqual([]);
});

// At the prompt of zsh, the shell of macOS, `#` begins no comment, so its words would become arguments.
test("no printed command of npm or npx ends in a comment", () => {
  const manual = readdirSync(join(ROOT, "docs"), { recursive: true, encoding: "utf8" }).map((file) => `docs/${file}`);
  const pages = ["README.md", ".github/CONTRIBUTING.md", "tools/labs/project/README.md", ...manual];
  const commented = pages
    .filter((file) => file.endsWith(".md"))
    .flatMap((file) => [...readText(file).matchAll(/^ *```(?:ba)?sh\n([^]*?)^ *```/gm)])
    .flatMap(([, block]) => block.match(/^ *np[mx] .*\s#.*/gm) ?? []);
  expect(commented).toEqual([]);
});
