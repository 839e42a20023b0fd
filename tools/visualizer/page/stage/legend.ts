// The legend of the visualizer's animated view.

import { el, fill } from "../dom.js";
import { MESSAGE_CLASSES } from "../message-text.js";
import { CLASS_NAMES, SHAPES } from "./labels.js";
import { svg } from "./svg.js";

const SIGN = { viewBox: "-13 -13 26 26", width: 20, height: 20, "aria-hidden": "true" };

/** Renders the legend of the message shapes, and of the marks for faults. */
export function showLegend(box: HTMLElement): void {
  const shape = (name: string, d: string): SVGElement =>
    svg("g", { class: `dot ${name}` }, svg("path", { class: "shape", d }));
  const items = MESSAGE_CLASSES.map((name) => {
    return el("span", {}, svg("svg", SIGN, shape(`${name} request`, SHAPES[name])), CLASS_NAMES[name]);
  });
  const reply = svg("svg", SIGN, shape("client reply", SHAPES.client));
  const lost = svg(
    "svg",
    SIGN,
    svg("g", { class: "dot lost" }, svg("path", { class: "cross", d: "M-9 -9L9 9M9 -9L-9 9" })),
  );
  const cut = svg(
    "svg",
    SIGN,
    svg("g", { class: "link cut" }, svg("path", { class: "gap", d: "M-5 -10V10M5 -10V10" })),
  );
  fill(
    box,
    ...items,
    el("span", {}, reply, "hollow: an answer"),
    el("span", {}, lost, "lost"),
    el("span", {}, cut, "cut link"),
  );
}
