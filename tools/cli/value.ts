import { readFileSync } from "node:fs";

import { InvalidArgumentError, nonEmpty, setting } from "../../runtime/index.js";
import { readFlags, type Texts } from "./command.js";
import type { Outside } from "./outside.js";

/** Of commands that take a value. */
export const valueFlags = {
  file: setting(nonEmpty, undefined, "<path>", "take the value from this file, byte for byte"),
};

const STDIN = "-";
const ONLY_TEXT = "values are text; encode bytes first, for instance with base64";

/**
 * The value that a command was given: as an argument, in a file, or "-" for standard input.
 * @throws InvalidArgumentError where there is none, or it is not UTF-8
 */
export async function readValue(given: string | undefined, texts: Texts, outside: Outside): Promise<string> {
  const { file } = readFlags(valueFlags, texts);
  if (file !== undefined) {
    if (given !== undefined) throw new InvalidArgumentError("a value and --file are both given; leave one out");
    return textOf(readBytes(file), file);
  }
  if (given === undefined) {
    throw new InvalidArgumentError('no value was given; name one, or --file <path>, or "-" for standard input');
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

/** Node replaces bytes of the command line that are not UTF-8, and nobody can tell what they were. */
export function checkArguments(args: readonly string[]): void {
  for (const text of args) {
    if (!text.includes("\uFFFD")) continue;
    throw new InvalidArgumentError(
      `the argument ${JSON.stringify(text)} is not UTF-8 text; ${ONLY_TEXT}. A value that really holds U+FFFD can come from ` +
        `a file: --file <path>`,
    );
  }
}
