// The log matrix of the visualizer's timeline view: every server's Raft log at the selected event.

import type { Surface } from "../draw.js";
import type { Run } from "../run.js";
import type { Scene } from "../scene.js";
import type { ServerState } from "../state.js";
import { termColor, type Theme } from "../theme.js";
import { termNumber } from "../format.js";

export const ROW_HEIGHT = 24;
export const HEAD_HEIGHT = 24;
const CELL = 20;
/** The width and height of the square that is drawn in a cell. */
const SIDE = 18;

/**
 * Returns the log index of the first visible column. The matrix shows the end of the longest log, less `back` columns.
 */
export function firstColumn(states: readonly ServerState[], width: number, back: number): number {
  const last = Math.max(1, ...states.map((state) => state.lastIndex));
  const columns = Math.max(1, Math.floor(width / CELL));
  return Math.max(1, last - columns + 2 - back);
}

/** Returns the server and log index at a point of the matrix. */
export function cellAt(x: number, y: number, first: number): { server: number; index: number } {
  return { server: Math.floor((y - HEAD_HEIGHT) / ROW_HEIGHT), index: first + Math.floor(x / CELL) };
}

/**
 * Draws the logs of all servers, with a row per server and a column per index. The colour shows an entry's term.
 * Committed entries are solid, uncommitted ones hatched, and compacted ones grey. An underline marks an entry that is
 * not yet durable, and a dot one that is applied.
 */
export function drawMatrix(surface: Surface, { theme, loaded, cursor }: Scene, first: number): void {
  surface.box(theme.background, 0, 0, surface.width, surface.height);
  const columns = Math.ceil(surface.width / CELL);
  const every = first + columns > 9999 ? 10 : 5;
  for (let column = 0; column < columns; column++) {
    const index = first + column;
    if (index % every === 0 || (column === 0 && index % every > 1 && index % every < every - 1)) {
      surface.text(theme.dim, "10px", String(index), column * CELL + CELL / 2, HEAD_HEIGHT / 2 + 1, "center");
    }
    for (const [server, state] of loaded.states.at(cursor).entries()) {
      drawCell(surface, theme, column * CELL, HEAD_HEIGHT + server * ROW_HEIGHT + 3, state, index, loaded.run);
    }
  }
}

function drawCell(
  surface: Surface,
  theme: Theme,
  x: number,
  y: number,
  state: ServerState,
  index: number,
  run: Run,
): void {
  const alpha = state.isUp ? 1 : 0.4;
  if (index > state.lastIndex) return;
  if (index <= state.snapshotIndex) return surface.box(theme.compacted, x, y, SIDE, SIDE, alpha * 0.6);
  const term = run.entryTerm(state.log[index - state.snapshotIndex - 1] as number);
  const color = termColor(theme, term);
  const isCommitted = index <= state.commit;
  const ink = isCommitted ? theme["on-term"] : theme.text;
  surface.box(color, x, y, SIDE, SIDE, isCommitted ? alpha : alpha * 0.22);
  if (!isCommitted) hatch(surface, color, x, y, alpha * 0.8);
  surface.text(ink, "600 10px", termNumber(term), x + SIDE / 2, y + SIDE / 2 + 0.5, "center");
  if (index <= state.applied) surface.box(ink, x + SIDE - 4, y + 2, 2, 2, alpha);
  if (index > state.durable) surface.box(theme.fault, x, y + SIDE - 2, SIDE, 2, alpha);
}

/** Hatches a cell with diagonal lines. */
function hatch(surface: Surface, color: string, x: number, y: number, alpha: number): void {
  for (let sum = 4; sum < SIDE * 2; sum += 5) {
    const near = Math.max(0, sum - SIDE);
    const far = Math.min(sum, SIDE);
    surface.line(color, 1.4, [x + near, y + far, x + far, y + near], alpha);
  }
}
