// Draws the lanes of the servers and clients in the visualizer's timeline view.

import { bisect } from "../../../../runtime/index.js";
import { EventKind, RoleCode } from "../../../../sim/internal.js";
import type { Surface } from "../draw.js";
import type { Operation } from "../run.js";
import type { Scene } from "../scene.js";
import type { Span } from "../state.js";
import { termColor } from "../theme.js";
import { termText } from "../format.js";

/** The thickness of a server's line by role: follower, pre-candidate, candidate, leader. */
const THICKNESS = [2, 5, 5, 10] as const;

/**
 * Draws each server's line. Its thickness shows the role, and its colour the term. It is dashed while the server is
 * paused, and absent while it is down.
 */
export function drawServers(surface: Surface, scene: Scene): void {
  const { viewport, loaded, theme, lanes } = scene;
  for (const [server, spans] of loaded.states.spans.entries()) {
    const y = lanes.y(server);
    surface.box(theme.line, viewport.left, y - 0.5, viewport.width, 1);
    let lastRight = -Infinity;
    const first = bisect(0, spans.length, (i) => (spans[i] as Span).toMs >= viewport.fromMs);
    for (const span of spans.slice(first)) {
      if (span.fromMs > viewport.toMs) break;
      const [x, right] = viewport.clip(span.fromMs, span.toMs);
      // Skip spans that are too narrow to see, except a leader's.
      if (right - lastRight < 0.4 && span.role !== RoleCode.leader) continue;
      if (span.isUp) drawSpan(surface, span, x, Math.max(right - x, 0.8), y, scene);
      lastRight = right;
    }
  }
  const { run } = loaded;
  for (const event of run.marks.fault) {
    if (run.kind[event] !== EventKind.crash) continue;
    surface.cross(theme.bad, 2.2, viewport.x(run.timeAt(event)), lanes.y(run.a[event] as number), 5);
  }
}

function drawSpan(surface: Surface, span: Span, x: number, width: number, y: number, { theme, loaded }: Scene): void {
  const { role, term, isPaused } = span;
  const color = termColor(theme, term);
  const thickness = THICKNESS[role] ?? 2;
  const top = y - thickness / 2;
  const bottom = y + thickness / 2;
  const right = x + width;
  if (isPaused) {
    surface.line(color, thickness, [x, y, right, y], 1, [3, 4]);
    if (width > 48) surface.text(theme.dim, "11px", "paused", x + 5, y - 10);
  } else if (role === RoleCode.precandidate || role === RoleCode.candidate) {
    const dashes = role === RoleCode.precandidate ? [2, 2] : [];
    // A candidate's bar is hollow.
    surface.line(color, 1.2, [x, top, right, top, right, bottom, x, bottom, x, top], 1, dashes);
  } else {
    surface.box(color, x, top, width, thickness, role === RoleCode.follower ? 0.75 : 1);
    if (role === RoleCode.leader && width > 48) {
      surface.text(theme["on-term"], "600 9px", termText(loaded.run.plan, term), Math.max(x, 68) + 5, y + 0.5);
    }
  }
}

/**
 * Draws the clients' operations. It highlights the first one that violates linearizability, and those that contradict
 * it.
 */
export function drawClients(surface: Surface, scene: Scene): void {
  const { viewport, loaded, lanes } = scene;
  const height = Math.max(2, Math.min(13, lanes.rowHeight - 3));
  const rows = loaded.visible.operations.flatMap((lane, client) =>
    lane.map((index, row) => ({ index, y: lanes.rowY(client, row) - height / 2 })),
  );
  for (const { index, y } of rows) {
    let lastRight = -Infinity;
    for (const operation of index.within(viewport.fromMs, viewport.toMs) ?? []) {
      const { run } = loaded;
      const [x, right] = viewport.clip(run.timeAt(operation.invoked), run.endAt(operation.returned));
      const isMarked = frameOf(operation, scene) !== null;
      if (right - lastRight < 1 && !isMarked) continue;
      lastRight = right;
      drawOperation(surface, operation, x, y, Math.max(right - x - 0.6, 1.4), height, scene);
    }
  }
}

/** Returns the colour of a highlighted operation's frame, or null if the operation is not highlighted. */
function frameOf(operation: Operation, { loaded, selection, theme }: Scene): string | null {
  if (selection?.type === "operation" && selection.operation === operation) return theme.cursor;
  const { illegal } = loaded.run.record;
  const isIllegal = illegal?.operation === operation.invoked || illegal?.others.includes(operation.invoked) === true;
  return isIllegal ? theme.bad : null;
}

function drawOperation(
  surface: Surface,
  operation: Operation,
  x: number,
  y: number,
  width: number,
  height: number,
  scene: Scene,
): void {
  const { theme, selection, loaded } = scene;
  const { name, key, argument, outcome, invoked } = operation;
  const isIllegal = loaded.run.record.illegal?.operation === invoked;
  const isKnown = outcome === "ok";
  const frame = frameOf(operation, scene);
  const alpha = (selection?.type === "operation" && frame === null ? 0.35 : 1) * (isKnown || isIllegal ? 1 : 0.55);
  const color = isIllegal ? theme.bad : isKnown ? theme.operation : theme.unknown;
  surface.box(color, x, y, width, height, alpha);
  const right = x + width;
  const bottom = y + height;
  if (frame !== null) surface.line(frame, 1.6, [x, y, right, y, right, bottom, x, bottom, x, y]);
  if (width < 26 || height < 8) return;
  const font = height < 11 ? "9px" : "10px";
  const text = surface.fit(font, `${name} ${key} ${argument}`.trim(), width - 6);
  surface.text(isIllegal ? "#ffffff" : theme["on-term"], font, text, x + 3, y + height / 2 + 0.5);
}
