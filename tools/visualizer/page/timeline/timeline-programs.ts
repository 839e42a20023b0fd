// Draws the lanes of programs (the processes of a user's test) in the visualizer's timeline view: their starts and
// exits, plain TCP, output, HTTP requests, Clerk calls and watches.

import { clientActor } from "../../../../sim/internal.js";
import type { Surface } from "../draw.js";
import { operationGist, VERBS } from "../event-text.js";
import { nameOf } from "../format.js";
import { fieldOf } from "../message-text.js";
import { GUTTER, LIFE_ROW, OUTPUT_ROW, TCP_ROW } from "./lanes.js";
import type { Operation, Run } from "../run.js";
import type { Scene } from "../scene.js";

const BAR_HEIGHT = 15;
/** The theme's colour for each type of operation. The names are borrowed from the classes of message. */
const COLORS = { call: "client", watch: "snapshot", sent: "append", served: "append" } as const;

export function drawPrograms(surface: Surface, scene: Scene): void {
  const { loaded, viewport, lanes, theme } = scene;
  for (const [client, { life, output, writes, down }] of loaded.visible.programs.entries()) {
    const [top, height] = lanes.band(clientActor(client));
    for (const range of down) {
      const [x, right] = viewport.clip(...range);
      if (right > x) surface.box(theme.compacted, x, top, right - x, height, 0.45);
    }
    drawTicks(surface, scene, life, lanes.rowY(client, LIFE_ROW), theme.fault);
    drawTicks(surface, scene, writes ?? [], lanes.rowY(client, TCP_ROW), theme.vote);
    drawTicks(surface, scene, output, lanes.rowY(client, OUTPUT_ROW), theme.dim);
    for (const [row, index] of (loaded.visible.operations[client] ?? []).entries()) {
      drawBars(surface, scene, index.within(viewport.fromMs, viewport.toMs) ?? [], lanes.rowY(client, row));
    }
  }
}

/** Draws each program's name, which may be wider than the gutter, and a line below its lane. */
export function drawProgramNames(surface: Surface, { loaded, lanes, theme }: Scene): void {
  for (const [client, { output, writes }] of loaded.visible.programs.entries()) {
    const [top, height] = lanes.band(clientActor(client));
    surface.box(theme.dim, 0, top + height - 1, surface.width, 1, 0.4);
    surface.tag(theme.raised, theme.text, nameOf(loaded.run, clientActor(client)), 0, top + 1, 4);
    if (writes !== null) surface.text(theme.dim, "11px", "TCP", GUTTER - 6, lanes.rowY(client, TCP_ROW), "right");
    if (output.length > 0) {
      surface.text(theme.dim, "11px", "output", GUTTER - 6, lanes.rowY(client, OUTPUT_ROW), "right");
    }
  }
}

/** Draws a tick for each event, with as much of its text as fits before the next tick. */
function drawTicks(
  surface: Surface,
  { loaded: { run }, viewport, theme }: Scene,
  events: readonly number[],
  y: number,
  color: string,
  hasTexts = true,
): void {
  let limit = surface.width;
  for (const event of events.toReversed()) {
    const x = viewport.x(run.timeAt(event));
    if (x < GUTTER) break;
    if (x > limit - 1) continue;
    surface.box(color, x - 1, y - BAR_HEIGHT / 2, 2, BAR_HEIGHT);
    if (hasTexts) surface.text(theme.text, "11px", surface.fit("11px", tickText(run, event), limit - x - 8), x + 4, y);
    limit = x;
  }
}

function tickText(run: Run, event: number): string {
  const message = run.messageOf(event);
  return run.text((message === null ? run.data[event] : fieldOf(message, "content")) as number);
}

/**
 * Draws one row of operations. A label may run past the end of its bar, up to the next one, because most bars are
 * short.
 */
function drawBars(surface: Surface, scene: Scene, operations: readonly Operation[], y: number): void {
  const { loaded, viewport, theme, selection } = scene;
  let limit = surface.width;
  for (const operation of operations.toReversed()) {
    const { type, outcome, invoked, returned, deliveries } = operation;
    const [x, right] = viewport.clip(loaded.run.timeAt(invoked), loaded.run.endAt(returned));
    const isSelected = selection?.type === "operation" && selection.operation === operation;
    const hasFailed = outcome === "fail" || (outcome === "unknown" && type !== "watch");
    if (x > limit - 1 && !isSelected && !hasFailed) continue;
    const color = theme[hasFailed ? "bad" : COLORS[type]];
    surface.box(color, x, y - BAR_HEIGHT / 2, right - x, BAR_HEIGHT, isSelected ? 0.65 : 0.25);
    surface.box(isSelected ? theme.cursor : color, x, y - BAR_HEIGHT / 2, 1.5, BAR_HEIGHT);
    drawTicks(surface, scene, deliveries, y, color, false);
    const verb = type === "sent" || type === "served" ? `${VERBS[type][0]} ` : "";
    surface.text(theme.text, "11px", surface.fit("11px", verb + operationGist(operation), limit - x - 8), x + 4, y);
    limit = x;
  }
}
