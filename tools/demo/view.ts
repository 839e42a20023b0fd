// Renders one frame of the demo's live view as lines of text: a row for each server with its role, log and links, then
// the faults, the throughput and the latest events. display.ts writes those lines to the terminal.

import { counted, seconds } from "../../runtime/index.js";
import { termNumber } from "../visualizer/index.js";
import type { ServerView } from "../sweep/index.js";
import { BUCKET_MS, type EventLog, type DemoEvent } from "./event-log.js";
import { CLERK_KEY } from "./followed-clerk.js";
import { isKeyAction } from "./key-controls.js";
import type { DemoOptions } from "./options.js";
import { layOut, type Piece, type Style } from "./text.js";

const MAX_WIDTH = 80;

export interface Canvas {
  readonly width: number;
  readonly height: number;
  readonly color: boolean;
}

/** The state that one frame of the live view shows. */
export interface Frame {
  readonly seed: number;
  readonly clients: number;
  /** The duration of fault injection. */
  readonly seconds: number;
  readonly nowMs: number;
  readonly servers: readonly ServerView[];
  readonly eventLog: EventLog;
  /** The ratio of simulated time to real time. It is 0 while the simulation is paused. */
  readonly speed?: number;
  /** The number of actions that the user took during the pause. They take effect when the simulation resumes. */
  readonly waiting?: number;
  /** Whether the demo reads the keyboard. */
  readonly hasKeys?: boolean;
}

/** Renders the live view as at most `height` lines of at most `width` columns. */
export function renderFrame(frame: Frame, canvas: Canvas): string[] {
  const width = Math.min(canvas.width, MAX_WIDTH);
  const { clerk } = frame.eventLog;
  const top: Piece[][] = [
    headline(frame),
    progress(frame, width),
    keyLine(frame, width),
    ...servers(frame, width),
    [],
    ...(clerk ? [["Clerk   ", [clerk.latest, "bold"]] satisfies Piece[]] : []),
    ...faults(frame),
    ...operations(frame, width),
    elections(frame),
    [],
  ];
  const room = Math.max(0, canvas.height - top.length - 1);
  const lines = [...top, ...frame.eventLog.events.slice(-Math.min(room, MAX_EVENTS)).map(describe)];
  return lines.slice(0, Math.max(1, canvas.height - 1)).map((pieces) => layOut(pieces, width, canvas.color));
}

const MAX_EVENTS = 10;

function headline(frame: Frame): Piece[] {
  const load = `${counted(frame.servers.length, "server")}, ${counted(frame.clients, "client")}`;
  const { speed = 1, waiting = 0 } = frame;
  const paused = waiting === 0 ? "   paused" : `   paused; ${counted(waiting, "action")} to come`;
  const pace = speed === 0 ? paused : speed < 1 ? `   1/${1 / speed} speed` : `   ${speed}x speed`;
  return [["kvraft", "bold"], `  ${load}, seed ${frame.seed}`, speed === 1 ? "" : [pace, "yellow"]];
}

/** Each key with its label, and a shorter label for narrow terminals. */
const KEYS = [
  ["space", "pause", "pause"],
  ["+ -", "speed", "speed"],
  ["c", "crash leader", "crash"],
  ["x", "cut it off", "cut"],
  ["h", "heal", "heal"],
  ["w", "write", "write"],
  ["q", "end", "end"],
] as const;
const WIDE = KEYS.map(([key, words]) => `${key} ${words}`).join("  ").length;

function keyLine({ hasKeys = false, eventLog }: Frame, width: number): Piece[] {
  if (!hasKeys) return [["Ctrl-C ends it and sums up", "dim"]];
  const keys = KEYS.filter(([key]) => !eventLog.isScripted || !isKeyAction(key));
  return keys.flatMap(([key, long, short]): Piece[] => [key, [` ${width >= WIDE ? long : short}  `, "dim"]]);
}

