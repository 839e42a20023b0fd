// Hit testing for the visualizer's timeline view: finds what is under the pointer. A program is a process of a user's
// test, which has a lane in place of a client.

import { GUTTER, LIFE_ROW, OUTPUT_ROW, TCP_ROW } from "./lanes.js";
import type { Message, Operation } from "../run.js";
import type { Scene } from "../scene.js";
import { arrowsOf } from "./timeline-messages.js";

/** A point within this many pixels of a message's line hits the message. */
const NEAR_PX = 5;
/** In a program's lane, the label that follows a short bar counts as part of it. */
const LABEL_PX = 80;

export type Hit =
  | { readonly type: "message"; readonly message: Message }
  | { readonly type: "operation"; readonly operation: Operation };

/** Returns the operation or message at a point of the timeline, or null if there is none. */
export function hitTest(x: number, y: number, scene: Scene): Hit | null {
  if (x < GUTTER) return null;
  const operation = operationAt(x, y, scene);
  if (operation) return { type: "operation", operation };
  const message = messageAt(x, y, scene) ?? writeAt(x, y, scene);
  return message && { type: "message", message };
}

/**
 * Returns the events whose ticks are at a point of a program's lane: its starts and exits, output, or a watch's
 * deliveries.
 */
export function programEventsAt(x: number, y: number, scene: Scene): number[] {
  const { viewport, loaded, lanes } = scene;
  // `clientAt` returns -1 - c for client c, and this converts it back to an index.
  const program = loaded.visible.programs[-1 - (lanes.clientAt(y) ?? 0)];
  const row = lanes.rowAt(y);
  const events =
    row === LIFE_ROW ? program?.life : row === OUTPUT_ROW ? program?.output : operationAt(x, y, scene)?.deliveries;
  return (events ?? []).filter((event) => Math.abs(viewport.x(loaded.run.timeAt(event)) - x) < NEAR_PX);
}

function operationAt(x: number, y: number, { viewport, loaded, lanes }: Scene): Operation | null {
  const client = lanes.clientAt(y);
  if (client === null) return null;
  const row = loaded.visible.operations[-1 - client]?.[lanes.rowAt(y)];
  const found = row?.within(viewport.ms(x - (loaded.run.hasPrograms ? LABEL_PX : 2)), viewport.ms(x + 2)) ?? [];
  return found.at(-1) ?? null;
}

/** Returns the TCP message whose text is at a point. */
function writeAt(x: number, y: number, { viewport, loaded: { run, visible }, lanes }: Scene): Message | null {
  const writes = lanes.rowAt(y) === TCP_ROW ? visible.programs[-1 - (lanes.clientAt(y) ?? 0)]?.writes : null;
  const event = writes?.findLast((each) => run.timeAt(each) <= viewport.ms(x + 2));
  return event !== undefined && run.timeAt(event) >= viewport.ms(x - LABEL_PX) ? run.messageOf(event) : null;
}

function messageAt(x: number, y: number, scene: Scene): Message | null {
  const { viewport, loaded, lanes } = scene;
  const picked =
    scene.selection?.type === "operation" && !lanes.areServersFolded ? [...scene.selection.chain.messages] : [];
  let best: Message | null = null;
  let bestDistance = NEAR_PX;
  for (const message of [...(arrowsOf(scene) ?? []), ...picked]) {
    const x1 = viewport.x(loaded.run.timeAt(message.sent));
    const x2 = viewport.x(loaded.run.endAt(message.ends[0]));
    if (x < Math.min(x1, x2) - NEAR_PX || x > Math.max(x1, x2) + NEAR_PX) continue;
    const [y1, y2] = lanes.arrowYs(message);
    const distance = distanceTo(x, y, x1, y1, x2, y2);
    if (distance < bestDistance) {
      best = message;
      bestDistance = distance;
    }
  }
  return best;
}

/** Returns the distance from the point (x, y) to the line segment from (x1, y1) to (x2, y2). */
function distanceTo(x: number, y: number, x1: number, y1: number, x2: number, y2: number): number {
  const dx = x2 - x1;
  const dy = y2 - y1;
  const length = dx * dx + dy * dy;
  const part = length === 0 ? 0 : Math.max(0, Math.min(1, ((x - x1) * dx + (y - y1) * dy) / length));
  return Math.hypot(x - x1 - part * dx, y - y1 - part * dy);
}
