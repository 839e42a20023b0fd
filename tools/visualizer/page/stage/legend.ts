// The legend of the visualizer's animated view.

import { el, fill } from "../dom.js";
import { MESSAGE_CLASSES } from "../message-text.js";
import { CLASS_NAMES, SHAPES } from "./labels.js";
import { svg } from "./svg.js";

const SIGN = { viewBox: "-13 -13 26 26", width: 20, height: 20, "aria-hidden": "true" };

/** Renders the legend of the message shapes, and of the marks for faults. */
export function showLegend(box: HTMLElement): void {
  fill(
    box,
    ...MESSAGE_CLASSES.map((name) => item(CLASS_NAMES[name], "dot", "shape", SHAPES[name], name)),
    item("hollow: an answer", "dot reply", "shape", SHAPES.client, "client"),
    item("lost", "dot lost", "cross", "M-9 -9L9 9M9 -9L-9 9", "bad"),
    item("cut link", "link cut", "gap", "M-5 -10V10M5 -10V10", "bad"),
  );
}

/** The classes are those of the picture, so that the same styles apply. `color` is a name in theme.ts. */
function item(text: string, groupClass: string, pathClass: string, d: string, color: string): HTMLElement {
  const path = svg("path", { class: pathClass, d });
  const group = svg("g", { class: groupClass, style: `--paint: var(--${color})` }, path);
  return el("span", {}, svg("svg", SIGN, group), text);
}
