// Formats values, operations and messages as short strings, for the checker's explanations and for recorded runs.

import { visibleJson } from "../runtime/index.js";
import { HistoryValueAt, type HistoryList, type HistoryStep, type HistoryValue } from "./history.js";

/** Quotes a string. If it is longer than `longest`, only its start and its end, which shows appends, are kept. */
export function quote(text: string | null, longest: number): string {
  if (text === null) return "absent";
  if (text.length <= longest) return visibleJson(text);
  const endLength = longest > 16 ? longest - 16 : 8;
  const [start, end] = [text.slice(0, 8), text.slice(-endLength)].map((part) => visibleJson(part));
  return `${start}..${end} (${text.length} characters)`;
}

/** Formats the argument or result of a history operation. Returns an empty string if there is none. */
export function describeValue(value: HistoryValue | undefined, longest: number): string {
  if (value === undefined) return "";
  if (value === null || typeof value === "string") return quote(value, longest);
  if (typeof value === "boolean") return value ? "existed" : "did not exist";
  if (typeof value === "number") return `${value} keys`;
  if (isSteps(value)) return describeSteps(value, longest);
  if (isCas(value)) {
    return `${quote(value[HistoryValueAt.expected], longest)} → ${quote(value[HistoryValueAt.value], longest)}`;
  }
  if ("entries" in value) return describeList(value, longest);
  if ("ttlMs" in value) return `${quote(value.value, longest)} for ${value.ttlMs} ms`;
  if ("ok" in value) return `${value.ok ? "ok" : "refused"}, version ${value.version}`;
  if ("version" in value) return `${quote(value.value, longest)} version ${value.version}`;
  return Object.entries(value)
    .map(([name, bound]) => `${name} ${JSON.stringify(bound)}`)
    .join(", ");
}

const isSteps = (value: object): value is readonly HistoryStep[] => Array.isArray(value) && value.every(Array.isArray);
const isCas = (value: object): value is readonly [string | null, string | null] => Array.isArray(value);

/** Maximum number of list items shown. */
const MOST_SHOWN = 5;

function describeSteps(steps: readonly HistoryStep[], longest: number): string {
  const words = steps.map(([kind, key, value]) => `${key} ${kind === "r" ? "is" : ":="} ${quote(value, longest)}`);
  return `(${shorten(words)})`;
}

function describeList({ entries, more }: HistoryList, longest: number): string {
  const words = entries.map(([key, value, version]) =>
    value === null ? `${key} version ${version}` : `${key} = ${quote(value, longest)} version ${version}`,
  );
  return `(${shorten(words)}${more ? ", and more" : ""})`;
}

function shorten(words: readonly string[]): string {
  const left = words.length - MOST_SHOWN;
  return left <= 1 ? words.join(", ") : `${words.slice(0, MOST_SHOWN).join(", ")}, … ${left} others`;
}

const SHORTEST_QUOTE = 40;

/** Formats plain data in at most about `longest` characters, for example `{term: 3, entries: [], data: 12 bytes}`. */
export function describeData(value: unknown, longest: number): string {
  if (typeof value === "string") return quote(value, Math.max(longest, SHORTEST_QUOTE));
  if (value instanceof Uint8Array) return `${value.length} bytes`;
  if (typeof value !== "object" || value === null) return String(value);
  const isList = Array.isArray(value);
  const parts: string[] = [];
  let left = longest;
  for (const [key, part] of Object.entries(value)) {
    if (left <= 0) {
      parts.push("…");
      break;
    }
    const text = describeData(part, left);
    parts.push(isList ? text : `${key}: ${text}`);
    left -= text.length + 2 + (isList ? 0 : key.length);
  }
  return isList ? `[${parts.join(", ")}]` : `{${parts.join(", ")}}`;
}
