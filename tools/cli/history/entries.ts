// Splits a history file, the record of client operations that `kvraft check` reads, into its events, each with its line
// number. It knows the syntax of the files, but not what events mean.

import { MAX_NESTING, TOO_DEEP } from "../../../runtime/input/json.js";
import { decodeText } from "../../../runtime/input/text.js";
import { HistoryError } from "../../../sim/internal.js";
import { endOfString, linesIn } from "../input.js";

/** An event as the file has it, not yet validated. */
export interface Entry {
  readonly line: number;
  readonly event: Readonly<Record<string, unknown>>;
}

/** The entries of a file. Only JSON can be in kvraft's own format. */
export interface HistoryFile {
  readonly isJson: boolean;
  readonly entries: readonly Entry[];
}

/** The unparsed text of one event. */
interface Source {
  readonly line: number;
  readonly text: string;
}

const LONGEST_SHOWN = 60;
/** The limit on an event, and on a line of a log. Nothing interrupts the parser within one. */
const MAX_EVENT_LENGTH = 16 << 20;
const TOO_LONG = `it is longer than ${MAX_EVENT_LENGTH >> 20} MiB; record smaller values`;

/** Formats a value for an error message. */
export function show(value: unknown): string {
  const text = JSON.stringify(typeof value === "string" ? value.slice(0, LONGEST_SHOWN) : value) ?? "missing";
  return text.length <= LONGEST_SHOWN ? text : `${text.slice(0, LONGEST_SHOWN - 3)}...`;
}

/** Returns the error for a problem in one line of the file. */
export const errorAt = (line: number, problem: string): HistoryError => new HistoryError(`line ${line}: ${problem}`);

/** Throws if the reading must stop, because time or memory is up. */
type Checkpoint = () => void;

