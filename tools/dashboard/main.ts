// The browser script of the status page that each node serves on its HTTP port. Every second it polls that node for the
// status of all nodes, and redraws the findings, the tables and the charts in page.html.

import type { ClientFlags } from "../../server/config/client-flags.js";
import { bytes, count, percent, SHARD_GROUP_COLUMNS } from "../../server/health/figures.js";
import type { Report } from "../../server/node/monitoring/http.js";
import { loadBetween, transferCommand, viewOf, type Load, type NodeView } from "../../server/health/rates.js";
import type { Sample } from "../../server/protocol/status.js";
import { FULL, fullness, NEARLY_FULL } from "../../server/protocol/store-status.js";
import { byId, copyText, el, fill } from "../visualizer/page/dom.js";
import { defineColors, termColor, themeOf } from "../visualizer/page/theme.js";
import { showFindings } from "./findings.js";
import { plot } from "./plot.js";
import { learnersOf, roleOf } from "./roles.js";

const REFRESH_MS = 1000;
const POINTS = 120;
/** A request that hangs must not stop the page. */
const TIMEOUT_MS = 5000;

interface DataPoint {
  readonly reads: Load | null;
  readonly writes: Load | null;
  /** The number of unapplied entries, by node id. */
  readonly lag: ReadonlyMap<number, number | null>;
}

let last: { readonly report: Report; readonly atMs: number; readonly date: Date } | null = null;
/** The flags with which a `kvraft` command reaches this cluster, for the command that the page suggests. */
let clientFlags: ClientFlags = { flags: "", note: "" };
let history: DataPoint[] = [];
const chosen = byId("group") as HTMLSelectElement;
const dark = matchMedia("(prefers-color-scheme: dark)");

const ms = (value: number): string => `${value < 10 ? value.toFixed(1) : count(value)} ms`;

function show(report: Report, atMs: number): void {
  const { samples, findings, verdict } = report;
  showGroups(samples);
  const group = chosen.value;
  const view = viewOf(samples, group);
  const load = (kind: "reads" | "writes"): Load | null =>
    last && loadBetween(last.report.samples, samples, { group, kind, seconds: (atMs - last.atMs) / 1000 });
  const lag = new Map(view.nodes.map((node) => [node.id, node.lag]));
  history = [...history, { reads: load("reads"), writes: load("writes"), lag }].slice(-POINTS);
  last = { report, atMs, date: new Date() };

  const alive = samples.filter(({ status }) => status !== null).length;
  const all = alive === 1 ? "the only node answers" : `all ${alive} nodes answer`;
  const nodes = alive === samples.length ? all : `${alive} of ${samples.length} nodes answer`;
  const leads = view.leader === null ? "No node leads" : `Node ${view.leader} leads term ${view.term}`;
  // Without a leader, a restarted node cannot tell that its last change of members has finished.
  const isChanging = view.leader !== null && view.nodes.some((node) => node.group?.isChangingMembers);
  const change = isChanging ? "; the members are changing" : "";
  document.body.classList.remove("stale");
  chosen.disabled = false;
  showSummary(`${leads}; ${nodes}${change}${verdict === null ? "" : `; ${verdict}`}.`);
  showFindings(findings);
  const status = samples.find((sample) => sample.status !== null)?.status;
  byId("title").textContent = `${status?.clusterId ?? "kvraft"} (${status?.engine ?? "?"})`;
  document.title = `${findings[0]?.severity === "error" ? findings[0].text : leads} · kvraft`;
  showNodes(view.nodes, samples);
  showShardGroups(report);
  showPlots(view.nodes);
  const command = `${transferCommand(samples, group)} ${clientFlags.flags}`.trim();
  byId("note").textContent = clientFlags.note;
  if (byId("transfer").textContent === command) return;
  byId("transfer").textContent = command;
  byId("copy").textContent = "Copy";
}

/** Marks all data on the page as old, and names the pages of the other nodes. */
function showStale(): void {
  const text = `the node at ${location.host} does not answer, so this page is out of date`;
  const pages = (last?.report.samples ?? []).flatMap(({ id, address, status }) =>
    status?.http && status.http !== location.host ? [`node ${id} (${address}) serves its page on ${status.http}`] : [],
  );
  const advice = ["start that node, or open the page of another one", ...pages].join("; ");
  showFindings([{ severity: "error", text, advice }]);
  const age = last === null ? "" : `The data below is from ${last.date.toLocaleTimeString()}. `;
  showSummary(`${age}Trying again ...`);
  document.title = "Out of date · kvraft";
  document.body.classList.add("stale");
  // Showing another group would draw the old data again, as if it were fresh.
  chosen.disabled = true;
  for (const role of document.querySelectorAll(".role:not(.old)")) {
    role.classList.add("old");
    role.prepend("was ");
  }
}

/** Updates the summary only if it has changed, because screen readers announce every update. */
function showSummary(text: string): void {
  const summary = byId("summary");
  if (summary.textContent !== text) summary.textContent = text;
}

function showGroups(samples: readonly Sample[]): void {
  const names = [...new Set(samples.flatMap(({ status }) => Object.keys(status?.groups ?? {})))];
  const known = Array.from(chosen.options, ({ value }) => value);
  if (names.every((name) => known.includes(name))) return;
  for (const name of names) if (!known.includes(name)) chosen.append(el("option", { value: name }, name));
  byId("choice").hidden = chosen.options.length < 2;
}

type Cell = (node: NodeView, status: Sample["status"]) => string | HTMLElement;

