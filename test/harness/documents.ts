import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { expect } from "vitest";

import { sourcesOf, type SettingSource, type Settings } from "../../runtime/index.js";

/** Top of the project. */
export const ROOT = fileURLToPath(new URL("../../", import.meta.url));

/** A text by its path from the top of the project. */
export function readText(path: string): string {
  return readFileSync(`${ROOT}${path}`, "utf8").replaceAll("\r\n", "\n");
}

/**
 * Returns the string literals in a type's declaration, sorted. Tests are not type-checked, so a table that must cover a
 * union is compared with these.
 */
export function literalsOfType(path: string, name: string): string[] {
  const declaration = new RegExp(`^export type ${name} =.*?;$`, "ms").exec(readText(path));
  if (declaration === null) throw new Error(`${path} exports no type ${name}`);
  return Array.from(declaration[0].matchAll(/"(.*?)"/g), ([, literal]) => literal).sort();
}

/** Returns the code blocks of a Markdown text. A block in a list item loses the item's indentation. */
export function blocksOf(text: string): { language: string; code: string }[] {
  return Array.from(text.matchAll(/^( *)```(\w+)\n([^]*?)^\1```$/gm), ([, indent, language, code]) => ({
    language,
    code: code.replace(new RegExp(`^${indent}`, "gm"), ""),
  }));
}

/** Returns the rows of the first Markdown table whose first column has this title. */
export function tableOf(text: string, title: string): string[][] {
  const lines = text.split("\n");
  const begin = lines.findIndex((line) => line.startsWith(`| ${title} `));
  expect(begin, `a table whose first column is "${title}"`).toBeGreaterThan(0);
  const rows: string[][] = [];
  for (const line of lines.slice(begin + 2)) {
    if (!line.startsWith("|")) break;
    rows.push(
      line
        .split(/(?<!\\)\|/)
        .slice(1, -1)
        .map((cell) => cell.trim()),
    );
  }
  return rows;
}

/** Replaces the rows of the table whose first column has this title, and aligns them as the formatter does. */
export function withTable(text: string, title: string, rows: readonly (readonly string[])[]): string {
  const lines = text.split("\n");
  const begin = lines.findIndex((line) => line.startsWith(`| ${title} `));
  const end = begin + 2 + tableOf(text, title).length;
  const head = (lines[begin] as string).split("|").slice(1, -1);
  const all = [head.map((cell) => cell.trim()), ...rows];
  const widths = head.map((_, column) => Math.max(3, ...all.map((row) => (row[column] as string).length)));
  const lineOf = (cells: readonly string[]): string =>
    `| ${cells.map((cell, i) => cell.padEnd(widths[i] as number)).join(" | ")} |`;
  const [first, ...rest] = all.map(lineOf) as [string, ...string[]];
  const rule = lineOf(widths.map((width) => "-".repeat(width)));
  return [...lines.slice(0, begin), first, rule, ...rest, ...lines.slice(end)].join("\n");
}

/** A setting as a page describes it. */
export interface Documented extends SettingSource {
  readonly standard: string;
  /** The comment on its row in the source. */
  readonly meaning: string;
}

/**
 * Describes a table of settings; `file` is its source, and `nested` names the source of a setting whose parts lie
 * elsewhere.
 */
export function documented(settings: Settings, file: string, nested: Record<string, string> = {}): Documented[] {
  const positions = new Map<string, number>();
  return sourcesOf(settings).map((place) => {
    const path = nested[place.path.split(".")[0] as string] ?? file;
    const source = readText(path);
    const name = place.path.split(".").at(-1) as string;
    const comment = new RegExp(`/\\*\\*((?:(?!\\*/)[^])*)\\*/\\s*${name}: `, "g");
    comment.lastIndex = positions.get(path) ?? 0;
    const [all, text = ""] = comment.exec(source) ?? expect.fail(`no comment on ${place.path} in ${path}`);
    positions.set(path, comment.lastIndex - all.length + 1);
    const sentences = text.replace(/\s+(\* )?/g, " ").trim();
    // A default that depends on other settings stands in the comment.
    const [byDefault, standard = shown(place)] = / Default: (.*?)\.(?= |$)/.exec(sentences) ?? [""];
    return { ...place, standard, meaning: sentences.replace(byDefault, "").replace(/\.$/, "") };
  });
}

/** Large sizes in MiB and KiB, times in ms. */
function shown({ path, setting: { defaultValue } }: SettingSource): string {
  if (defaultValue === undefined) return /^(nodes|myid)$/.test(path) ? "required" : "none";
  if (typeof defaultValue !== "number") return `\`${String(defaultValue)}\``;
  if (/Bytes|RaftState/.test(path)) {
    return defaultValue % 2 ** 20 === 0 ? `${defaultValue / 2 ** 20} MiB` : `${defaultValue / 2 ** 10} KiB`;
  }
  return /Ms$|imeout|Interval/.test(path) ? `${defaultValue} ms` : String(defaultValue);
}

/** A cell without its back quotes. */
export const bare = (cell: string): string => cell.replaceAll("`", "");

/** The options of command lines that a text names. */
export const flagsIn = (text: string): string[] =>
  [...text.matchAll(/(?<![\w-])--[a-z][a-z-]*/g)].map(([flag]) => flag);

/** Names of files and folders: back quotes around what has a slash at its end, or ends like a source file. */
export function filesNamedIn(text: string): string[] {
  const quoted = [...text.matchAll(/`([\w./-]+)`/g)].map(([, name]) => name as string);
  return quoted.filter((name) => /\.(ts|txt)$|\/$/.test(name));
}

/** Returns the anchors of a page's headings, as GitHub derives them. */
export function anchorsOf(text: string): string[] {
  const counts = new Map<string, number>();
  return [...text.matchAll(/^#+ (.*)$/gm)].map(([, heading]) => {
    const anchor = (heading as string)
      .toLowerCase()
      .replace(/[^\p{L}\p{N} _-]/gu, "")
      .replaceAll(" ", "-");
    // GitHub numbers repeated headings.
    const count = counts.get(anchor) ?? 0;
    counts.set(anchor, count + 1);
    return count === 0 ? anchor : `${anchor}-${count}`;
  });
}