function progress({ nowMs, seconds: length }: Frame, width: number): Piece[] {
  const part = Math.min(1, nowMs / 1000 / length);
  const label = part < 1 ? ` ${seconds(nowMs, 1)} s of ${length} s` : " healing: all must recover";
  const room = Math.max(0, width - 28);
  const full = Math.round(room * part);
  return [["━".repeat(full), "cyan"], ["─".repeat(room - full), "dim"], label];
}

const ROLE_STYLES: Readonly<Record<string, Style>> = { leader: "green", candidate: "yellow", precandidate: "yellow" };
const ROLE_NAMES: Readonly<Record<string, string>> = { precandidate: "pre-vote" };

/** The width of the column with each server's value of the Clerk's key. */
const VALUE_WIDTH = 8;

function servers(frame: Frame, width: number): Piece[][] {
  const ids = frame.servers.map((_, id) => String(id)).join(" ");
  const matrixWidth = Math.max(7, ids.length);
  const valueWidth = frame.eventLog.clerk ? VALUE_WIDTH : 0;
  // The other columns of a server's row take 46 characters.
  const barWidth = Math.max(4, width - 46 - valueWidth - matrixWidth);
  const last = Math.max(1, ...frame.servers.map(({ log }) => log?.lastIndex ?? 0));
  const titles = [
    `    role       term  commit applied  `,
    valueWidth > 0 ? `key ${CLERK_KEY}`.padEnd(valueWidth) : "",
    logTitle(barWidth + 9),
    `reaches ${"".padEnd(Math.max(0, matrixWidth - 7))}`,
  ];
  const rows = frame.servers.map((_, id) => serverRow(frame, id, last, barWidth));
  return [[[titles.join(""), "dim"]], [[`${" ".repeat(46 + valueWidth + barWidth)}${ids}`, "dim"]], ...rows];
}

function logTitle(width: number): string {
  const legends = ["log: ░ in snapshot, ▒ uncommitted", "log: ░ snapshot ▒ pending"];
  return (legends.find((legend) => legend.length < width) ?? "log").padEnd(width);
}

function serverRow({ servers: all, eventLog }: Frame, id: number, last: number, barWidth: number): Piece[] {
  const { log, isPaused, reaches } = all[id] as ServerView;
  const name: Piece = [`S${id}  `, "bold"];
  if (log === null) return [name, ["crashed", "red"]];
  const role = (ROLE_NAMES[log.role] ?? log.role).padEnd(9);
  const style = isPaused ? "red" : ROLE_STYLES[log.role];
  return [
    name,
    style === undefined ? role : [isPaused ? "asleep   " : role, style],
    `${termNumber(log.term).padStart(6)} ${number(log.commitIndex, 7)} ${number(log.appliedIndex, 7)}  `,
    eventLog.clerk ? valueCell(all, id) : "",
    ...logBar(log, last, barWidth),
    `${number(log.lastIndex, 7)}  `,
    ...reaches.flatMap((isOpen, to) => [link(isOpen, to === id, all[to]?.log !== null), " "]),
  ];
}

/** Shows a server's value of the Clerk's key. It is red if a server that has applied more entries has another value. */
function valueCell(all: readonly ServerView[], id: number): Piece {
  const { value } = all[id] as ServerView;
  const applied = ({ log }: ServerView): number => log?.appliedIndex ?? -1;
  const newest = all.reduce((a, b) => (applied(b) > applied(a) ? b : a));
  const text = value === undefined ? "-" : `"${String(value)}"`;
  return [text.padEnd(VALUE_WIDTH), value === newest.value ? "bold" : "red"];
}

function number(value: number, width: number): string {
  return String(value).padStart(width);
}

function link(isOpen: boolean, isSelf: boolean, isUp: boolean): Piece {
  if (isSelf || !isUp) return [isSelf ? "·" : "-", "dim"];
  return isOpen ? ["●", "green"] : ["✗", "red"];
}

/** The number of log entries per column of the bar. */
const BAR_STEP = 4;

/**
 * Draws the end of a server's log as a bar of committed, uncommitted and missing entries. `last` is the end of the
 * longest log. Each column covers a fixed range of indexes, so that the bar scrolls instead of flickering.
 */
