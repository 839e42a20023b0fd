// Splits a history file, the record of client operations that `kvraft check` reads, into its events, each with its line
// number. It knows the syntax of the files, but not what events mean.

import { HistoryError } from "../../../sim/internal.js";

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
const ENTRIES_PER_CLOCK_READ = 256;

/** Formats a value for an error message. */
export function show(value: unknown): string {
  const text = JSON.stringify(value) ?? "missing";
  return text.length <= LONGEST_SHOWN ? text : `${text.slice(0, LONGEST_SHOWN - 3)}...`;
}

/** Returns the error for a problem in one line of the file. */
export const errorAt = (line: number, problem: string): HistoryError => new HistoryError(`line ${line}: ${problem}`);

/** Parses EDN, JSON or the columns of Jepsen's log. It calls `checkDeadline` regularly, which may throw. */
export async function readEntries(bytes: Uint8Array, checkDeadline: () => void): Promise<HistoryFile> {
  const text = decode(bytes);
  const isLog = !/^\s*[{[(#;]/.test(text) && LOG_EVENT.test(text);
  const isJson = !isLog && /\{\s*(?<first>\S)/.exec(text.replace(/^(?:\s*;.*)+/, ""))?.groups?.first !== ":";
  const parse = isJson ? JSON.parse : (await import("./edn.js")).parseEdn;
  const syntax = isJson ? "JSON" : "EDN";
  const entries: Entry[] = [];
  for (const { line, text: source } of isLog ? logEvents(text) : maps(text, syntax)) {
    if ((entries.length + 1) % ENTRIES_PER_CLOCK_READ === 0) checkDeadline();
    try {
      entries.push({ line, event: parse(source) as Entry["event"] });
    } catch {
      // A nemesis (Jepsen's fault injector) may log any Java object, which need not be valid EDN.
      if (isJson || !/:process\s+:nemesis\b/.test(source)) throw malformed(line, syntax, source);
    }
  }
  return { isJson, entries };
}

/**
 * Decodes UTF-8 or UTF-16. A history starts with ASCII, so a zero byte reveals UTF-16 even without a byte order mark.
 */
function decode(bytes: Uint8Array): string {
  const [first, second] = bytes;
  // These are the first bytes of gzip and zip.
  if ((first === 0x1f && second === 0x8b) || (first === 0x50 && second === 0x4b)) {
    throw new HistoryError("the file is compressed; unpack it first");
  }
  const encoding = first === 0xfe || first === 0 ? "utf-16be" : first === 0xff || second === 0 ? "utf-16le" : "utf-8";
  let text: string;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    // Replacement characters would make different values equal, whereas Latin-1 keeps all bytes apart.
    if (encoding !== "utf-8") throw new HistoryError("the file is not valid text; pass history.edn or a JSON history");
    text = Buffer.from(bytes).toString("latin1");
  }
  return text.replace(/\r\n?/g, "\n");
}

function malformed(line: number, syntax: string, source: string): HistoryError {
  const example = syntax === "EDN" ? "{:process 0, :type :invoke, :f :read}" : '{"process":0,"type":"invoke",...}';
  return errorAt(line, `not ${syntax}: ${show(source.trim())}; write each event like ${example}`);
}

/** Matches the process, type, function and remaining columns of history.txt, after the prefix that jepsen.log adds. */
const LOG_EVENT = /^(?:.*? - |.*jepsen\.\S+:? +)?(\d+|:nemesis)[ \t]+(:(?:invoke|ok|fail|info))[ \t]+(\S+)[ \t]*(.*)$/m;

/** Yields the events of a log as EDN. A log also has other messages, which are skipped. */
function* logEvents(text: string): Generator<Source> {
  for (const [index, content] of text.split("\n").entries()) {
    const [, process, type, f, rest = ""] = LOG_EVENT.exec(content.trim()) ?? [];
    if (process === undefined) {
      if (/(?:^|\s)\d+\s+:(?:invoke|ok|fail)\s/.test(content)) throw malformed(index + 1, "EDN", content);
      continue;
    }
    // The value of a fail or an info is never used, and free text may follow it.
    const value = type === ":invoke" || type === ":ok" ? rest.split("\t")[0] || "nil" : "nil";
    yield { line: index + 1, text: `{:process ${process} :type ${type} :f ${f} :value ${value}}` };
  }
}

const CLOSERS: Readonly<Record<string, string>> = { "{": "}", "[": "]", "(": ")" };

/**
 * Yields the outermost maps of JSON or EDN, which may stand in a list and have tags. The parsers report no line
 * numbers, and the one for EDN accepts unbalanced brackets, so a file that was cut off would pass as a shorter history.
 */
function* maps(text: string, syntax: string): Generator<Source> {
  const tag = /#[A-Za-z][\w./$-]*/y;
  let list: { readonly line: number; readonly closer: string } | undefined;
  let line = 1;
  for (let at = 0; at < text.length; at++) {
    const char = text[at] as string;
    if (char === "\n") {
      line++;
    } else if (char === "," || char.trim() === "") {
      continue;
    } else if (char === ";") {
      at = endOfLine(text, at) - 1;
    } else if (char === "{" || text.startsWith("#_{", at)) {
      const end = endOfMap(text, text.indexOf("{", at));
      if (end < 0) {
        const start = show(text.slice(at, endOfLine(text, at)));
        throw errorAt(
          line,
          `not ${syntax}: ${start}; close its brackets and quotes, or remove it if the file was cut off`,
        );
      }
      const source = text.slice(at, end);
      if (char === "{") yield { line, text: source };
      for (let i = source.indexOf("\n"); i >= 0; i = source.indexOf("\n", i + 1)) line++;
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

function endOfLine(text: string, at: number): number {
  const end = text.indexOf("\n", at);
  return end < 0 ? text.length : end;
}

/** Returns the offset after the map that opens at `start`, or -1 if its brackets do not match. */
function endOfMap(text: string, start: number): number {
  const closers: string[] = [];
  let isInString = false;
  for (let at = start; at < text.length; at++) {
    const char = text[at] as string;
    if (char === "\\") {
      at++;
    } else if (char === '"') {
      isInString = !isInString;
    } else if (isInString) {
      continue;
    } else if (char === ";") {
      at = endOfLine(text, at);
    } else if (char === "{" || char === "[" || char === "(") {
      closers.push(CLOSERS[char] as string);
    } else if (char === "}" || char === "]" || char === ")") {
      if (closers.pop() !== char) return -1;
      if (closers.length === 0) return at + 1;
    }
  }
  return -1;
}
