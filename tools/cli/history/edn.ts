// Parses the events of a Jepsen history in EDN, Clojure's data notation, for `kvraft check`. This file is imported on
// demand, so that only a history in EDN loads the parser.

import { parseEDNString } from "edn-data";

const OPTIONS = { mapAs: "map", setAs: "set", listAs: "array", keywordAs: "string", charAs: "string" } as const;

/** Parses one EDN map into the data that its JSON form would have. Throws if it is malformed. */
export function parseEdn(text: string): unknown {
  // The parser drops a key without a value. So the pair `:_ true` is appended to the map. If it arrives intact, all
  // keys have a value.
  const map = parseEDNString(`${simplify(text).slice(0, -1)} ${END} true}`, OPTIONS) as Map<unknown, unknown>;
  if (map.get(END.slice(1)) !== true) throw new SyntaxError("a key has no value");
  map.delete(END.slice(1));
  return toJson(map);
}

const END = ":_";

/** Matches a string or regular expression, a character, a comment, or one of Clojure's special numbers. */
const TOKEN = /#?"[^"\\]*(?:\\.[^"\\]*)*"|\\.|;[^\r\n]*|##(?:NaN|-?Inf)/gs;

/**
 * Rewrites what Clojure prints and the parser misreads. It takes `##NaN` for a tag, refuses the escapes of a regular
 * expression, and joins the words on both sides of a comment.
 */
function simplify(text: string): string {
  return text.replace(TOKEN, (token) => {
    if (token.startsWith(";")) return " ";
    return token.startsWith("#") ? JSON.stringify(token) : token;
  });
}

/**
 * Converts collections to arrays and objects, and drops tags. A set is sorted, so that equal sets have the same form.
 */
function toJson(value: unknown): unknown {
  if (typeof value === "bigint") return Number(value);
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(toJson);
  if (value instanceof Set) return { "#set": sorted([...value].map(toJson)) };
  if (value instanceof Map) return objectOf(value);
  if ("sym" in value) return value.sym;
  return "val" in value ? toJson(value.val) : JSON.stringify(value);
}

/**
 * Converts a map. A key that is a collection stays data, in a list of pairs. As a name it would be JSON text, whose
 * escapes double with each level.
 */
function objectOf(map: ReadonlyMap<unknown, unknown>): Record<string, unknown> {
  const object: Record<string, unknown> = {};
  const pairs: unknown[] = [];
  for (const [given, item] of map) {
    const key = toJson(given);
    if (typeof key === "object" && key !== null) {
      pairs.push([key, toJson(item)]);
    } else {
      object[typeof given === "string" ? given : JSON.stringify(key)] = toJson(item);
    }
  }
  return pairs.length === 0 ? object : { ...object, "#pairs": sorted(pairs) };
}

/** Sorts values by their JSON text. */
function sorted(values: readonly unknown[]): unknown[] {
  const texts = values.map((value) => ({ value, text: JSON.stringify(value) }));
  return texts.sort((a, b) => (a.text < b.text ? -1 : 1)).map(({ value }) => value);
}
