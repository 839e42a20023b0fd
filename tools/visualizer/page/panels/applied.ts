// The panel of the visualizer's timeline view that lists what each server has applied. It replaces the logs if the run
// was recorded from outside the servers, as the lab tester does with a student's Raft.

import { EventKind } from "../../../../sim/internal.js";
import { el, fill } from "../dom.js";
import type { Run } from "../run.js";
import { termColor, type Theme } from "../theme.js";

const MOST_ENTRIES = 6;
const MOST_CHARACTERS = 16;

/** Returns, by server, its last `apply` events up to the cursor. A restart begins the list anew. */
export function lastApplied(run: Run, cursor: number): number[][] {
  const events: number[][] = Array.from({ length: run.record.servers }, () => []);
  // The servers whose lists are not complete yet.
  const open = new Set(events.keys());
  for (let event = Math.min(cursor, run.length - 1); event >= 0 && open.size > 0; event--) {
    const kind = run.kind[event];
    // In a server's event, column `a` is the server. In an `apply` event, `b` is the log index.
    const server = run.a[event] as number;
    if (kind === EventKind.start || kind === EventKind.crash) open.delete(server);
    if (kind !== EventKind.apply || !open.has(server)) continue;
    if ((events[server] as number[]).unshift(event) === MOST_ENTRIES) open.delete(server);
  }
  return events;
}

/** Lists the last messages on each server's applyCh. The newest comes first, because a narrow panel hides the rest. */
export function showApplied(table: HTMLElement, run: Run, cursor: number, theme: Theme): void {
  const cellOf = (event: number): HTMLElement => {
    const [term] = run.data[event] as [number];
    const command = run.subjectOf(event);
    const attributes = {
      style: `color:${termColor(theme, term)}`,
      title: term === 0 ? command : `term ${term}: ${command}`,
    };
    const shown = command.length > MOST_CHARACTERS ? `${command.slice(0, MOST_CHARACTERS)}…` : command;
    return el("td", attributes, `${run.b[event]}: ${shown}`);
  };
  const rows = lastApplied(run, cursor).map((events, server) =>
    el("tr", {}, el("th", {}, `S${server}`), ...events.toReversed().map(cellOf)),
  );
  const caption = "applyCh, newest first, as index: command";
  fill(table, el("caption", { title: "The tester cannot see the logs." }, caption), el("tbody", {}, ...rows));
}
