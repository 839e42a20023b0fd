// Wraps comments at the formatter's width, because the formatter leaves them as they are.
// Usage: node scripts/wrap-comments.mjs [--check] [PATH...]. With --check, it changes nothing, and lists the long
// lines.

import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";

import { parseSync } from "rolldown/utils";

const WIDTH = 120;
/** These folders hold installed, generated or hidden files. */
const SKIPPED = /^(?:node_modules|dist|build|coverage|kvraft-[a-z]+|\.(?!ci$).+)$/;
/** The marker of a comment's line, and its text. */
const LINE = /^(\s*(?:\/\/|\*) )(.*)$/;
/** A list item or a tag begins a paragraph. The further lines of an item are indented like its text. */
const ITEM = /^\s*(?:[-*]|\d+\.) /;
const TAG = /^@\w/;
/** These lines stay as they are: directives for tools, dividers, and tables or drawings, whose columns are aligned. */
const VERBATIM = /^\s*(?:(?:es|ox)lint-|@ts-|@module-tag|----|\||```)|\S {2,}\S/;
/** An inline link stays on one line, and so does a tag with its first word. */
const WORD = /(?:\{@link [^}]*\}|@\w+ |\S)+/g;

/** Returns the numbers of the lines that hold nothing but a comment, counted from 0. */
function commentLinesOf(path, text) {
  const numbers = new Set();
  let number = 0;
  let offset = 0;
  for (const { start, end } of parseSync(path, text).comments) {
    number += text.slice(offset, start).split("\n").length - 1;
    offset = start;
    const before = text.slice(text.lastIndexOf("\n", start) + 1, start);
    if (before.trim() !== "" || !/^(?:\r?\n|$)/.test(text.slice(end, end + 2))) continue;
    for (const i of text.slice(start, end).split("\n").keys()) numbers.add(number + i);
  }
  return numbers;
}

/** Breaks a text into lines. A word that would look like a list item or a tag does not begin a line. */
function fill(text, firstPrefix, laterPrefix) {
  const lines = [];
  let line = "";
  // "\0" stands for a space at which the line must not break.
  for (const word of text.replaceAll(/ (?=(?:[-*]|\d+\.) |@\w)/g, "\0").match(WORD)) {
    const prefix = lines.length === 0 ? firstPrefix : laterPrefix;
    if (line !== "" && `${prefix}${line} ${word}`.length > WIDTH) {
      lines.push(prefix + line);
      line = word;
    } else {
      line = line === "" ? word : `${line} ${word}`;
    }
  }
  lines.push((lines.length === 0 ? firstPrefix : laterPrefix) + line);
  return lines.map((each) => each.replaceAll("\0", " "));
}

/** Wraps the paragraph that continues from line `first`. Returns its new lines, and the number of old ones. */
function wrapParagraph(lines, first, isComment) {
  const [, indent, oneLine] = /^(\s*)\/\*\* (.*) \*\/$/.exec(lines[first]) ?? [];
  if (oneLine !== undefined) {
    return { count: 1, wrapped: [`${indent}/**`, ...fill(oneLine, `${indent} * `, `${indent} * `), `${indent} */`] };
  }
  const [, marker, text] = LINE.exec(lines[first]) ?? [];
  if (text === undefined || VERBATIM.test(text)) return undefined;
  const [lead] = ITEM.exec(text) ?? /^\s*/.exec(text);
  // Text that is indented this far is code or a drawing.
  if (!ITEM.test(text) && lead.length > 3) return undefined;
  const laterPrefix = marker + " ".repeat(lead.length);
  const parts = [text.slice(lead.length)];
  for (let next = first + 1; isComment(next) && lines[next].startsWith(laterPrefix); next++) {
    const rest = lines[next].slice(laterPrefix.length);
    if (!/^\S/.test(rest) || ITEM.test(rest) || TAG.test(rest) || VERBATIM.test(rest)) break;
    parts.push(rest);
  }
  return { count: parts.length, wrapped: fill(parts.join(" "), marker + lead, laterPrefix) };
}

/** Returns the wrapped text of a file, and the numbers of the lines that were too long. */
function wrap(path, text) {
  const lines = text.split("\n");
  if (!lines.some((line) => line.length > WIDTH && /^\s*(?:\/\/|\/?\*)/.test(line))) return { text, long: [] };
  const comments = commentLinesOf(path, text);
  const result = [];
  const long = [];
  let isInFence = false;
  for (let i = 0; i < lines.length;) {
    isInFence = comments.has(i) && isInFence !== /^\s*(?:\/\/|\*) ```/.test(lines[i]);
    const isLong = comments.has(i) && !isInFence && lines[i].length > WIDTH;
    const paragraph = isLong ? wrapParagraph(lines, i, (number) => comments.has(number)) : undefined;
    const { count, wrapped } = paragraph ?? { count: 1, wrapped: [lines[i]] };
    if (wrapped[0] !== lines[i]) long.push(i + 1);
    result.push(...wrapped);
    i += count;
  }
  return { text: result.join("\n"), long };
}

function sourcesIn(path) {
  if (!statSync(path).isDirectory()) return /\.[cm]?[jt]s$/.test(path) ? [path] : [];
  return readdirSync(path).flatMap((name) => (SKIPPED.test(name) ? [] : sourcesIn(join(path, name))));
}

const { values, positionals } = parseArgs({ options: { check: { type: "boolean" } }, allowPositionals: true });
for (const path of (positionals.length > 0 ? positionals : ["."]).flatMap(sourcesIn)) {
  const { text, long } = wrap(path, readFileSync(path, "utf8"));
  if (long.length === 0) continue;
  if (values.check) {
    for (const line of long) {
      console.error(`${path}:${line}: this comment exceeds ${WIDTH} columns; run npm run format`);
    }
    process.exitCode = 1;
  } else {
    writeFileSync(path, text);
  }
}
