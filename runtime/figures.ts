// Formats numbers for messages.

/** Formats a count with its noun, such as "1 key" or "3 keys". The count may be formatted already. */
export function counted(count: number | string, noun: string, plural = `${noun}s`): string {
  return `${count} ${String(count) === "1" ? noun : plural}`;
}

/** Formats milliseconds as seconds without a unit, such as "12.345". */
export function seconds(ms: number, digits = 3): string {
  return (ms / 1000).toFixed(digits);
}
