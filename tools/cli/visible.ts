/**
 * Escapes control characters, so that untrusted text cannot inject terminal escape sequences. It uses JSON's \u escapes, so JSON
 * output keeps its meaning. Tabs and newlines are kept.
 */
export function visible(text: string): string {
  return text.replace(/(?![\t\n])\p{Cc}/gu, (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, "0")}`);
}