/** Parses EDN, JSON or the columns of Jepsen's log. It calls `checkpoint` for each event and each line. */
export async function readEntries(bytes: Uint8Array, checkpoint: Checkpoint): Promise<HistoryFile> {
  const text = decodeText(bytes);
  const isLog = !/^\s*[{[(#;]/.test(text) && hasLogEvent(text, checkpoint);
  const isJson = !isLog && !beginsWithKeyword(text, checkpoint);
  const parse = isJson ? JSON.parse : (await import("./edn.js")).parseEdn;
  const syntax = isJson ? "JSON" : "EDN";
  const entries: Entry[] = [];
  for (const { line, text: source } of isLog ? logEvents(text, checkpoint) : maps(text, syntax, checkpoint)) {
    try {
      entries.push({ line, event: parse(source) as Entry["event"] });
    } catch {
      // A nemesis (Jepsen's fault injector) may log any Java object, which need not be valid EDN.
      if (isJson || !/:process\s+:nemesis\b/.test(source)) throw malformed(line, syntax, source);
    }
  }
  return { isJson, entries };
}

/** Whether the first map outside a comment begins with a keyword, as those of EDN do. */
function beginsWithKeyword(text: string, checkpoint: Checkpoint): boolean {
  for (const [found] of text.matchAll(/;.*|\{\s*\S/g)) {
    if (found.startsWith("{")) return found.endsWith(":");
    checkpoint();
  }
  return false;
}

function malformed(line: number, syntax: string, source: string): HistoryError {
  const example = syntax === "EDN" ? "{:process 0, :type :invoke, :f :read}" : '{"process":0,"type":"invoke",...}';
  return errorAt(line, `not ${syntax}: ${show(source.trim())}; write each event like ${example}`);
}

/** Matches the first columns of history.txt: the process, the type and the function. */
const LOG_COLUMNS = /(?<=^| )(\d+|:nemesis)[ \t]+(:(?:invoke|ok|fail|info))[ \t]+(\S+)[ \t]*/g;

/** Returns the event in a trimmed line of a log as EDN, or undefined if the line has another message. */
function logEventOf(content: string): string | undefined {
  for (const { 0: columns, 1: process, 2: type, 3: f, index } of content.matchAll(LOG_COLUMNS)) {
    // jepsen.log puts a prefix before the columns, which ends with a dash or with the name of Jepsen's logger.
    const prefix = content.slice(0, index).trimEnd();
    const lastWord = prefix.slice(prefix.lastIndexOf(" ") + 1);
    if (prefix !== "" && lastWord !== "-" && !lastWord.includes("jepsen.")) continue;

    // The value of a fail or an info is never used, and free text may follow it.
    const [column] = content.slice(index + columns.length).split("\t", 1);
    const value = ((type === ":invoke" || type === ":ok") && column) || "nil";
    return `{:process ${process} :type ${type} :f ${f} :value ${value}}`;
  }
  return undefined;
}

function hasLogEvent(text: string, checkpoint: Checkpoint): boolean {
  for (const content of linesIn(text)) {
    checkpoint();
    if (logEventOf(content.slice(0, MAX_EVENT_LENGTH).trim()) !== undefined) return true;
  }
  return false;
}

/** Yields the events of a log as EDN. A log also has other messages, which are skipped. */
function* logEvents(text: string, checkpoint: Checkpoint): Generator<Source> {
  let line = 0;
  for (const content of linesIn(text)) {
    line++;
    checkpoint();
    if (content.length > MAX_EVENT_LENGTH) throw errorAt(line, TOO_LONG);
    const event = logEventOf(content.trim());
    if (event !== undefined) {
      if (endOfMap(event, 0, line) < event.length && !event.startsWith("{:process :nemesis")) {
        throw malformed(line, "EDN", event);
      }
      yield { line, text: event };
    } else if (/(?:^|\s)\d+\s+:(?:invoke|ok|fail)\s/.test(content)) {
      throw malformed(line, "EDN", content);
    }
  }
}

const CLOSERS: Readonly<Record<string, string>> = { "{": "}", "[": "]", "(": ")" };

/**
 * Yields the outermost maps of JSON or EDN, which may stand in a list and have tags. The parsers report no line
 * numbers, and the one for EDN accepts unbalanced brackets, so a file that was cut off would pass as a shorter history.
 */
function* maps(text: string, syntax: string, checkpoint: Checkpoint): Generator<Source> {
  const tag = /#[A-Za-z][\w./$-]*/y;
  let list: { readonly line: number; readonly closer: string } | undefined;
  let line = 1;
  for (let at = 0; at < text.length; at++) {
    const char = text[at] as string;
    if (endsLine(text, at)) {
      line++;
      checkpoint();
    } else if (char === "," || char.trim() === "") {
      continue;
    } else if (char === ";") {
      at = endOfLine(text, at) - 1;
    } else if (char === "{" || text.startsWith("#_{", at)) {
      checkpoint();
      const end = endOfMap(text, text.indexOf("{", at), line);
      if (end < 0) {
        const start = show(text.slice(at, endOfLine(text, at)));
        throw errorAt(
          line,
          `not ${syntax}: ${start}; close its brackets and quotes, or remove it if the file was cut off`,
        );
      }
      if (char === "{") yield { line, text: text.slice(at, end) };
      for (let i = at; i < end; i++) if (endsLine(text, i)) line++;
      at = end - 1;
    } else if (list === undefined && (char === "[" || char === "(")) {
      list = { line, closer: CLOSERS[char] as string };
    } else if (char === list?.closer) {
      list = undefined;
    } else {
      tag.lastIndex = at;
      if (syntax !== "EDN" || !tag.test(text)) throw malformed(line, syntax, text.slice(at, endOfLine(text, at)));
      at = tag.lastIndex - 1;
    }
  }
  if (list) {
    throw errorAt(list.line, `the list is never closed; add ${list.closer} at the end if no events are missing`);
  }
}

/** A line ends with LF, CRLF or CR. */
function endsLine(text: string, at: number): boolean {
  return text[at] === "\n" || (text[at] === "\r" && text[at + 1] !== "\n");
}

function endOfLine(text: string, start: number): number {
  let at = start;
  while (at < text.length && text[at] !== "\n" && text[at] !== "\r") at++;
  return at;
}

/**
 * Returns the offset after the map that opens at `start`, or -1 if its brackets do not match.
 * @throws HistoryError at `line` if the map is too long or too deep.
 */
function endOfMap(text: string, start: number, line: number): number {
  const closers: string[] = [];
  for (let at = start; at < text.length; at++) {
    if (at - start > MAX_EVENT_LENGTH) throw errorAt(line, TOO_LONG);
    const char = text[at] as string;
    if (char === "\\") {
      at++;
    } else if (char === '"') {
      at = endOfString(text, at);
    } else if (char === ";") {
      at = endOfLine(text, at);
    } else if (char === "{" || char === "[" || char === "(") {
      if (closers.push(CLOSERS[char] as string) > MAX_NESTING) throw errorAt(line, TOO_DEEP);
    } else if (char === "}" || char === "]" || char === ")") {
      if (closers.pop() !== char) return -1;
      if (closers.length === 0) return at + 1;
    }
  }
  return -1;
}
