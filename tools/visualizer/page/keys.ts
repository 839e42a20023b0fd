// The visualizer's keyboard shortcuts, with their buttons and their list in the help.

import type { App } from "./app.js";
import { el, fill } from "./dom.js";

/** A keyboard shortcut, which may also have a button. */
export interface Action {
  /** The keys that trigger the action. The help shows only the first. */
  readonly keys: readonly string[];
  readonly text: string;
  readonly run: () => void;
  /** The label of the action's button below the timeline, or null if it has none. */
  readonly button: string | null;
}

/** Creates an action. `keys` has `KeyboardEvent.key` names separated by spaces, with "Space" for the space bar. */
export function action(keys: string, text: string, run: () => void, button: string | null = null): Action {
  return { keys: keys.split(" "), text, run, button };
}

/** Returns the actions that navigate a run, grouped as their buttons are. */
export function movesOf(app: App): Action[][] {
  const step = (by: number) => (): void => app.step(by);
  const ofStore = app.loaded.visible.showsStore ? (["election", "commit"] as const) : [];
  const jumps = ([...ofStore, "fault", "violation"] as const).map((kind) => [
    action(kind.charAt(0).toUpperCase(), `previous ${kind}`, () => app.jump(kind, -1), "‹"),
    action(kind.charAt(0), `next ${kind}`, () => app.jump(kind, 1), `${kind} ›`),
  ]);
  return [
    [
      action("Home", "first event", () => app.step(-Infinity), "«"),
      action("ArrowLeft", "previous event", step(-1), "‹"),
      action("ArrowRight", "next event", step(1), "›"),
      action("End", "last event", () => app.step(Infinity), "»"),
      action("Shift+ArrowLeft", "ten events back", step(-10)),
      action("Shift+ArrowRight", "ten events on", step(10)),
    ],
    ...jumps,
    [
      action("- ArrowDown", "show more time", () => app.zoom(1.6), "−"),
      action("+ = ArrowUp", "show less time", () => app.zoom(1 / 1.6), "+"),
      action("0", "show the whole run", () => app.fit(), "all"),
      action("[", "earlier times", () => app.pan(-app.viewport.spanMs / 4)),
      action("]", "later times", () => app.pan(app.viewport.spanMs / 4)),
    ],
  ];
}

const nameOf = ({ keys }: Action): string => (keys[0] ?? "").replace("ArrowLeft", "←").replace("ArrowRight", "→");

/** Renders the buttons of the actions that have one, group by group. */
export function showButtons(box: HTMLElement, groups: readonly (readonly Action[])[]): void {
  const buttons = groups.map((group) => {
    const own = group.filter((each) => each.button !== null);
    return own.map((each) => {
      const words = { title: `${each.text} (${nameOf(each)})`, "aria-label": each.text };
      return el("button", { ...words, "data-key": each.keys[0] ?? "" }, each.button);
    });
  });
  fill(box, ...buttons.map((own) => el("span", { class: "group" }, ...own)));
}

/**
 * Fills the help's list of keys, and handles those keys while `view` is visible. They work whatever has the focus,
 * except in an open dialog, or in a form field other than a slider. A click on a button with `data-key` acts like that
 * key.
 */
export function listenToKeys(view: HTMLElement, list: HTMLElement, groups: readonly (readonly Action[])[]): void {
  const help = groups.flat().flatMap((each) => [el("dt", {}, el("kbd", {}, nameOf(each))), el("dd", {}, each.text)]);
  fill(list, ...help);

  const actions = new Map(groups.flat().flatMap((each) => each.keys.map((key) => [key, each.run])));
  document.addEventListener("keydown", (event) => {
    // A key that has just switched the view must not act in the new view too.
    if (view.hidden || event.defaultPrevented || event.ctrlKey || event.metaKey || event.altKey) return;
    // An open dialog or popover gets all keys. The browser closes it on Escape.
    const above = document.querySelector<HTMLDialogElement>("dialog[open], :popover-open");
    if (above !== null) {
      if (event.key === "?" && above.contains(list)) above.close();
      return;
    }
    const target = event.target as Partial<HTMLElement>;
    if (target.matches?.("input:not([type=range]), select") && event.key !== "Escape") return;
    // Leave Enter and the space bar to a focused button, which they press.
    if (target.tagName === "BUTTON" && (event.key === "Enter" || event.key === " ")) return;
    const key = event.key === " " ? "Space" : event.key;
    const run = actions.get(event.shiftKey && key.startsWith("Arrow") ? `Shift+${key}` : key);
    if (run === undefined) return;
    event.preventDefault();
    run();
  });
  view.addEventListener("click", (event) => {
    const target = event.target as HTMLElement;
    // A button that the pointer has pressed must not keep the focus, or the space bar would press it again. A press by
    // the keyboard has a `detail` of 0.
    if (event.detail > 0) target.closest("button")?.blur();
    const button = target.closest<HTMLElement>("[data-key]");
    actions.get(button?.dataset["key"] ?? "")?.();
  });
}
