// Reads the value for `kvraft put`, `append` and `cas`: from an argument, a file or standard input, as text or as
// bytes.

import { isUtf8 } from "node:buffer";

import type { Value } from "../../kvraft/internal.js";
import { boolean, InvalidArgumentError, nonEmpty, setting } from "../../runtime/index.js";
import { decodeText, encodingOf } from "../../runtime/input/text.js";
import { readFlags, warn, type Texts } from "./command.js";
import { inputError, nameOfInput, readInput, STDIN, type InputLimit } from "./input.js";
import type { Outside } from "./outside.js";

/** The flags of the commands that take text. */
export const textFlags = {
  file: setting(nonEmpty, undefined, "<path>", "read the value from this file, byte for byte"),
};

/** The flags of the commands that take text or bytes. */
export const valueFlags = {
  ...textFlags,
  bytes: setting(boolean, false, "", "store bytes even if the value is UTF-8 text"),
  hex: setting(boolean, false, "", "values are bytes in hex, as list prints them"),
  base64: setting(boolean, false, "", "values are bytes in base64, as --json prints them"),
};

const advice = "split the value over several keys";
/** No write is larger. */
const PLAIN: InputLimit = { maxBytes: 16 << 20, advice };
/** This holds the largest write even in hex with spaces. */
const ENCODED: InputLimit = { maxBytes: 64 << 20, advice };

/** Decodes bytes strictly, because `Buffer.from` silently skips what it cannot read. @throws InvalidArgumentError */
export function decodeBytes(encoding: "hex" | "base64", given: string, what: string): Uint8Array {
  const text = given.replace(/\s+/g, "").replace(encoding === "hex" ? /^(\\x|0x)/ : /={1,2}$/, "");
  const isValid =
    encoding === "hex"
      ? !/[^\da-f]/i.test(text) && text.length % 2 === 0
      : !/[^\w+/-]/.test(text) && text.length % 4 !== 1;
  if (isValid) return Buffer.from(text, encoding);
  throw new InvalidArgumentError(`${what} is not ${encoding}; write it like ${encoding === "hex" ? "ff0001" : "/wAB"}`);
}

/** Returns the value that an argument or the contents of a file stand for. Contents that are not UTF-8 are bytes. */
export function valueOf(given: string | Uint8Array, texts: Texts, what: string): Value {
  const { bytes, hex, base64 } = readFlags(valueFlags, texts);
  if (hex && base64) throw new InvalidArgumentError("--hex and --base64 are both given; remove one");
  if (hex || base64) return decodeBytes(hex ? "hex" : "base64", textOf(given, what), what);
  if (typeof given === "string") return bytes ? Buffer.from(given) : given;
  return bytes || !isUtf8(given) ? given : Buffer.from(given).toString();
}

function textOf(given: string | Uint8Array, what: string): string {
  try {
    return typeof given === "string" ? given : decodeText(given);
  } catch (error) {
    throw inputError(what, error);
  }
}

/**
 * Returns a command's value: from its argument, from --file, or from standard input if the argument is "-".
 * @throws InvalidArgumentError if there is no value, or it is too large or not in the encoding that a flag names.
 */
export async function readValue(given: string | undefined, texts: Texts, outside: Outside): Promise<Value> {
  const { file, bytes, hex, base64 } = readFlags(valueFlags, texts);
  if (file !== undefined && given !== undefined) {
    throw new InvalidArgumentError("a value and --file are both given; remove one");
  }
  if (file === undefined && given === undefined) {
    throw new InvalidArgumentError(
      'no value was given; pass one as an argument, or --file <path>, or "-" for standard input',
    );
  }
  if (given !== undefined && given !== STDIN) return valueOf(given, texts, "the value");
  const source = nameOfInput(file ?? STDIN);
  const contents = await readInput(file ?? STDIN, outside, hex || base64 ? ENCODED : PLAIN).catch((error: unknown) => {
    throw inputError(file === undefined ? source : `--file ${file}`, error);
  });
  const value = valueOf(contents, texts, source);
  // `valueOf` returns the contents themselves only if it takes them as bytes.
  if (value === contents && !bytes && encodingOf(contents) !== "utf-8") {
    warn(outside, `${source} looks like UTF-16, so it counts as bytes; save it as UTF-8 for text, or pass --bytes`);
  }
  return value;
}

/** Rejects arguments that contain U+FFFD. Node.js substitutes it for invalid UTF-8, and the original bytes are lost. */
export function checkArguments(args: readonly string[]): void {
  for (const text of args) {
    if (!text.includes("\uFFFD")) continue;
    throw new InvalidArgumentError(
      `the argument ${JSON.stringify(text)} is not UTF-8 text; pass bytes in hex or base64. A value that really holds U+FFFD ` +
        `can come from a file: --file <path>`,
    );
  }
}
