import { readFileSync } from "node:fs";

import { InvalidArgumentError, nonEmpty, setting } from "../../runtime/index.js";
import { readFlags, type Texts } from "./command.js";
import type { Outside } from "./outside.js";

/** The flags of the commands that take a value. */
export const valueFlags = {
  file: setting(nonEmpty, undefined, "<path>", "read the value from this file, byte for byte"),
};

const STDIN = "-";
const ONLY_TEXT = "values are text; encode bytes first, for instance with base64";

/**
 * Returns a command's value: from its argument, from --file, or from standard input if the argument is "-".
 * @throws InvalidArgumentError if there is no value, or it is not UTF-8.
 */
export async function readValue(given: string | undefined, texts: Texts, outside: Outside): Promise<string> {
  const { file } = readFlags(valueFlags, texts);
  if (file !== undefined) {
    if (given !== undefined) throw new InvalidArgumentError("a value and --file are both given; remove one");
    return textOf(readBytes(file), file);
  }
  if (given === undefined) {
    throw new InvalidArgumentError(
      'no value was given; pass one as an argument, or --file <path>, or "-" for standard input',
    );
  }
  return given === STDIN ? textOf(await outside.input(), "standard input") : given;
}

function readBytes(file: string): Uint8Array {
  try {
    return readFileSync(file);
  } catch (error) {
    throw new InvalidArgumentError(`--file ${file} cannot be read (${(error as NodeJS.ErrnoException).code})`);
  }
}

function textOf(bytes: Uint8Array, source: string): string {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    throw new InvalidArgumentError(`${source} is not UTF-8 text; ${ONLY_TEXT}`);
  }
}

/** Rejects arguments that contain U+FFFD. Node.js substitutes it for invalid UTF-8, and the original bytes are lost. */
export function checkArguments(args: readonly string[]): void {
  for (const text of args) {
    if (!text.includes("\uFFFD")) continue;
    throw new InvalidArgumentError(
      `the argument ${JSON.stringify(text)} is not UTF-8 text; ${ONLY_TEXT}. A value that really holds U+FFFD can come from ` +
        `a file: --file <path>`,
    );
  }
}