const COLUMNS: readonly (readonly [heading: string, className: string, cell: Cell])[] = [
  ["Term", "number wide", ({ group }) => String(group?.term ?? "–")],
  ["Behind", "number", ({ lag }) => (lag === null ? "–" : count(lag))],
  ["Applied", "number wide", ({ group }) => (group ? count(group.appliedIndex) : "–")],
  ["Keys", "number wide", ({ group }) => (group?.store ? count(group.store.keys) : "–")],
  ["Size", "number wide", ({ group }) => (group?.store ? bytes(group.store.bytes) : "–")],
  ["History", "number wide", ({ group }) => (group?.store ? bytes(group.store.historyBytes) : "–")],
  ["Used", "", ({ group }) => (group?.store ? gauge(fullness(group.store)) : "–")],
  ["Disk", "wide", diskOf],
  ["Release", "wide", (_, status) => status?.release ?? "–"],
  ["Cluster version", "wide", ({ group }) => String(group?.clusterVersion ?? "–")],
  ["Shards", "wide", ({ group }) => String(group?.sharding?.shards.length ?? "–")],
  ["Address", "wide", ({ address }) => address],
];

function gauge(fraction: number): HTMLElement {
  const meter = el("meter", {
    value: String(fraction),
    low: String(NEARLY_FULL),
    high: String(FULL),
    optimum: "0",
    "aria-hidden": "true",
  });
  return el("span", {}, meter, percent(fraction));
}

function diskOf({ group }: NodeView, status: Sample["status"]): string {
  if (group === null) return "–";
  if (group.disk === null) return "memory";
  const health = status?.diskSpace === "full" ? "full" : group.disk.health;
  return typeof status?.freeDiskBytes === "number" ? `${health}, ${bytes(status.freeDiskBytes)} free` : health;
}

function showShardGroups({ shardGroups }: Report): void {
  byId("sharding").hidden = shardGroups.length === 0;
  const heads = SHARD_GROUP_COLUMNS.map(([heading]) => el("th", { scope: "col" }, heading));
  const rows = shardGroups.map((group) =>
    el("tr", {}, ...SHARD_GROUP_COLUMNS.map(([, cell]) => el("td", {}, cell(group)))),
  );
  fill(byId("shard-groups"), el("thead", {}, el("tr", {}, ...heads)), el("tbody", {}, ...rows));
}

function showNodes(nodes: readonly NodeView[], samples: readonly Sample[]): void {
  const theme = themeOf(dark.matches);
  const isSharded = nodes.some(({ group }) => group?.sharding !== undefined);
  const columns = COLUMNS.filter(([heading]) => isSharded || heading !== "Shards");
  const heads = columns.map(([heading, className]) => el("th", { class: className, scope: "col" }, heading));
  const learners = learnersOf(nodes);
  const rows = nodes.map((node, i) => {
    const status = samples[i]?.status ?? null;
    const { id, trouble } = node;
    const name = roleOf(node, learners);
    const role = el("span", { class: `role ${name === "leader" ? "leader" : ""}` }, name);
    role.style.color = trouble === null ? theme.text : theme.bad;
    const cells = columns.map(([, className, cell]) => el("td", { class: className }, cell(node, status)));
    return el("tr", {}, el("th", { scope: "row" }, `Node ${id}`), el("td", {}, role), ...cells);
  });
  const head = el("tr", {}, el("th", { scope: "col" }, "Node"), el("th", { scope: "col" }, "Role"), ...heads);
  fill(byId("nodes"), el("thead", {}, head), el("tbody", {}, ...rows));
}

function showPlots(nodes: readonly NodeView[]): void {
  const theme = themeOf(dark.matches);
  const line = (name: string, color: string, value: (point: DataPoint) => number | null | undefined) => {
    return { name, color, values: history.map((point) => value(point) ?? null) };
  };
  // The charts borrow two colors of the visualizer's theme.
  const { client: writes, append: reads } = theme;
  fill(
    byId("plots"),
    plot(
      "Operations a second",
      [
        line("writes", writes, (point) => point.writes?.perSecond),
        line("reads", reads, (point) => point.reads?.perSecond),
      ],
      POINTS,
      count,
    ),
    plot(
      "Latency, 99th percentile",
      [line("writes", writes, (point) => point.writes?.p99Ms), line("reads", reads, (point) => point.reads?.p99Ms)],
      POINTS,
      ms,
    ),
    plot(
      "Entries behind",
      nodes.map(({ id }) => line(`node ${id}`, termColor(theme, id), ({ lag }) => lag.get(id))),
      POINTS,
      count,
    ),
  );
}

async function get<T>(path: string): Promise<T> {
  const response = await fetch(path, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (!response.ok) throw new Error(await response.text());
  return (await response.json()) as T;
}

async function poll(): Promise<void> {
  try {
    // The flags are fetched each time, because the node may have restarted with other settings.
    const [report, flags] = await Promise.all([get<Report>("report"), get<ClientFlags>("flags")]);
    clientFlags = flags;
    show(report, performance.now());
  } catch {
    showStale();
  }
  setTimeout(() => void poll(), REFRESH_MS);
}

async function copy(): Promise<void> {
  const command = byId("transfer");
  getSelection()?.selectAllChildren(command);
  byId("copy").textContent = (await copyText(command.textContent)) ? "Copied" : "Selected; copy it yourself";
}

defineColors(document.documentElement);
chosen.addEventListener("change", () => {
  history = [];
  if (last !== null) show(last.report, performance.now());
});
byId("copy").addEventListener("click", () => void copy());
void poll();