function logBar(log: NonNullable<ServerView["log"]>, last: number, width: number): Piece[] {
  const firstColumn = Math.max(0, Math.ceil(last / BAR_STEP) - width);
  const column = (index: number): number => Math.min(width, Math.max(0, Math.ceil(index / BAR_STEP) - firstColumn));
  const trimmed = Math.min(width, Math.max(0, Math.floor(log.lastIncludedIndex / BAR_STEP) - firstColumn));
  const stored = Math.max(trimmed, column(log.lastIndex));
  // Reserve a column for uncommitted entries, so that even a single one is visible.
  const open = log.lastIndex > log.commitIndex ? 1 : 0;
  const committed = Math.max(trimmed, Math.min(column(log.commitIndex), stored - open));
  return [
    ["░".repeat(trimmed), "dim"],
    ["█".repeat(committed - trimmed), "cyan"],
    ["▒".repeat(stored - committed), "yellow"],
    " ".repeat(width - stored),
  ];
}

/** Returns a line for each active fault, and at least two lines, so that the layout below is stable. */
function faults({ eventLog, nowMs }: Frame): Piece[][] {
  const open = eventLog.faults.filter(({ untilMs }) => untilMs === null);
  const lines: Piece[][] = open.map(({ text, fromMs }, i) => [
    i === 0 ? "faults  " : "        ",
    [text, "red"],
    [`  for ${seconds(nowMs - fromMs, 1)} s`, "dim"],
  ]);
  if (lines.length === 0) lines.push(["faults  ", ["none", "green"]]);
  while (lines.length < 2) lines.push([]);
  return lines;
}

const SPARKS = " ▁▂▃▄▅▆▇█";

function operations(frame: Frame, width: number): Piece[][] {
  const { buckets, answered, timedOut, waiting } = frame.eventLog;
  const current = Math.floor(frame.nowMs / BUCKET_MS);
  const columns = Math.max(1, Math.min(width - 16, current));
  const counts = Array.from({ length: columns }, (_, i) => buckets[current - columns + i] ?? 0);
  const most = Math.max(1, ...buckets);
  const graph = counts.map((n) => SPARKS[Math.ceil((n / most) * (SPARKS.length - 1))]).join("");
  return [
    ["ops/s   ", [graph, "cyan"], ` ${operationsPerSecond(frame)}`],
    [`        ${answered} answered, ${waiting} in flight, ${timedOut} timed out`],
  ];
}

const MAX_ELECTIONS = 3;

function elections(frame: Frame): Piece[] {
  const last = frame.eventLog.elections.slice(-MAX_ELECTIONS).toReversed();
  const words = last.map(({ server, term, atMs }) => `S${server} for ${term} at ${seconds(atMs, 1)} s`);
  return [`elected `, [words.join(", ") || "nobody yet", "yellow"]];
}

/** Returns the throughput over the last two complete columns of the graph. */
function operationsPerSecond({ eventLog: { buckets }, nowMs }: Frame): number {
  const current = Math.floor(nowMs / BUCKET_MS);
  return ((buckets[current - 1] ?? 0) + (buckets[current - 2] ?? 0)) * (1000 / (2 * BUCKET_MS));
}

const EVENT_STYLES: Readonly<Partial<Record<DemoEvent["kind"], Style>>> = {
  fault: "red",
  healed: "green",
  election: "yellow",
  call: "bold",
};

function describe(event: DemoEvent): Piece[] {
  const style = EVENT_STYLES[event.kind];
  return [
    [`${(event.atMs / 1000).toFixed(2).padStart(7)}  `, "dim"],
    style === undefined ? event.text : [event.text, style],
  ];
}

/** Formats an event as one line, for output that is not a terminal. */
export function plainLine(event: DemoEvent): string {
  return layOut(describe(event), Infinity, false);
}

/** Returns the first line of a run that is printed as lines. */
export function titleLine({ servers: size, clients, seed, script }: DemoOptions): string {
  const title = `kvraft: ${counted(size, "server")}, seed ${seed}`;
  if (script !== undefined) return `${title}, playing ${script.file}`;
  return `${title}, following one Clerk beside ${counted(clients, "other client")}`;
}
