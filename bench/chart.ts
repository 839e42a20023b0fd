// Draws the benchmarks' ratios of kvraft to etcd and SQLite on a logarithmic axis. It reads them from the tables of the
// performance page and of bench/README.md, so that each figure has one home.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { ROOT } from "./lib/package.js";

const PAGES = ["docs/reference/performance.md", "bench/README.md"];
const CHART = join(ROOT, "docs/reference/ratios.svg");
/**
 * For each section of the pages, its title in the chart and the number of columns that name a row. If a table also
 * compares other systems, `suffix` ends the names of the rows to draw.
 */
const SECTIONS = [
  { heading: "Puts and gets", title: "The Clerk against etcd's Go client", nameColumns: 2 },
  { heading: "Mixed loads", title: "YCSB against etcd", nameColumns: 2 },
  { heading: "Locks, transactions and watches", title: "Coordination against etcd", nameColumns: 2 },
  { heading: "Mass expiry", title: "Mass expiry against etcd", nameColumns: 2 },
  { heading: "The etcd port", title: "The etcd port against etcd", nameColumns: 2 },
  { heading: "The embedded store", title: "openStore against SQLite", nameColumns: 1 },
  { heading: "Mixed loads in one process", title: "YCSB on openStore against SQLite", nameColumns: 2 },
  { heading: "A shared store", title: "A shared store against SQLite", nameColumns: 1, suffix: " / SQLite" },
];
const TICKS = [1 / 30, 1 / 10, 1 / 3, 1, 3, 10, 30];
const WIDTH = 820;
const ROW_HEIGHT = 18;
const TOP = 44;
const X_OF_ONE = 550;
const PIXELS_PER_DECADE = 140;

interface Ratio {
  readonly name: string;
  readonly value: number;
  readonly from: number;
  readonly to: number;
}

/** Returns the ratios of a section's table. Those of times and sizes are inverted, so that higher is always better. */
function ratiosIn(section: string, nameColumns: number): Ratio[] {
  // A table of settings may come before that of the figures.
  const table = section.split("\n\n").find((block) => /^\|.*\| ratio/.test(block)) ?? "";
  const lines = table.split("\n").filter((line) => line.startsWith("|"));
  const [header = [], , ...rows] = lines.map((line) =>
    line
      .slice(1)
      .split("|")
      .map((cell) => cell.trim()),
  );
  const column = header.findIndex((name) => name.startsWith("ratio"));
  if (column < 0) throw new Error(`a section of ${PAGES.join(" or ")} lacks its column of ratios`);
  return rows.map((cells) => {
    const name = cells.slice(0, nameColumns).join(": ");
    const isCost = /^(ms|MB) /.test(name);
    const figures = (cells[column]?.match(/[\d.]+/g) ?? []).map(Number);
    const [value = NaN, from = value, to = value] = figures.map((figure) => (isCost ? 1 / figure : figure));
    return { name, value, from, to };
  });
}

const xOf = (ratio: number): number => Math.round(X_OF_ONE + PIXELS_PER_DECADE * Math.log10(ratio));

function drawRatio({ name, value, from, to }: Ratio, y: number): string[] {
  const colour = value < 1 ? "#c2410c" : "#1d4ed8";
  return [
    `<text x="24" y="${y + 4}">${name}</text>`,
    `<path d="M${xOf(1 / 40)} ${y}H${WIDTH - 12}" stroke="#eee"/>`,
    `<path d="M${xOf(from)} ${y}H${xOf(to)}" stroke="${colour}" stroke-width="3"/>`,
    `<circle cx="${xOf(value)}" cy="${y}" r="4" fill="${colour}"/>`,
  ];
}

function draw(page: string): string {
  const rows: string[] = [];
  let y = TOP;
  for (const { heading, title, nameColumns, suffix = "" } of SECTIONS) {
    // If both pages have the heading, each has some of the table's rows.
    const sections = page.split(/^#+ /m).filter((text) => text.startsWith(`${heading}\n`));
    if (sections.length === 0) throw new Error(`neither ${PAGES.join(" nor ")} has the section "${heading}"`);
    y += ROW_HEIGHT + 4;
    rows.push(`<text x="12" y="${y + 4}" font-weight="bold">${title}</text>`);
    for (const ratio of sections.flatMap((section) => ratiosIn(section, nameColumns))) {
      if (!ratio.name.endsWith(suffix)) continue;
      y += ROW_HEIGHT;
      rows.push(...drawRatio({ ...ratio, name: ratio.name.replace(suffix, "") }, y));
    }
  }
  const height = y + ROW_HEIGHT;
  const axis = TICKS.flatMap((tick) => [
    `<path d="M${xOf(tick)} ${TOP + 6}V${height - 6}" stroke="${tick === 1 ? "#333" : "#ddd"}"/>`,
    `<text x="${xOf(tick)}" y="${TOP}" text-anchor="middle">${tick < 1 ? `1/${Math.round(1 / tick)}` : tick}</text>`,
  ]);
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}"`,
    '  font-family="sans-serif" font-size="12">',
    '<rect width="100%" height="100%" fill="white"/>',
    `<text x="${X_OF_ONE - 12}" y="20" text-anchor="end">← kvraft is worse</text>`,
    `<text x="${X_OF_ONE + 12}" y="20">kvraft is better →</text>`,
    ...axis,
    ...rows,
    "</svg>\n",
  ].join("\n");
}

const chart = draw(PAGES.map((page) => readFileSync(join(ROOT, page), "utf8")).join("\n"));
if (!process.argv.includes("--check")) {
  writeFileSync(CHART, chart);
} else if (readFileSync(CHART, "utf8") !== chart) {
  throw new Error(`${CHART} is outdated; run "npm run bench -- chart"`);
}
