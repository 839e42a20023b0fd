// The minimap of the visualizer's timeline view.

import { lowerBound } from "../../../../runtime/index.js";
import { RoleCode } from "../../../../sim/internal.js";
import type { Surface } from "../draw.js";
import { GUTTER } from "./lanes.js";
import type { Scene } from "../scene.js";
import { termColor } from "../theme.js";

/**
 * Draws the whole run as a strip: its activity, leaders, faults and violations, with a frame around the visible range.
 */
export function drawOverview(surface: Surface, scene: Scene): void {
  const { theme, loaded, viewport, cursor } = scene;
  const { run, states } = loaded;
  const { height } = surface;
  const width = surface.width - GUTTER - 8;
  const x = (ms: number): number => GUTTER + (run.endMs === 0 ? 0 : (ms / run.endMs) * width);
  const stretch = (color: string, fromMs: number, toMs: number, y: number, alpha = 1): void =>
    surface.box(color, x(fromMs), y, Math.max(1.5, x(toMs) - x(fromMs)), 3, alpha);
  surface.box(theme.background, 0, 0, surface.width, height);
  surface.box(theme.panel, GUTTER, 2, width, height - 4);
  drawActivity(surface, scene, width);
  for (const { fromMs, toMs } of loaded.visible.faults) stretch(theme.fault, fromMs, toMs, height - 5, 0.55);
  for (const { role, isUp, term, fromMs, toMs } of states.spans.flat()) {
    if (role === RoleCode.leader && isUp && loaded.visible.showsStore) stretch(termColor(theme, term), fromMs, toMs, 3);
  }
  for (const event of run.marks.violation) surface.box(theme.bad, x(run.timeAt(event)) - 1, 2, 2.5, height - 4);
  const from = x(Math.max(0, viewport.fromMs));
  const to = Math.max(from + 3, x(Math.min(run.endMs, viewport.toMs)));
  surface.box(theme.cursor, from, 2, to - from, height - 4, 0.08);
  surface.line(theme.dim, 1, [from, 2.5, to, 2.5, to, height - 2.5, from, height - 2.5, from, 2.5]);
  if (run.length > 0) surface.box(theme.cursor, x(run.timeAt(cursor)) - 0.75, 1, 1.5, height - 2);
}

/** Draws a histogram of the events, in columns that are two pixels wide. */
function drawActivity(surface: Surface, { theme, loaded }: Scene, width: number): void {
  const { run } = loaded;
  const columns = Math.max(1, Math.floor(width / 2));
  const { showsStore, programEvents } = loaded.visible;
  const ends = Array.from({ length: columns }, (_, i) => lowerBound(run.time, ((i + 1) / columns) * run.endMs));
  ends[columns - 1] = run.length;
  // If a test's programs never use the store, only their own events are counted.
  const totals = showsStore ? ends : ends.map((end) => lowerBound(programEvents, end));
  const counts = totals.map((total, i) => total - (totals[i - 1] ?? 0));
  const most = Math.max(1, ...counts);
  for (const [i, count] of counts.entries()) {
    const height = Math.sqrt(count / most) * (surface.height - 16);
    surface.box(theme.heartbeat, GUTTER + i * 2, surface.height - 6 - height, 1.6, height, 0.6);
  }
}
