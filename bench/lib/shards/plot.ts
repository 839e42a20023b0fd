// The chart of the benchmark `shards --plot`.

import { grouped } from "../figures.js";

export interface ScalingPoint {
  readonly groups: number;
  readonly perSecond: number;
  /** The throughput that linear scaling would give. */
  readonly linear: number;
}

const WIDTH = 640;
const HEIGHT = 380;
const LEFT = 80;
const RIGHT = 600;
const TOP = 56;
const BOTTOM = 324;
const COLOR = "#1f6feb";

/** Draws throughput over the number of shard groups as SVG, with linear axes. */
export function plotScaling(points: readonly ScalingPoint[]): string {
  const last = points.at(-1) as ScalingPoint;
  const highest = Math.max(last.linear, last.perSecond);
  const step = 10 ** Math.floor(Math.log10(highest));
  const steps = Math.ceil(highest / step);
  const x = (groups: number): number => Math.round(LEFT + ((RIGHT - LEFT) * groups) / last.groups);
  const y = (perSecond: number): number => Math.round(BOTTOM - ((BOTTOM - TOP) * perSecond) / (steps * step));
  const text = (atX: number, atY: number, anchor: string, content: string, more = ""): string =>
    `<text x="${atX}" y="${atY}" text-anchor="${anchor}"${more}>${content}</text>`;
  const line = (value: (point: ScalingPoint) => number, style: string): string =>
    `<polyline fill="none" ${style} points="${points.map((point) => `${x(point.groups)},${y(value(point))}`).join(" ")}"/>`;
  const grid = Array.from({ length: steps + 1 }, (_, i) => i * step).flatMap((value) => [
    `<path d="M${LEFT} ${y(value)}H${RIGHT}" stroke="#ddd"/>`,
    text(LEFT - 8, y(value) + 4, "end", grouped(value)),
  ]);
  const marks = points.flatMap(({ groups, perSecond }) => [
    `<circle cx="${x(groups)}" cy="${y(perSecond)}" r="4" fill="${COLOR}"/>`,
    text(x(groups), BOTTOM + 20, "middle", `${groups}`),
  ]);
  const elements = [
    `<rect width="${WIDTH}" height="${HEIGHT}" fill="#fff"/>`,
    text(LEFT, 30, "start", "Puts a second (simulated)", ' font-size="16" font-weight="bold"'),
    text(RIGHT - 110, 30, "end", "● sharded store", ` fill="${COLOR}"`),
    text(RIGHT, 30, "end", "- - - linear", ' fill="#666"'),
    ...grid,
    line(({ linear }) => linear, 'stroke="#666" stroke-dasharray="5 4"'),
    line(({ perSecond }) => perSecond, `stroke="${COLOR}" stroke-width="2"`),
    ...marks,
    text((LEFT + RIGHT) / 2, BOTTOM + 44, "middle", "groups of three machines"),
  ];
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${HEIGHT}" width="${WIDTH}" font-family="sans-serif" font-size="13">`;
  return `${[svg, ...elements, "</svg>"].join("\n")}\n`;
}
