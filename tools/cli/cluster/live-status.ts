// `kvraft status --watch`, which polls the nodes every second, and shows their state with sparklines of the throughput,
// latency and replication lag.

import { setTimeout as sleep } from "node:timers/promises";

import { Help } from "commander";

import { visible, visibleLine } from "../../../runtime/index.js";
import type { KvClient } from "../../../server/connect.js";
import type { Diagnosis } from "../../../server/health/diagnosis.js";
import { count } from "../../../server/health/figures.js";
import { withoutFormerMembers } from "../../../server/health/group-views.js";
import { healthOf } from "../../../server/health/health.js";
import { loadBetween, viewOf, type Load } from "../../../server/health/rates.js";
import type { Sample } from "../../../server/protocol/status.js";
import type { Outside } from "../outside.js";
import { onLeave } from "../signals.js";
import { closingLines, troubleLines, withFindings, type Diagnoser } from "./status-report.js";
import { describe } from "./status-table.js";

const REFRESH_MS = 1000;
/** The characters of a sparkline, in eight heights. */
const BARS = "▁▂▃▄▅▆▇█";
const MAX_POINTS = 300;

interface DataPoint {
  readonly reads: Load;
  readonly writes: Load;
  /** The number of log entries by which the slowest node is behind. */
  readonly lag: number;
}

export interface WatchOptions {
  readonly client: KvClient;
  readonly group: string;
  readonly timeoutMs: number;
  readonly json: boolean;
  readonly diagnoser: Diagnoser;
  /** Adds the command line's flags to the commands that a text suggests. */
  readonly complete: (text: string) => string;
}

/**
 * Shows the cluster every second until Ctrl-C: full-screen on a terminal, and otherwise as one line per sample. Returns
 * the last statuses.
 */
export async function watch(options: WatchOptions, outside: Outside): Promise<readonly Sample[]> {
  const { client, group, timeoutMs, json, diagnoser, complete } = options;
  const screen = outside.isTerminal && !json ? new Screen(outside.out) : null;
  const stop = new AbortController();
  const leave = onLeave(() => stop.abort());
  const points: DataPoint[] = [];
  let samples: readonly Sample[] = await client.status({ timeoutMs });
  let atMs = performance.now();
  try {
    while (!stop.signal.aborted) {
      await sleep(REFRESH_MS, undefined, { signal: stop.signal }).catch(() => {});
      if (stop.signal.aborted) break;
      const next = withoutFormerMembers(await client.status({ timeoutMs: Math.min(timeoutMs, REFRESH_MS) }));
      const nowMs = performance.now();
      const seconds = (nowMs - atMs) / 1000;
      const load = (kind: "reads" | "writes"): Load => loadBetween(samples, next, { group, kind, seconds });
      const lag = Math.max(0, ...viewOf(next, group).nodes.map((node) => node.lag ?? 0));
      points.push({ reads: load("reads"), writes: load("writes"), lag });
      if (points.length > MAX_POINTS) points.shift();
      samples = next;
      atMs = nowMs;
      const diagnosis = await diagnoser.diagnose(healthOf(next), Math.min(timeoutMs, REFRESH_MS), 0);
      if (json) {
        outside.out(visible(`${JSON.stringify(withFindings(next, diagnosis))}\n`));
      } else if (screen === null) {
        outside.out(visible(`${lineOf(next, group, points.at(-1) as DataPoint, diagnosis)}\n`));
      } else {
        screen.show(() => [
          ...troubleLines(diagnosis).flatMap((line) => wrapped(complete(line), screen.columns)),
          headOf(next, group),
          "",
          describe(next, screen.columns),
          ...closingLines(diagnosis),
          "",
          ...plots(points, screen.columns),
        ]);
      }
    }
  } finally {
    leave();
    screen?.close();
  }
  return samples;
}

function headOf(samples: readonly Sample[], group: string): string {
  const { leader, term } = viewOf(samples, group);
  const alive = samples.filter(({ status }) => status !== null).length;
  const leads = leader === null ? "no node leads" : `node ${leader} leads term ${term}`;
  return `${leads}, ${alive} of ${samples.length} nodes answer   (Ctrl-C to stop)`;
}

const INDENT = "    ";

