// Makes users' text safe to show in messages and on a terminal.

/**
 * Escapes control characters and bidirectional overrides, so that untrusted text can neither inject terminal escape
 * sequences nor reorder a line. It uses JSON's \u escapes, so JSON output keeps its meaning. Tabs and newlines are
 * kept.
 */
export function visible(text: string): string {
  return text.replace(
    /(?![\t\n])[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu,
    (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** Like `visible`, but also escapes newlines, so that the text cannot pose as a further line of the output. */
export function visibleLine(text: string): string {
  return visible(text).replaceAll("\n", "\\n");
}

/** Joins the lines of a report, each of which may hold users' text. */
export function visibleLines(lines: readonly string[]): string {
  return lines.map(visibleLine).join("\n");
}

/** Quotes text as JSON, on one line. `JSON.stringify` alone keeps DEL, the C1 controls and bidirectional overrides. */
export function visibleJson(text: string | readonly string[] | undefined): string {
  return visible(JSON.stringify(text) ?? "undefined");
}
