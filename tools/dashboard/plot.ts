import { el } from "../inspector/page/dom.js";

export interface Line {
  readonly name: string;
  readonly color: string;
  /** The oldest first; null where nothing was measured. */
  readonly values: readonly (number | null)[];
}

const SVG = "http://www.w3.org/2000/svg";
const [WIDTH, HEIGHT] = [240, 100];

/** A plot with its legend, which also says the newest values; `points` is how many fit into its width. */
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
  // The legend says it in words.
  svg.setAttribute("aria-hidden", "true");
  for (const { color, values } of lines) {
    for (const part of partsOf(values, points, top)) {
      const line = document.createElementNS(SVG, "polyline");
      line.setAttribute("points", part);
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

const LEAST_TOP = 10;

/** The next of 10, 20, 50, 100, ...: the scale must not move with every value, nor make much of little. */
function roundUp(value: number): number {
  if (value <= LEAST_TOP) return LEAST_TOP;
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 5, 10].find((step) => step * power >= value) as number);
}

/** The points of each stretch without a gap, the newest value at the right edge. */
function partsOf(values: readonly (number | null)[], points: number, top: number): string[] {
  const parts: string[][] = [[]];
  for (const [i, value] of values.entries()) {
    if (value === null) {
      parts.push([]);
      continue;
    }
    const x = WIDTH * (1 - (values.length - 1 - i) / (points - 1));
    const y = 2 + (HEIGHT - 4) * (1 - value / top);
    parts.at(-1)?.push(`${x.toFixed(1)},${y.toFixed(1)}`);
  }
  return parts.filter((part) => part.length > 0).map((part) => part.join(" "));
}
