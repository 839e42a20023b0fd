// Parses the JSON that a person writes, which may have comments and trailing commas.

import { parse, printParseErrorCode, visit } from "jsonc-parser";

import { InvalidArgumentError } from "../errors.js";

/** The limit on nested arrays and objects in any input. Parsers and validators recurse, and must not overflow. */
export const MAX_NESTING = 100;
export const TOO_DEEP = `it is nested more than ${MAX_NESTING} levels deep; flatten it`;

const OPTIONS = { allowTrailingComma: true, allowEmptyContent: true };

/** A mistake in JSON. The message does not quote the text, which may hold a secret. */
export class JsonError extends InvalidArgumentError {
  static override kvraftName = "JsonError";

  /** Such as "line 2, column 10". */
  readonly position: string;
  /** Such as "colon expected". */
  readonly problem: string;

  constructor(position: string, problem: string) {
    super(`${position}: ${problem}`);
    this.position = position;
    this.problem = problem;
  }
}

/** Formats a line and a column that count from 0, as the parser's do. */
export const positionOf = (line: number, column: number): string => `line ${line + 1}, column ${column + 1}`;

/** Returns undefined for a text without a value. @throws JsonError for the first mistake. */
export function parseJson(text: string): unknown {
  let depth = 0;
  const enter = (_offset: number, _length: number, line: number, column: number): void => {
    if (++depth > MAX_NESTING) throw new JsonError(positionOf(line, column), TOO_DEEP);
  };
  const leave = (): void => void depth--;

  // `parse` alone would recurse without a limit, and go on after a mistake.
  visit(
    text,
    {
      onObjectBegin: enter,
      onArrayBegin: enter,
      onObjectEnd: leave,
      onArrayEnd: leave,
      onError: (code, _offset, _length, line, column) => {
        const words = printParseErrorCode(code).replace(/\B[A-Z]/g, " $&");
        throw new JsonError(positionOf(line, column), words.toLowerCase());
      },
    },
    OPTIONS,
  );
  return parse(text, [], OPTIONS);
}
