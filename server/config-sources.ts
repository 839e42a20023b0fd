import { readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";

import { parse, printParseErrorCode, visit, type ParseError } from "jsonc-parser";

import { mustBe, sourcesOf, readText, someOf, toCurrentNames, withDeprecatedNames } from "../runtime/index.js";
import type { Settings } from "../runtime/index.js";
import { ConfigError, configured } from "./config-error.js";
import { clusterSettings, nodeSettings, type NodeConfig } from "./settings.js";

/** Settings as somebody wrote them, not checked yet. */
export type RawConfig = Readonly<Record<string, unknown>>;

/** Reads a configuration file: JSON, in which comments and trailing commas are fine. @throws ConfigError */
export function readConfigFile(path: string): RawConfig {
  let content: string;
  try {
    // Some editors put a byte order mark in front.
    content = readFileSync(path, "utf8").replace(/^\ufeff/, "");
  } catch (cause) {
    throw new ConfigError(
      "config",
      `the configuration ${path} cannot be read (${(cause as NodeJS.ErrnoException).code})`,
    );
  }
  const errors: ParseError[] = [];
  const value: unknown = parse(content, errors, { allowTrailingComma: true });
  const [first] = errors;
  if (first !== undefined) {
    const at = placeOf(first.offset, content);
    throw new ConfigError(
      "config",
      `${path} is not JSON (with comments) at ${at}: ${printParseErrorCode(first.error)}`,
    );
  }
  refuseTwice(path, content);
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw new ConfigError("config", mustBe(path, "an object", value).message);
  }
  return fromFile(value as Record<string, unknown>, dirname(path));
}

function placeOf(offset: number, content: string): string {
  const before = content.slice(0, offset).split("\n");
  return `line ${before.length}, column ${(before.at(-1) as string).length + 1}`;
}

/** JSON takes the last of two settings of the same name, and whoever reads the file the first. */
function refuseTwice(path: string, content: string): void {
  const open: Set<string>[] = [];
  visit(
    content,
    {
      onObjectBegin: () => void open.push(new Set()),
      onObjectEnd: () => void open.pop(),
      onObjectProperty: (name, offset) => {
        const names = open.at(-1) as Set<string>;
        if (names.has(name)) {
          throw new ConfigError(name, `${path} has ${name} twice: the second is at ${placeOf(offset, content)}`);
        }
        names.add(name);
      },
    },
    { allowTrailingComma: true },
  );
}

/** Paths in a file start from its folder. */
function fromFile(values: Record<string, unknown>, folder: string): RawConfig {
  const result = { ...values };
  for (const { path: place, setting } of sourcesOf(nodeSettings)) {
    const value = valueAt(result, place);
    if (setting.argument === "<path>" && typeof value === "string" && value !== "")
      put(result, place, resolve(folder, value));
  }
  return result;
}

/** `place`: "timeout" or "tls.caFile". */
function valueAt(config: RawConfig, place: string): unknown {
  const [first, second] = place.split(".") as [string, string | undefined];
  const value = config[first];
  return second === undefined ? value : (value as Record<string, unknown> | null | undefined)?.[second];
}

function put(config: Record<string, unknown>, place: string, value: unknown): void {
  const [first, second] = place.split(".") as [string, string | undefined];
  config[first] = second === undefined ? value : { ...(config[first] as object | undefined), [second]: value };
}

export type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Puts the sources together: flags win over the environment, which wins over the file. Each source is checked by itself,
 * so that an error names the field where it was written: `myid`, `KVRAFT_MYID` or `--myid`. `flags` are texts by their place.
 * @throws ConfigError
 */
export function combine(
  settings: Settings,
  sources: { file?: RawConfig; environment?: Environment; flags?: Readonly<Record<string, string>> },
): Partial<NodeConfig> {
  const { file = {}, environment = {}, flags = {} } = sources;
  const inFile = configured(() => someOf(withDeprecatedNames(nodeSettings))(file, ""));
  const config = configured(() => toCurrentNames(nodeSettings, inFile));
  const all = sourcesOf(withDeprecatedNames(settings));
  for (const source of ["variable", "flag"] as const) {
    const given: Record<string, unknown> = {};
    for (const { path, setting, ...names } of all) {
      const text = source === "flag" ? flags[path] : environment[names.variable] || undefined;
      if (text === undefined || setting.help === "") continue;
      given[path] = configured(() => readText(setting, text, path), `${names[source]}: `);
    }
    const spell = (name: string): string => all.find(({ path }) => path === name)?.[source] ?? name;
    for (const [path, value] of Object.entries(configured(() => toCurrentNames(settings, given, spell)))) {
      // A secret from a later source replaces an earlier one, whether each is given inline or as a file.
      if (path === "secret") delete config["secretFile"];
      if (path === "secretFile") delete config["secret"];
      put(config, path, value);
    }
  }
  return config;
}

/** The part of a configuration that concerns clients: a node's file serves them too. */
export function clusterPart(config: Partial<NodeConfig>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(config).filter(([name]) => Object.hasOwn(clusterSettings, name)));
}
