// The form of the visualizer's animated view with which the user reads and writes keys of the simulated cluster.

import type { Action } from "../../../sweep/index.js";
import { byId } from "../dom.js";

type Ask = Extract<Action, { type: "operation" }>;

/**
 * Handles the form with which the user sends requests to the cluster. `clients` returns the number of simulated
 * clients, of which the last is the user's.
 */
export function listenToOperationForm(ask: (ask: Ask) => void, clients: () => number): void {
  const form = byId("stage-ask") as HTMLFormElement;
  const field = (name: string): Element => form.elements.namedItem(name) as Element;
  const kind = field("kind") as HTMLSelectElement;
  const key = field("key") as HTMLInputElement;
  const value = field("value") as HTMLInputElement;
  const change = (): void => {
    const isWrite = kind.value !== "get";
    value.hidden = !isWrite;
    value.required = isWrite;
  };
  kind.addEventListener("change", change);
  change();
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    const client = clients() - 1;
    if (client < 0) return;
    const what = { type: "operation", client, kind: kind.value as Ask["kind"], key: key.value } as const;
    ask(value.hidden ? what : { ...what, value: value.value });
  });
}
