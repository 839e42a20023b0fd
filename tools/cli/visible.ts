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
