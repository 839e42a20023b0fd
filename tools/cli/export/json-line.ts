// Parses one line of an import as a JSON object, and names the cause if it is none. No message quotes the line, which
// may hold a secret.

import { InvalidArgumentError } from "../../../runtime/index.js";
import { MAX_NESTING, TOO_DEEP } from "../../../runtime/input/json.js";
import { count } from "../../../server/health/figures.js";
import { endOfString } from "../input.js";

export type Fields = Readonly<Record<string, unknown>>;

/**
 * The longest line of `kvraft list --json` has fewer values. Parsed, each can take twenty times the room of its text.
 */
const MAX_VALUES = 16_000_000;

/** Text in "base64" would be stored as bytes, which `get` refuses. So the advice decodes it. */
const ARRAY =
  `it begins an array; put each object on one line, as "jq -c '.[]'" does. If the values are text in base64, as in an ` +
  `export of Consul, use jq -c '.[] | {key, value: (.value | @base64d)}' instead`;
const COMMENT = "it has a comment, which JSON does not allow; remove it";
const TRAILING_COMMA = "it has a trailing comma, which JSON does not allow; remove it";

/** `text` is a trimmed line. @throws InvalidArgumentError */
export function objectOf(text: string): Fields {
  const problem = problemOf(text);
  if (problem !== undefined) throw new InvalidArgumentError(problem);
  try {
    return JSON.parse(text) as Fields;
  } catch {
    throw new InvalidArgumentError(
      text.includes("\r")
        ? String.raw`its lines end with CR alone; convert them to LF, as "tr '\r' '\n'" does`
        : "it is not JSON, or is cut off; write one whole object on each line",
    );
  }
}

/** Finds what `JSON.parse` would not explain, or would spend too much memory on. */
function problemOf(text: string): string | undefined {
  if (text === "{") return 'it begins an indented object; put each object on one line, as "jq -c ." does';
  if (/^\[\s*(\{|$)/.test(text)) return ARRAY;
  if (isCommentAt(text, 0)) return COMMENT;
  if (!text.startsWith("{")) return 'it is not an object; write one on each line, such as {"key":"a","value":"1"}';

  let depth = 0;
  let values = 0;
  let isAfterComma = false;
  for (let at = 0; at < text.length; at++) {
    const char = text[at] as string;
    if (char <= " ") continue;
    if (char === '"') {
      at = endOfString(text, at);
    } else if (char === "{" || char === "[") {
      if (++depth > MAX_NESTING) return TOO_DEEP;
      values++;
    } else if (char === "}" || char === "]") {
      if (isAfterComma) return TRAILING_COMMA;
      depth--;
    } else if (char === ",") {
      values++;
    } else if (isCommentAt(text, at)) {
      return COMMENT;
    }
    isAfterComma = char === ",";
    if (values > MAX_VALUES) return `it has more than ${count(MAX_VALUES)} values; write one key on each line`;
  }
  // Inside an object, a comma at the end means that the line is cut off.
  return isAfterComma && depth === 0 ? TRAILING_COMMA : undefined;
}

function isCommentAt(text: string, at: number): boolean {
  return text[at] === "#" || text.startsWith("//", at) || text.startsWith("/*", at);
}
