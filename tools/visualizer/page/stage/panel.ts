// The tables of logs and stores in the visualizer's animated view.

import type { Plan } from "../../../sweep/index.js";
import { MAP_SERVER, type StagePlan } from "../../sharded-plan.js";
import { byId, el, fill } from "../dom.js";
import { shownKeys } from "../panels/servers.js";
import type { Run } from "../run.js";
import type { ServerState } from "../state.js";
import { termPaint } from "../theme.js";
import { entryLabel } from "./labels.js";
import type { Moment, Recording } from "./recording.js";
import { shortTermText, termText } from "../format.js";

/** The logs scroll, and have columns for this many of the latest entries. The timeline view has all entries. */
const FEWEST_COLUMNS = 5;
const MOST_COLUMNS = 50;

/** The logs and the stores of all servers, beside the picture. */
export class Panel {
  readonly #logs = byId("stage-logs");
  /** The recording on the screen and a fingerprint of its state, so that unchanged tables are not built again. */
  #recording: Recording | null = null;
  #shown = "";

  show({ event, recording }: Moment): void {
    const { run, states } = recording.loaded;
    const servers = states.at(event);
    const shown = JSON.stringify(
      servers.map((s) => [s.isUp, s.commit, s.snapshotIndex, s.log.slice(-MOST_COLUMNS), s.applied, s.shard]),
    );
    if (recording === this.#recording && shown === this.#shown) return;
    this.#recording = recording;
    this.#shown = shown;

    const newest = Math.max(FEWEST_COLUMNS, ...servers.map(({ lastIndex }) => lastIndex));
    const columns = Math.min(newest, MOST_COLUMNS);
    const endingAt = (last: number): number[] => Array.from({ length: columns }, (_, i) => last - columns + 1 + i);
    const head = endingAt(newest).map((index) => el("th", { scope: "col" }, String(index)));
    // Each shard group has its own log, so equal indexes in different rows are unrelated.
    const isOneLog = recording.plan.sharding === undefined;
    const rows = servers.map((server, id) =>
      rowOf(run, server, id, endingAt(isOneLog ? newest : server.lastIndex), recording.plan),
    );
    this.#logs.classList.toggle("many", servers.length > 3);
    fill(this.#logs, isOneLog ? el("tr", {}, el("th", { scope: "col" }), ...head) : null, ...rows);
    showStores(run, servers, recording.plan);
  }
}

function showStores(run: Run, servers: readonly ServerState[], { sharding }: StagePlan): void {
  // Leave out the shard map's keys, which would crowd out those of the clients. The picture already shows the map.
  const holders = servers.filter((_, server) => sharding === undefined || server !== MAP_SERVER);
  const { keys, more } = shownKeys(run, holders);
  const newest = Math.max(0, ...servers.map(({ applied }) => applied));
  const cell = ({ isUp, applied, shard, store }: ServerState, key: number): HTMLElement => {
    const isCurrent = sharding === undefined ? applied === newest : shard?.state === "serving";
    const value = isUp ? (store.get(key)?.value ?? "–") : "";
    return el("td", { class: isCurrent ? "" : "behind", title: value }, value);
  };
  const rows = keys.map((key) =>
    el("tr", {}, el("th", { scope: "row" }, run.text(key)), ...servers.map((server) => cell(server, key))),
  );
  fill(
    byId("stage-stores"),
    keys.length === 0 ? el("caption", { class: "nothing" }, "Nothing is stored yet.") : more,
    el("tr", {}, el("th"), ...servers.map((_, id) => el("th", { scope: "col" }, `S${id}`))),
    ...rows,
  );
}

function rowOf(run: Run, server: ServerState, id: number, indices: readonly number[], plan: Plan): HTMLElement {
  const cells = indices.map((index) => {
    if (index < 1 || index > server.lastIndex) return el("td");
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
  // The count stays in view when the entries have scrolled out of it, as those of a cut-off leader do.
  const uncommitted = server.lastIndex - Math.max(server.commit, server.snapshotIndex);
  const count = el("span", { class: "count", title: "entries that are not committed" }, String(uncommitted));
  const name = el("th", { scope: "row" }, `S${id}`, uncommitted > 0 ? count : null);
  return el("tr", { class: server.isUp ? "" : "down" }, name, ...cells);
}
