import { styleText } from "node:util";

export type Style = "bold" | "dim" | "red" | "green" | "yellow" | "cyan";

/** A piece of a line, with or without a style. Every character takes one column. */
export type Piece = string | readonly [text: string, style: Style];

/** Joins the pieces into one line, truncated to `width` columns. */
export function layOut(pieces: readonly Piece[], width: number, color: boolean): string {
  let left = width;
  let line = "";
  for (const piece of pieces) {
    const [text, style] = typeof piece === "string" ? [piece, undefined] : piece;
    const shown = text.slice(0, left);
    left -= shown.length;
    line += color && style !== undefined && shown !== "" ? styleText(style, shown, { validateStream: false }) : shown;
  }
  return line.trimEnd();
}
