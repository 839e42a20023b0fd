// The SVG line charts of the dashboard, the status page that a node serves.

import { el } from "../visualizer/page/dom.js";

export interface Line {
  readonly name: string;
  readonly color: string;
  /** The values from oldest to newest, with null for a missing sample. */
  readonly values: readonly (number | null)[];
}

const SVG = "http://www.w3.org/2000/svg";
const WIDTH = 240;
const HEIGHT = 100;

/** Draws a line chart whose legend shows the newest values. `points` is the number of samples across its width. */
export function plot(
  title: string,
  lines: readonly Line[],
  points: number,
  text: (value: number) => string,
): HTMLElement {
  const most = Math.max(...lines.flatMap(({ values }) => values.map((value) => value ?? 0)));
  const top = roundUp(most);
  const svg = document.createElementNS(SVG, "svg");
  svg.setAttribute("viewBox", `0 0 ${WIDTH} ${HEIGHT}`);
  svg.setAttribute("preserveAspectRatio", "none");
  // Screen readers get the same information from the legend.
  svg.setAttribute("aria-hidden", "true");
  for (const { color, values } of lines) {
    for (const segment of segmentsOf(values, points, top)) {
      const line = document.createElementNS(SVG, "polyline");
      line.setAttribute("points", segment);
      line.style.stroke = color;
      svg.append(line);
    }
  }
  const legend = lines.map(({ name, color, values }) => {
    const sign = el("i");
    sign.style.background = color;
    const last = values.at(-1) ?? null;
    return el("span", {}, sign, `${name} `, el("b", {}, last === null ? "–" : text(last)));
  });
  const scale = el(
    "div",
    { class: "most", "aria-hidden": "true" },
    el("span", {}, text(top)),
    el("span", {}, "last 2 min"),
  );
  return el("figure", { "aria-label": title }, el("h2", {}, title), scale, svg, el("figcaption", {}, ...legend));
}

const MIN_TOP = 10;

/** Rounds up to 10, 20, 50, 100 and so on, so that the scale is stable and does not magnify tiny values. */
function roundUp(value: number): number {
  if (value <= MIN_TOP) return MIN_TOP;
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 5, 10].find((step) => step * power >= value) as number);
}

/** Returns the SVG points of each segment between gaps, with the newest value at the right edge. */
function segmentsOf(values: readonly (number | null)[], points: number, top: number): string[] {
  const segments: string[][] = [[]];
  for (const [i, value] of values.entries()) {
    if (value === null) {
      segments.push([]);
      continue;
    }
    const x = WIDTH * (1 - (values.length - 1 - i) / (points - 1));
    const y = 2 + (HEIGHT - 4) * (1 - value / top);
    segments.at(-1)?.push(`${x.toFixed(1)},${y.toFixed(1)}`);
  }
  return segments.filter((segment) => segment.length > 0).map((segment) => segment.join(" "));
}
