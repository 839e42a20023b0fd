// Mouse and touch input for the three canvases of the visualizer's timeline view: the timeline, the overview strip and
// the log matrix.

import type { App } from "./app.js";
import { byId } from "./dom.js";
import { AXIS_HEIGHT, GUTTER } from "./timeline/lanes.js";

/** A press that moves at most this many pixels counts as a click, not a drag. */
const CLICK_PX = 4;

interface Press {
  readonly x: number;
  /** Whether the press began on the time axis, so that dragging moves the cursor. */
  readonly isScrub: boolean;
  /** The start of the visible time range when the press began. */
  readonly fromMs: number;
  moved: boolean;
}

/**
 * Handles the pointer on the timeline. Dragging on the axis moves the cursor, and dragging elsewhere pans. A click
 * selects an item or moves the cursor, and the wheel zooms.
 */
export function listenToTimeline(app: App): void {
  const { viewport } = app;
  const { canvas } = app.timeline;
  const scrub = (event: PointerEvent): void => app.go(app.run.eventAt(viewport.ms(event.offsetX)));
  let press: Press | null = null;
  canvas.addEventListener("pointerdown", (event) => {
    canvas.setPointerCapture(event.pointerId);
    canvas.focus();
    const isScrub = event.offsetY <= AXIS_HEIGHT;
    press = { x: event.offsetX, isScrub, fromMs: viewport.fromMs, moved: false };
    if (isScrub) scrub(event);
  });
  canvas.addEventListener("pointermove", (event) => {
    if (press === null) {
      const words = app.timelineTooltipAt(event.offsetX, event.offsetY);
      canvas.style.cursor = event.offsetY <= AXIS_HEIGHT ? "ew-resize" : words === null ? "grab" : "pointer";
      showTip(words, event);
      return;
    }
    if (Math.abs(event.offsetX - press.x) > CLICK_PX) press.moved = true;
    if (press.isScrub) {
      scrub(event);
    } else if (press.moved) {
      showTip(null, event);
      const ms = ((press.x - event.offsetX) / viewport.width) * viewport.spanMs;
      app.pan(press.fromMs + ms - viewport.fromMs);
    }
  });
  canvas.addEventListener("pointerup", (event) => {
    const isClick = press !== null && !press.moved && !press.isScrub;
    press = null;
    if (!isClick) return;
    const hit = app.hitAt(event.offsetX, event.offsetY);
    app.pick(hit);
    const tick = app.programEventsAt(event.offsetX, event.offsetY).at(-1);
    if (tick !== undefined) {
      app.go(tick);
    } else if (hit !== null) {
      app.go(hit.type === "message" ? hit.message.sent : hit.operation.invoked);
    } else if (event.offsetX >= GUTTER) {
      scrub(event);
    }
  });
  canvas.addEventListener("pointerleave", (event) => showTip(null, event));
  // Over the names, the wheel scrolls the lanes if they do not fit.
  const letScroll = (event: WheelEvent): void => {
    if (app.run.hasPrograms && event.offsetX < GUTTER) event.stopImmediatePropagation();
  };
  canvas.addEventListener("wheel", letScroll, { passive: true });
  onWheel(canvas, (event) => {
    const isSideways = Math.abs(event.deltaX) > Math.abs(event.deltaY);
    const delta = isSideways ? event.deltaX : event.deltaY;
    if (isSideways || event.shiftKey) {
      app.pan((delta / viewport.width) * viewport.spanMs);
    } else {
      app.zoom(1.0015 ** delta, viewport.ms(Math.max(GUTTER, event.offsetX)));
    }
  });
}

/** Shows a tooltip beside the pointer, or hides it if `words` is null. */
function showTip(words: string | null, event: MouseEvent): void {
  const tip = byId("tip");
  tip.textContent = words;
  tip.hidden = words === null;
  const left = Math.min(event.clientX + 14, window.innerWidth - tip.offsetWidth - 8);
  const top = Math.min(event.clientY + 16, window.innerHeight - tip.offsetHeight - 8);
  tip.style.transform = `translate(${left}px, ${top}px)`;
}

function onWheel(canvas: HTMLCanvasElement, act: (event: WheelEvent) => void): void {
  const listener = (event: WheelEvent): void => {
    event.preventDefault();
    act(event);
  };
  canvas.addEventListener("wheel", listener, { passive: false });
}

/** Centres the timeline on the point of the overview strip that the user presses. */
export function listenToOverview(app: App): void {
  const { canvas } = app.overview;
  const move = (event: PointerEvent): void => {
    const part = (event.offsetX - GUTTER) / (app.overview.width - GUTTER - 8);
    const ms = Math.max(0, Math.min(1, part)) * app.run.endMs;
    const half = app.viewport.spanMs / 2;
    app.viewport.show(ms - half, ms + half);
    app.go(app.run.eventAt(ms));
  };
  canvas.addEventListener("pointerdown", (event) => {
    canvas.setPointerCapture(event.pointerId);
    move(event);
  });
  canvas.addEventListener("pointermove", (event) => {
    if (event.buttons === 1) move(event);
  });
}

export function listenToMatrix(app: App): void {
  const { canvas } = app.logMatrix;
  canvas.addEventListener("pointermove", (event) => showTip(app.matrixTooltipAt(event.offsetX, event.offsetY), event));
  canvas.addEventListener("pointerleave", (event) => showTip(null, event));
  onWheel(canvas, (event) => app.scrollMatrix(-Math.sign(event.deltaX || event.deltaY) * 2));
}
