import { HistoryError, show, validateEvent, type HistoryEvent } from "../history.js";
import { pairOperations } from "./operations.js";

/** Serializes a history as JSON Lines: one event per line, each ending in a newline. */
export function toJsonLines(history: readonly HistoryEvent[]): string {
  let text = "";
  for (const event of history) text += `${JSON.stringify(event)}\n`;
  return text;
}

/**
 * Parses a history from JSON Lines, skipping blank lines. Throws a HistoryError that names the line and the field if an
 * event is malformed or does not match the events before it.
 */
export function parseHistory(text: string): HistoryEvent[] {
  const events: HistoryEvent[] = [];
  const lines: number[] = [];
  let line = 0;
  for (let start = 0; start < text.length;) {
    let end = text.indexOf("\n", start);
    if (end < 0) end = text.length;
    const content = text.slice(start, end).trim();
    start = end + 1;
    line++;
    if (content === "") continue;
    let event: unknown;
    try {
      event = JSON.parse(content);
    } catch (cause) {
      throw new HistoryError(`line ${line}: not JSON: ${show(content)}`, { cause });
    }
    validateEvent(event, `line ${line}`);
    events.push(event);
    lines.push(line);
  }
  pairOperations(events, (index) => `line ${lines[index]}`);
  return events;
}
