/**
 * Text for a terminal: control characters of others, who could move the cursor or give orders to the terminal with them, are
 * shown as JSON writes them. So JSON stays the same JSON. Tabs and newlines stay.
 */
export function visible(text: string): string {
  return text.replace(/(?![\t\n])\p{Cc}/gu, (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, "0")}`);
}
