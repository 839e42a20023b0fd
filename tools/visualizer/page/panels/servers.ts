// Two tables of the visualizer's timeline view: each server's Raft state, and its keys and values.

import { el, fill } from "../dom.js";
import type { Run } from "../run.js";
import type { ServerState, Stored } from "../state.js";
import { termColor, type Theme } from "../theme.js";
import { roleName, termNumber } from "../format.js";

type Column = readonly [name: string, title: string, text: (state: ServerState) => string];

/** The columns of the server table beside the log matrix. */
const COLUMNS: readonly Column[] = [
  ["role", "Role in its term", ({ isUp, isPaused, role }) => (isUp ? (isPaused ? "paused" : roleName(role)) : "down")],
  ["term", "Current term", ({ term }) => termNumber(term)],
  ["vote", "Whom it voted for in this term", ({ votedFor }) => (votedFor < 0 ? "–" : `S${votedFor}`)],
  ["votes", "Who voted for this candidate", ({ votes }) => votes.map((id) => `S${id}`).join(" ")],
  ["commit", "Highest index that it knows to be committed", ({ isUp, commit }) => (isUp ? String(commit) : "")],
  ["applied", "Highest index in its store", ({ isUp, applied }) => (isUp ? String(applied) : "")],
  ["durable", "Highest index on its disk", ({ durable }) => String(durable)],
];

const VOTERS: Column = ["voters", "The voters in its member list", ({ voters }) => voters?.join(" ") ?? ""];

/** The columns that are unknown if the run was recorded from outside the servers, as the lab tester does. */
const INNER = new Set(["commit", "durable"]);

export function showFigures(table: HTMLElement, run: Run, states: readonly ServerState[], theme: Theme): void {
  const known = run.record.isFromOutside ? COLUMNS.filter(([name]) => !INNER.has(name)) : COLUMNS;
  const columns = states.some(({ voters }) => voters !== null) ? [...known, VOTERS] : known;
  const head = columns.map(([name, title]) => el("th", { title }, name));
  const rows = states.map((state, server) => {
    const cells = columns.map(([name, , text]) => {
      return el("td", name === "term" ? { style: `color:${termColor(theme, state.term)}` } : {}, text(state));
    });
    return rowOf(server, state, cells);
  });
  fill(table, el("thead", {}, el("tr", {}, el("th"), ...head)), el("tbody", {}, ...rows));
}

function rowOf(server: number, { isUp }: ServerState, cells: readonly HTMLElement[]): HTMLElement {
  return el("tr", isUp ? {} : { class: "is-down" }, el("th", {}, `S${server}`), ...cells);
}

const MOST_KEYS = 40;

/**
 * Returns the keys of these stores that a table shows, in order, and a caption that counts the others. A key is a
 * number, which `run.text` turns into its text.
 */
export function shownKeys(run: Run, states: readonly ServerState[]): { keys: number[]; more: HTMLElement | null } {
  const all = [...new Set(states.flatMap(({ store }) => [...store.keys()]))];
  const keys = all.toSorted((a, b) => (run.text(a) < run.text(b) ? -1 : 1)).slice(0, MOST_KEYS);
  const others = all.length - keys.length;
  const text = `${MOST_KEYS} keys are shown, and ${others} more ${others === 1 ? "key is" : "keys are"} not.`;
  return { keys, more: others === 0 ? null : el("caption", {}, text) };
}

/** Longer values are cut at the front, so that the latest appends stay visible. */
const MOST_CHARACTERS = 26;

/**
 * Shows the stores, with a row per server and a column per key. Values older than the newest version are highlighted.
 * While the servers are folded, it shows only the store that has applied the most.
 */
export function showStores(table: HTMLElement, run: Run, all: readonly ServerState[], isFolded: boolean): void {
  const running = all.filter(({ isUp }) => isUp);
  const states = isFolded ? running.toSorted((a, b) => b.applied - a.applied).slice(0, 1) : all;
  const { keys, more } = shownKeys(
    run,
    states.filter(({ isUp }) => isUp),
  );
  if (keys.length === 0) {
    const text = running.length === 0 ? "No server is running." : "The store is empty at this moment.";
    return fill(table, el("caption", {}, text));
  }
  const newestOf = (key: number): number => Math.max(...running.map(({ store }) => store.get(key)?.version ?? 0));
  const head = el("tr", {}, el("th"), ...keys.map((key) => el("th", {}, run.text(key))));
  const rows = states.map((state, server) => {
    const cells = keys.map((key) => storeCell(state.isUp ? state.store.get(key) : undefined, newestOf(key)));
    return isFolded ? el("tr", {}, el("th", {}, "Store"), ...cells) : rowOf(server, state, cells);
  });
  fill(table, more, el("thead", {}, head), el("tbody", {}, ...rows));
}

function storeCell(stored: Stored | undefined, newest: number): HTMLElement {
  if (stored === undefined) return el("td", {}, "–");
  const { value, version } = stored;
  const text = value.length <= MOST_CHARACTERS ? value : `…${value.slice(-MOST_CHARACTERS)}`;
  const attributes = { class: version < newest ? "behind" : "", title: `version ${version}: ${value}` };
  return el("td", attributes, text === "" ? "“”" : text, el("sub", {}, String(version)));
}
