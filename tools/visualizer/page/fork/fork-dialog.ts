// The dialog of the visualizer's timeline view in which the user forks a run: simulates it again with one change, such
// as a dropped message, a crash or a partition.

import { seconds } from "../../../../runtime/index.js";
import { RoleCode } from "../../../../sim/internal.js";
import type { App } from "../app.js";
import { button, byId, el, fill, heading, paragraph } from "../dom.js";
import { changeMessage, crash, partition, type Change } from "./fork.js";
import { actorName } from "../format.js";
import { messageGist } from "../message-text.js";
import { say } from "../toast.js";

const NO_PLAN =
  "This run cannot be forked: its record holds no plan to run again. Runs of `kvraft sweep` do; the demo, live " +
  "clusters and tests of your own code are only written down.";

/**
 * Opens the dialog that asks how to fork the run. It calls `run` with the change, or with null for an unchanged rerun.
 */
export function openForkDialog(app: App, run: (change: Change | null) => void): void {
  const dialog = byId("fork") as HTMLDialogElement;
  const start = (change: Change | null): void => {
    if (![...dialog.querySelectorAll("input")].every((input) => input.reportValidity())) return;
    dialog.close();
    run(change);
  };
  const { replay } = app.run.record;
  fill(
    dialog,
    heading(`Fork at ${seconds(app.run.timeAt(app.cursor) || 0, 4)} s`, "Close", () => dialog.close()),
    ...(app.run.plan === null ? [el("p", {}, NO_PLAN)] : choicesOf(app, start)),
    replay === null ? null : paragraph("hint", "In a terminal it runs again by ", el("kbd", {}, replay)),
  );
  dialog.showModal();
}

function choicesOf(app: App, start: (change: Change | null) => void): HTMLElement[] {
  return [
    paragraph("hint", "The run begins anew in this page and is the same up to the change."),
    ...messagePart(app, start),
    ...serverParts(app, start),
    el("h2", {}, "No change"),
    paragraph(
      "links",
      button("Run it again as it was", () => start(null)),
    ),
  ];
}

/** Returns the dialog's controls for the selected message, or else for the message of the event at the cursor. */
function messagePart({ run, cursor, selection }: App, start: (change: Change) => void): HTMLElement[] {
  const message = selection?.type === "message" ? selection.message : run.messageOf(cursor);
  if (message === null) {
    const advice = "Pick one on the timeline first: then it can be dropped, delayed or duplicated.";
    return [el("h2", {}, "A message"), paragraph("hint", advice)];
  }
  const ms = numberInput(50, "Milliseconds of delay");
  const late = (type: "delay" | "duplicate") => (): void =>
    start(changeMessage(run, message, { type, byMs: Number(ms.value) }));
  return [
    el("h2", {}, "The message"),
    paragraph("gist", `${actorName(message.from)} → ${actorName(message.to)} ${messageGist(run, message)}`),
    paragraph(
      "links",
      button("Drop it", () => start(changeMessage(run, message, { type: "drop" }))),
      button("Delay it", late("delay")),
      button("Duplicate it", late("duplicate")),
      el("label", {}, "by ", ms, " ms"),
    ),
  ];
}

function serverParts(app: App, start: (change: Change) => void): HTMLElement[] {
  const { run, cursor, loaded } = app;
  const states = loaded.states.at(cursor);
  const leader = Math.max(
    0,
    states.findIndex(({ isUp, role }) => isUp && role === RoleCode.leader),
  );
  const server = el("select", { "aria-label": "Server" }) as HTMLSelectElement;
  for (const id of states.keys()) server.add(new Option(`S${id}`, String(id), false, id === leader));
  const power = checkbox();
  const downMs = numberInput(1000, "Milliseconds until it starts again");
  const side = states.map((_, id) => checkbox(id === leader));
  const cutMs = numberInput(2000, "Milliseconds until it heals");
  return [
    el("h2", {}, "Crash a server here"),
    paragraph(
      "links",
      server,
      el("label", {}, power, " with power lost"),
      el("label", {}, "for ", downMs, " ms"),
      button("Crash it", () => start(crash(run, cursor, Number(server.value), power.checked, Number(downMs.value)))),
    ),
    el("h2", {}, "Cut these off from the others here"),
    paragraph(
      "links",
      ...side.map((box, id) => el("label", {}, box, ` S${id}`)),
      el("label", {}, "for ", cutMs, " ms"),
      button("Partition", () => {
        const chosen = side.flatMap(({ checked }, id) => (checked ? [id] : []));
        if (chosen.length === 0 || chosen.length === side.length) {
          say("both sides need a server");
        } else {
          start(partition(run, cursor, chosen, Number(cutMs.value)));
        }
      }),
    ),
  ];
}

function checkbox(checked = false): HTMLInputElement {
  return Object.assign(el("input", { type: "checkbox" }) as HTMLInputElement, { checked });
}

function numberInput(value: number, label: string): HTMLInputElement {
  const attributes = { type: "number", min: "1", required: "", value: String(value), "aria-label": label };
  return el("input", attributes) as HTMLInputElement;
}