/** Breaks a line at spaces, because the screen would cut off the end of an advice. */
export function wrapped(line: string, columns: number): string[] {
  const help = Object.assign(new Help(), { minWidthToWrap: 1 });
  const [first = "", ...rest] = help
    .boxWrap(line, line.length <= columns ? columns : columns - INDENT.length)
    .split("\n");
  return [first, ...rest.map((each) => INDENT + each)];
}

const ms = (value: number | null): string => (value === null ? "-" : `${value.toFixed(1)} ms`);

/** Formats one sample as a line, for output that is not a terminal. */
function lineOf(
  samples: readonly Sample[],
  group: string,
  { reads, writes, lag }: DataPoint,
  { findings }: Diagnosis,
): string {
  const { leader, term } = viewOf(samples, group);
  // The nodes that have an error.
  const away = [...new Set(findings.flatMap(({ severity, node }) => (severity === "error" ? (node ?? []) : [])))];
  const general = findings.filter(({ severity, node }) => severity !== "note" && node === undefined);
  return [
    new Date().toISOString(),
    leader === null ? "no node leads" : `node ${leader} leads term ${term}`,
    `${count(writes.perSecond)} writes/s p99 ${ms(writes.p99Ms)}`,
    `${count(reads.perSecond)} reads/s p99 ${ms(reads.p99Ms)}`,
    `${lag} entries behind`,
    ...(away.length === 0 ? [] : [`in trouble: node ${away.join(", ")}`]),
    ...general.map(({ text }) => visibleLine(text)),
  ].join("; ");
}

/** Returns a sparkline for each metric, with the newest value on the right. */
export function plots(points: readonly DataPoint[], columns: number): string[] {
  const rows: [name: string, value: (point: DataPoint) => number | null, text: (value: number | null) => string][] = [
    ["writes/s", ({ writes }) => writes.perSecond, (value) => count(value ?? 0)],
    ["reads/s", ({ reads }) => reads.perSecond, (value) => count(value ?? 0)],
    ["write p99", ({ writes }) => writes.p99Ms, ms],
    ["read p99", ({ reads }) => reads.p99Ms, ms],
    ["behind", ({ lag }) => lag, (value) => count(value ?? 0)],
  ];
  const nameWidth = 11;
  const valueWidth = 10;
  const width = Math.max(0, Math.min(columns - nameWidth - valueWidth - 2, 120));
  return rows.map(([name, valueOf, text]) => {
    const values = width === 0 ? [] : points.slice(-width).map(valueOf);
    const most = Math.max(...values.map((value) => value ?? 0));
    const bar = (value: number | null): string =>
      value === null ? " " : (BARS[most === 0 ? 0 : Math.round((value / most) * (BARS.length - 1))] as string);
    const newest = points.at(-1);
    const last = text(newest === undefined ? null : valueOf(newest));
    return `${name.padEnd(nameWidth)}${last.padStart(valueWidth)}  ${values.map(bar).join("")}`;
  });
}

/** Draws on the terminal's alternate screen, so that the previous contents return afterwards. */
class Screen {
  readonly #out: (text: string) => void;
  #lines: () => string[] = () => [];
  readonly #redraw = (): void => this.#draw();

  constructor(out: (text: string) => void) {
    this.#out = out;
    // Switch to the alternate screen, hide the cursor, and move it to the top left.
    out("\u001B[?1049h\u001B[?25l\u001B[HAsking the nodes ...");
    process.stdout.on("resize", this.#redraw);
  }

  get columns(): number {
    return process.stdout.columns || 80;
  }

  show(lines: () => string[]): void {
    this.#lines = lines;
    this.#draw();
  }

  /** Redraws the screen. Long lines are truncated, because wrapping would make the display jump. */
  #draw(): void {
    const lines = this.#lines().flatMap((text) => visible(text).split("\n"));
    const shown = lines.slice(0, process.stdout.rows || 24).map((line) => `${line.slice(0, this.columns)}\u001B[K`);
    this.#out(`\u001B[H${shown.join("\r\n")}\u001B[J`);
  }

  close(): void {
    process.stdout.off("resize", this.#redraw);
    this.#out("\u001B[?25h\u001B[?1049l");
  }
}
