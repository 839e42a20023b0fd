// The tables of logs and stores in the visualizer's animated view.

import type { Plan } from "../../../sweep/index.js";
import { MAP_SERVER, type StagePlan } from "../../sharded-plan.js";
import { byId, el, fill } from "../dom.js";
import type { Run } from "../run.js";
import type { ServerState } from "../state.js";
import { termPaint } from "../theme.js";
import { entryLabel } from "./labels.js";
import type { Moment } from "./recording.js";
import { shortTermText, termText } from "./terms.js";

const NAME_WIDTH = 46;
const CELL_WIDTH = 54;

/** The row height in pixels, by the number of servers. Small clusters get taller rows. */
const ROW_HEIGHTS: Readonly<Record<number, number>> = { 1: 56, 2: 56, 3: 56, 4: 50, 5: 48 };

/** The logs and the stores of all servers, beside the picture. */
export class Panel {
  readonly #logs = byId("stage-logs");
  readonly #stores = byId("stage-stores");
  /** A fingerprint of what is on the screen, so that unchanged tables are not built again. */
  #shown = "";

  show({ event, recording }: Moment): void {
    const { run, states } = recording.loaded;
    const servers = states.at(event);
    const columns = Math.max(3, Math.floor((this.#logs.clientWidth - NAME_WIDTH) / CELL_WIDTH));
    const shown = JSON.stringify([
      columns,
      servers.map((s) => [s.isUp, s.term, s.commit, s.snapshotIndex, s.log.slice(-columns), s.applied, s.lastIndex]),
    ]);
    if (shown === this.#shown) return;
    this.#shown = shown;
    const endingAt = (last: number): number[] =>
      Array.from({ length: columns }, (_, i) => Math.max(last - columns, 0) + 1 + i);
    const indices = endingAt(Math.max(...servers.map(({ lastIndex }) => lastIndex)));
    // Each shard group has its own log, so equal indexes in different rows are unrelated.
    const isOneLog = recording.plan.sharding === undefined;
    this.#logs.style.setProperty("--row", `${ROW_HEIGHTS[servers.length] ?? 40}px`);
    this.#logs.classList.toggle("many", servers.length > 3);
    fill(
      this.#logs,
      isOneLog
        ? el("tr", {}, el("th", {}), ...indices.map((index) => el("th", { scope: "col" }, String(index))))
        : null,
      ...servers.map((server, id) =>
        rowOf(run, server, id, isOneLog ? indices : endingAt(server.lastIndex), recording.plan),
      ),
    );
    this.#showStores(run, servers, recording.plan);
  }

  #showStores(run: Run, servers: readonly ServerState[], { sharding }: StagePlan): void {
    const names = new Map<string, number>();
    // Leave out the shard map's keys, which would crowd out those of the clients. The picture already shows the map.
    const holders = servers.filter((_, server) => sharding === undefined || server !== MAP_SERVER);
    for (const { store } of holders) for (const key of store.keys()) names.set(run.text(key), key);
    const keys = [...names].sort(([a], [b]) => (a < b ? -1 : 1)).slice(-4);
    const newest = Math.max(0, ...servers.map(({ applied }) => applied));
    const isCurrent = ({ applied, shard }: ServerState): boolean =>
      sharding === undefined ? applied === newest : shard?.state === "serving";
    const cell = (server: ServerState, key: number): HTMLElement =>
      el(
        "td",
        { class: server.isUp && isCurrent(server) ? "" : "behind" },
        server.isUp ? (server.store.get(key)?.value ?? "–") : "",
      );
    fill(
      this.#stores,
      el("tr", {}, el("th", {}), ...servers.map((_, id) => el("th", { scope: "col" }, `S${id}`))),
      ...keys.map(([name, key]) =>
        el("tr", {}, el("th", { scope: "row" }, name), ...servers.map((server) => cell(server, key))),
      ),
      keys.length === 0
        ? el("tr", {}, el("td", { class: "behind nothing", colspan: "9" }, "Nothing is stored yet."))
        : null,
    );
  }
}

function rowOf(run: Run, server: ServerState, id: number, indices: readonly number[], plan: Plan): HTMLElement {
  const cells = indices.map((index) => {
    if (index < 1 || index > server.lastIndex) return el("td", {});
    if (index <= server.snapshotIndex) {
      return el("td", {}, el("i", { class: "entry snapshot", title: "in the snapshot" }));
    }
    const entry = server.log[index - server.snapshotIndex - 1] as number;
    const term = run.entryTerm(entry);
    const text = run.entryText(entry);
    const isCommitted = index <= server.commit;
    const state = isCommitted ? "committed" : "not committed";
    const { isOwn, label } = entryLabel(text);
    const attributes = {
      class: `entry ${isCommitted ? "committed" : "open"}${isOwn ? " internal" : ""}`,
      style: `--paint: ${termPaint(term)}`,
      title: `${termText(plan, term)}, ${state}: ${text}`,
    };
    const hidden = el("span", { class: "hidden" }, `, ${state}`);
    const name = el(isOwn ? "span" : "b", { class: "label" }, label);
    return el("td", {}, el("i", attributes, name, el("span", {}, shortTermText(plan, term)), hidden));
  });
  return el("tr", { class: server.isUp ? "" : "down" }, el("th", { scope: "row" }, `S${id}`), ...cells);
}
