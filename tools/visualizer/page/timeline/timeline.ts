// The main canvas of the visualizer's timeline view: a space-time diagram of a recorded run, with time from left to
// right and one lane for each client and server.

import { seconds } from "../../../../runtime/index.js";
import { EventKind, RoleCode } from "../../../../sim/internal.js";
import type { Surface } from "../draw.js";
import { drawClients, drawServers } from "./timeline-lanes.js";
import { drawMessages } from "./timeline-messages.js";
import { drawProgramNames, drawPrograms } from "./timeline-programs.js";
import { AXIS_HEIGHT, FAULT_ROW, GUTTER } from "./lanes.js";
import type { Scene } from "../scene.js";
import { tickStep } from "./viewport.js";
import { termText } from "../format.js";

/** Draws the timeline: axis, faults, lanes, messages, marks and cursor. */
export function drawTimeline(surface: Surface, scene: Scene): void {
  const { theme, viewport, lanes } = scene;
  const { context, width } = surface;
  viewport.left = GUTTER;
  viewport.width = width - GUTTER - 8;
  surface.box(theme.background, 0, 0, width, lanes.height);
  drawFaultBands(surface, scene);
  drawGrid(surface, scene);
  context.save();
  context.beginPath();
  context.rect(GUTTER, AXIS_HEIGHT, width - GUTTER, lanes.height - AXIS_HEIGHT);
  context.clip();
  if (!lanes.areServersFolded) drawServers(surface, scene);
  if (scene.loaded.run.hasPrograms) {
    drawPrograms(surface, scene);
  } else {
    drawClients(surface, scene);
  }
  drawMessages(surface, scene);
  drawMarks(surface, scene);
  drawFaultLabels(surface, scene);
  context.restore();
  drawLabels(surface, scene);
  drawProgramNames(surface, scene);
  drawCursor(surface, scene);
}

function drawGrid(surface: Surface, { theme, viewport, lanes, caption }: Scene): void {
  const step = tickStep(viewport.spanMs, viewport.width, 84);
  const digits = Math.max(0, Math.min(4, 3 - Math.floor(Math.log10(step))));
  for (let ms = Math.ceil(viewport.fromMs / step) * step; ms <= viewport.toMs; ms += step) {
    const x = Math.round(viewport.x(ms)) + 0.5;
    if (x < GUTTER) continue;
    surface.line(theme.line, 1, [x, AXIS_HEIGHT - 5, x, lanes.height]);
    const text = `${seconds(Math.abs(ms) < 1e-9 ? 0 : ms, digits)} s`;
    const isClear = x < surface.width - 22 && (caption === "" || x > GUTTER + 22);
    if (isClear) surface.text(theme.dim, "11px", text, x, AXIS_HEIGHT / 2 - 1, "center");
  }
}

function drawFaultBands(surface: Surface, { theme, viewport, loaded, lanes }: Scene): void {
  for (const { fault, fromMs, toMs } of loaded.visible.faultsWithin(viewport)) {
    const [x, right] = viewport.clip(fromMs, toMs);
    const width = Math.max(2, right - x);
    // A fault that names servers or clients shades their lanes. Any other fault shades all lanes, more faintly.
    const isAimed = fault.servers.length > 0;
    for (const actor of isAimed ? fault.servers : loaded.states.spans.keys()) {
      if (actor >= 0 && lanes.areServersFolded) continue;
      const [top, height] = lanes.band(actor);
      surface.box(theme.fault, x, top, width, height, isAimed ? 0.13 : 0.05);
    }
  }
}

function drawFaultLabels(surface: Surface, { theme, viewport, loaded }: Scene): void {
  for (const { fault, row, fromMs, toMs, isLabelled } of loaded.visible.faultsWithin(viewport)) {
    const [x, right] = viewport.clip(fromMs, toMs);
    const width = Math.max(2, right - x);
    const y = AXIS_HEIGHT + row * FAULT_ROW + 2;
    surface.box(theme.fault, x, y, width, FAULT_ROW - 3, 0.28);
    surface.box(theme.fault, x, y, Math.min(2, width), FAULT_ROW - 3);
    const label = isLabelled ? surface.fit("11px", fault.text, width - 9) : "";
    surface.text(theme.text, "11px", label, x + 6, y + (FAULT_ROW - 3) / 2 + 0.5);
  }
}

function drawMarks(surface: Surface, { theme, viewport, loaded, matches, divergence, lanes }: Scene): void {
  const { run } = loaded;
  const xOf = (event: number): number => viewport.x(run.timeAt(event));
  for (const event of run.marks.violation) {
    const x = xOf(event);
    surface.line(theme.bad, 1.5, [x, AXIS_HEIGHT, x, lanes.height]);
    if (run.kind[event] !== EventKind.violation || x < GUTTER || x > surface.width) continue;
    if (run.hasPrograms) {
      surface.tag(theme.bad, theme.background, "failure", x, lanes.height - 18, x);
    } else {
      surface.tag(theme.bad, theme.background, "violation", x, lanes.height - 18, GUTTER);
    }
  }
  if (divergence !== null && divergence < run.length) {
    const x = xOf(divergence);
    surface.line(theme.diverge, 1.5, [x, AXIS_HEIGHT, x, lanes.height], 1, [5, 4]);
  }
  for (const x of new Set(matches.map((event) => Math.round(xOf(event))))) {
    if (x >= GUTTER && x <= surface.width) surface.box(theme.cursor, x, lanes.top - 4, 1.5, 5);
  }
}

function drawLabels(surface: Surface, { theme, loaded, cursor, caption, lanes }: Scene): void {
  surface.text(theme.diverge, "600 11px", caption, 12, AXIS_HEIGHT / 2 - 1);
  const every = Math.ceil(11 / lanes.rowHeight);
  for (let client = 0; client < loaded.run.record.clients && !loaded.run.hasPrograms; client += every) {
    surface.text(theme.dim, "11px", every === 1 ? `client ${client}` : `c${client}`, 12, lanes.rowY(client, 0));
  }
  if (lanes.areServersFolded) return;
  const isRoomy = lanes.serverHeight > 30;
  for (const [server, { isUp, isPaused, role, term }] of loaded.states.at(cursor).entries()) {
    const y = lanes.y(server);
    const name = `S${server}${isUp && role === RoleCode.leader ? " ★" : ""}`;
    surface.text(theme.text, "600 13px", name, 12, isRoomy ? y - 6 : y);
    const health = isUp ? (isPaused ? "paused" : termText(loaded.run.plan, term)) : "down";
    if (isRoomy) surface.text(theme.dim, "11px", health, 12, y + 9);
  }
}

function drawCursor(surface: Surface, { theme, viewport, loaded, cursor, lanes }: Scene): void {
  const ms = loaded.run.timeAt(cursor);
  const x = viewport.x(ms);
  if (loaded.run.length === 0 || x < GUTTER - 1 || x > surface.width) return;
  surface.line(theme.cursor, 1, [x, AXIS_HEIGHT - 4, x, lanes.height]);
  surface.tag(theme.cursor, theme.background, `${seconds(ms, 4)} s`, x, 2, GUTTER);
}
