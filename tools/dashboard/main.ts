import type { ClientFlags } from "../../server/config/client-flags.js";
import type { MemberOverview } from "../../server/membership/member-overview.js";
import {
  loadBetween,
  transferCommand,
  viewOf,
  type Load,
  type NodeView,
  type Sample,
} from "../../server/monitoring/rates.js";
import { memberProblemLines, verdictOf } from "../../server/monitoring/verdict.js";
import { byId, el, fill } from "../inspector/page/dom.js";
import { defineColors, termColor, themeOf } from "../inspector/page/theme.js";
import { plot } from "./plot.js";
import { learnersOf, roleOf } from "./roles.js";

/** The cluster dashboard. Every second it polls the node that serves it for the status of all nodes. */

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

let last: { readonly samples: readonly Sample[]; readonly overview: MemberOverview; readonly atMs: number } | null =
  null;
let clientFlags: ClientFlags = { flags: "", note: "" };
let history: DataPoint[] = [];
const chosen = byId("group") as HTMLSelectElement;
const dark = matchMedia("(prefers-color-scheme: dark)");

const count = (value: number): string => Math.round(value).toLocaleString("en-US");
const ms = (value: number): string => `${value < 10 ? value.toFixed(1) : count(value)} ms`;

function show(samples: readonly Sample[], overview: MemberOverview, atMs: number): void {
  showGroups(samples);
  const group = chosen.value;
  const view = viewOf(samples, group);
  const load = (kind: "reads" | "writes"): Load | null =>
    last && loadBetween(last.samples, samples, { group, kind, seconds: (atMs - last.atMs) / 1000 });
  const lag = new Map(view.nodes.map((node) => [node.id, node.lag]));
  history = [...history, { reads: load("reads"), writes: load("writes"), lag }].slice(-POINTS);
  last = { samples, overview, atMs };

  const alive = samples.filter(({ status }) => status !== null).length;
  const nodes = alive === samples.length ? `all ${alive} nodes answer` : `${alive} of ${samples.length} nodes answer`;
  const leads = view.leader === null ? "No node leads" : `Node ${view.leader} leads term ${view.term}`;
  const change = view.nodes.some((node) => node.group?.isChangingMembers) ? "; the members are changing" : "";
  const problems = memberProblemLines(overview);
  showSummary(`${leads}; ${nodes}${change}; ${verdictOf(overview)}.`, !overview.hasLeader || problems.length > 0);
  fill(
    byId("troubles"),
    ...[...problems, ...(overview.warnings ?? [])].map((line) => el("li", {}, line.replace(/^n/, "N"))),
  );
  const status = samples.find((sample) => sample.status !== null)?.status;
  byId("title").textContent = `${status?.clusterId ?? "kvraft"} (${status?.engine ?? "?"})`;
  document.title = `${leads} · kvraft`;
  showNodes(view.nodes);
  showPlots(view.nodes);
  const command = `${transferCommand(samples, group)} ${clientFlags.flags}`.trim();
  byId("note").textContent = clientFlags.note;
  if (byId("transfer").textContent !== command) byId("transfer").textContent = command;
}

/** Updates the summary only if it has changed, because screen readers announce every update. */
function showSummary(text: string, isBad: boolean): void {
  const summary = byId("summary");
  summary.className = isBad ? "bad" : "";
  if (summary.textContent !== text) summary.textContent = text;
}

function showGroups(samples: readonly Sample[]): void {
  const names = [...new Set(samples.flatMap(({ status }) => Object.keys(status?.groups ?? {})))];
  const known = Array.from(chosen.options, ({ value }) => value);
  if (names.every((name) => known.includes(name))) return;
  for (const name of names) if (!known.includes(name)) chosen.append(el("option", { value: name }, name));
  byId("choice").hidden = chosen.options.length < 2;
}

const COLUMNS: readonly (readonly [heading: string, className: string, cell: (node: NodeView) => string])[] = [
  ["Term", "number", ({ group }) => String(group?.term ?? "–")],
  ["Behind", "number", ({ lag }) => (lag === null ? "–" : count(lag))],
  ["Applied", "number wide", ({ group }) => (group ? count(group.appliedIndex) : "–")],
  ["Keys", "number wide", ({ group }) => (group?.store ? count(group.store.keys) : "–")],
  ["Disk", "wide", ({ group }) => (group ? (group.disk?.health ?? "memory") : "–")],
  ["Address", "wide", ({ address }) => address],
];

function showNodes(nodes: readonly NodeView[]): void {
  const theme = themeOf(dark.matches);
  const heads = COLUMNS.map(([heading, className]) => el("th", { class: className, scope: "col" }, heading));
  const learners = learnersOf(nodes);
  const rows = nodes.map((node) => {
    const { id, group, trouble } = node;
    const name = roleOf(node, learners);
    const role = el("span", { class: `role ${name === "leader" ? "leader" : ""}` }, name);
    role.style.color = trouble === null ? termColor(theme, group?.term ?? 0) : theme.bad;
    const cells = COLUMNS.map(([, className, cell]) => el("td", { class: className }, cell(node)));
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
    const [samples, overview, flags] = await Promise.all([
      get<Sample[]>("cluster"),
      get<MemberOverview>("members"),
      get<ClientFlags>("flags"),
    ]);
    clientFlags = flags;
    show(samples, overview, performance.now());
  } catch {
    showSummary(`The node at ${location.host} does not answer; trying again.`, true);
  }
  setTimeout(() => void poll(), REFRESH_MS);
}

async function copy(): Promise<void> {
  const command = byId("transfer");
  getSelection()?.selectAllChildren(command);
  // The clipboard API needs a secure context such as localhost. Without one, the text is only selected.
  await navigator.clipboard?.writeText(command.textContent ?? "").catch(() => {});
}

defineColors(document.documentElement);
chosen.addEventListener("change", () => {
  history = [];
  if (last !== null) show(last.samples, last.overview, performance.now());
});
byId("copy").addEventListener("click", () => void copy());
void poll();
