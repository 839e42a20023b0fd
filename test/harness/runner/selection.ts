import { readdirSync, readFileSync } from "node:fs";
import { posix } from "node:path";
import { fileURLToPath } from "node:url";

import type { Plugin } from "vitest/config";
import { parseCLI } from "vitest/node";

import compile from "./compiled.js";
import { hasLabel, labelsOf, titlePattern } from "./labels.js";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));

/** The tests that a vitest command line selects. */
export interface Selection {
  /** The files to load. vitest would load every file to find a name or a tag in it, which takes a minute. */
  readonly include: string[];
  readonly tagsFilter: string[];
}

/**
 * A command that names no file, test or tag leaves out the slow tests.
 * A label such as `-t 2A` loads only that lab's files, and those that have the label in a title.
 */
export function selectionOf(args: readonly string[]): Selection {
  const { filter, options } = parseCLI(["vitest", ...args], { allowUnknownOptions: true });
  const name = options.testNamePattern?.toString();
  const isPlain = filter.length === 0 && name === undefined;
  const tagsFilter = options.tagsFilter ?? (isPlain ? ["!slow"] : []);

  let files = readdirSync(`${ROOT}test`, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".test.ts"))
    .map((file) => `test/${file.replaceAll("\\", "/")}`);
  if (tagsFilter.includes("!slow")) files = files.filter((file) => !hasModuleTag(file, "slow"));
  if (tagsFilter.includes("quick")) files = files.filter((file) => hasModuleTag(file, "quick"));

  const labels = filter.length === 0 ? labelsOf(name ?? "") : [];
  if (labels.length > 0) files = files.filter((file) => hasLabel(file, readFileSync(ROOT + file, "utf8"), labels));
  return { include: files, tagsFilter };
}

/** The quick tests and the labs, which lie directly in test/, run from the sources alone. */
export function needsBuild({ include, tagsFilter }: Selection): boolean {
  return !tagsFilter.includes("quick") && include.some((file) => posix.dirname(file) !== "test");
}

function hasModuleTag(file: string, tag: string): boolean {
  return readFileSync(ROOT + file, "utf8").startsWith(`// @module-tag ${tag}\n`);
}

/** Turns a list of labels into the pattern of their titles, and leaves any other pattern as it is. */
function expandLabels(pattern: string): string {
  const labels = labelsOf(pattern);
  return labels.length > 0 ? titlePattern(labels).source : pattern;
}

/**
 * Expands the labels of `-t`.
 * Lets a new pattern in watch mode select what `-t PATTERN` would. vitest itself searches only the files that it has
 * run, which are those of the first lab. Files and tags on the command line keep their limits.
 */
export function patternChanges(args: readonly string[]): Plugin {
  const { filter, options } = parseCLI(["vitest", ...args], { allowUnknownOptions: true });
  return {
    name: "pattern-changes",
    configureVitest({ vitest, project }) {
      const name = options.testNamePattern?.toString();
      // Beside a file name, a word such as "lock" is an ordinary pattern.
      if (name !== undefined && (filter.length === 0 || /\d/.test(name))) {
        // The command line overrides the configuration, so the pattern is replaced here.
        const testNamePattern = new RegExp(expandLabels(name));
        for (const { config } of [vitest, project]) Object.assign(config, { testNamePattern });
      }
      if (filter.length > 0 || options.tagsFilter !== undefined) return;
      const change = vitest.changeNamePattern.bind(vitest);
      vitest.changeNamePattern = async (pattern, _files, trigger) => {
        const selection = selectionOf(pattern === "" ? [] : [`--testNamePattern=${pattern}`]);
        if (needsBuild(selection)) compile();
        for (const { config } of [vitest, project]) Object.assign(config, selection);
        vitest.clearSpecificationsCache();
        const { testFiles } = await project.globTestFiles();
        await change(expandLabels(pattern), testFiles, trigger);
      };
    },
  };
}
