// Draws the messages in the visualizer's timeline view: as arrows between lanes, or as a histogram if they are many.

import type { Surface } from "../draw.js";
import type { Message } from "../run.js";
import type { Scene } from "../scene.js";
import { classOf, MESSAGE_CLASSES } from "../message-text.js";

/** More arrows than this are unreadable, so the timeline draws a histogram of the messages instead. */
const MOST_ARROWS = 1000;
const COLUMN_PX = 3;

/** Returns the messages to draw as arrows, or null if too many are in view. */
export function arrowsOf({ loaded, viewport, lanes }: Scene): Message[] | null {
  const messages = lanes.areServersFolded ? loaded.visible.tcpMessages : loaded.visible.messages;
  return messages.within(viewport.fromMs, viewport.toMs, MOST_ARROWS);
}

export function drawMessages(surface: Surface, scene: Scene): void {
  const arrows = arrowsOf(scene);
  // The chain has the messages that the selected operation caused.
  const chain = scene.selection?.type === "operation" ? scene.selection.chain.messages : null;
  const picked = scene.selection?.type === "message" ? scene.selection.message : null;
  if (arrows === null) {
    if (!scene.lanes.areServersFolded) drawColumns(surface, scene);
  } else {
    const alpha = chain || picked ? 0.18 : arrows.length > 500 ? 0.5 : arrows.length > 150 ? 0.7 : 0.9;
    for (const message of arrows) if (!chain?.has(message)) drawArrow(surface, scene, message, 1.1, alpha);
  }
  for (const message of chain ?? []) drawArrow(surface, scene, message, 2.2);
  if (picked) {
    drawArrow(surface, scene, picked, 2.8);
    const other = scene.loaded.run.messages[picked.request ?? picked.reply ?? -1];
    if (other) drawArrow(surface, scene, other, 1.6);
  }
}

function drawArrow(surface: Surface, scene: Scene, message: Message, thickness: number, alpha = 1): void {
  const { loaded, viewport, theme, lanes } = scene;
  const { run } = loaded;
  const { sent, isLost, ends } = message;
  if (lanes.areServersFolded && !run.isTcp(message)) return;
  const color = isLost ? theme.bad : theme[run.isTcp(message) ? "vote" : classOf(run, message)];
  const x1 = viewport.x(run.timeAt(sent));
  const [y1, toY] = lanes.arrowYs(message);
  // A lost message ends in a cross partway along its path.
  const part = isLost ? 0.55 : 1;
  const dx = (viewport.x(run.endAt(message.ends[0])) - x1) * part;
  const dy = (toY - y1) * part;
  const x2 = x1 + dx;
  const y2 = y1 + dy;
  surface.line(color, thickness, [x1, y1, x2, y2], alpha, message.request === null ? [] : [4, 3]);
  if (isLost) {
    surface.cross(color, 1.6, x2, y2, 3 + thickness, alpha);
  } else if (ends.length > 0) {
    drawHead(surface.context, x2, y2, Math.atan2(dy, dx), 4 + thickness * 1.3);
  }
}

/** Draws an arrowhead in the colour of the last line that was drawn. */
function drawHead(context: CanvasRenderingContext2D, x: number, y: number, angle: number, size: number): void {
  context.fillStyle = context.strokeStyle;
  context.beginPath();
  context.moveTo(x, y);
  for (const side of [angle - 0.36, angle + 0.36]) context.lineTo(x - size * Math.cos(side), y - size * Math.sin(side));
  context.fill();
}

/**
 * Draws a histogram of sent messages above each server's line, stacked by class. Heights grow with the square root of
 * the count.
 */
function drawColumns(surface: Surface, { loaded, viewport, theme, lanes }: Scene): void {
  const columns = Math.ceil(viewport.width / COLUMN_PX);
  const columnMs = viewport.spanMs / columns;
  // Columns are aligned to fixed times, so that they do not flicker while the view pans.
  const first = Math.floor(viewport.fromMs / columnMs);
  const stacks = Array.from({ length: loaded.run.record.servers * (columns + 1) }, (_, i) => {
    const server = Math.floor(i / (columns + 1));
    const fromMs = (first + (i % (columns + 1))) * columnMs;
    const counts = loaded.visible.countSent(server, fromMs, fromMs + columnMs);
    return { server, fromMs, counts, total: counts.reduce((sum, n) => sum + n, 0) };
  });
  const most = stacks.reduce((sum, { total }) => Math.max(sum, total), 1);
  const room = Math.max(2, lanes.serverHeight / 2 - 9);
  const colors = [...MESSAGE_CLASSES, "bad" as const].map((name) => theme[name]);
  for (const { server, fromMs, counts, total } of stacks) {
    const height = Math.max(1.5, Math.sqrt(total / most) * room);
    let y = lanes.y(server) - 7;
    for (const [kind, n] of counts.entries()) {
      if (n === 0) continue;
      const part = (n / total) * height;
      y -= part;
      surface.box(colors[kind] as string, viewport.x(fromMs), y, COLUMN_PX - 0.6, part, 0.85);
    }
  }
}
