// The panel of the visualizer's timeline view that describes one event, message or client operation.

import { seconds } from "../../../../runtime/index.js";
import { button, el, fill, heading, paragraph } from "../dom.js";
import { withDiagram } from "./failure.js";
import type { Hit } from "../timeline/hit.js";
import type { Message, Operation, Run } from "../run.js";
import type { Selection } from "../scene.js";
import { eventText, operationGist } from "../event-text.js";
import { eventNumber, nameOf } from "../format.js";
import { outcomeOf, messageName, messageParts } from "../message-text.js";

interface Actions {
  readonly go: (event: number) => void;
  readonly pick: (hit: Hit | null) => void;
}

/**
 * Shows the details of the selection, or of the event at the cursor if nothing is selected. `position` is that event's
 * index in the list of events.
 */
export function showDetails(
  box: HTMLElement,
  run: Run,
  cursor: number,
  position: number,
  selection: Selection | null,
  actions: Actions,
): void {
  if (selection?.type === "message") {
    showMessage(box, run, selection.message, actions);
  } else if (selection?.type === "operation") {
    showOperation(box, run, selection, actions);
  } else if (run.length === 0) {
    fill(box, paragraph("hint", "Nothing happened in this run."));
  } else if (run.record.outcome.hints && run.marks.violation.includes(cursor)) {
    // The panel of hints already shows the text of the failure, so this one stays empty.
    fill(box);
  } else {
    showEvent(box, run, cursor, position);
  }
}

function showEvent(box: HTMLElement, run: Run, cursor: number, position: number): void {
  fill(
    box,
    el("h3", {}, `Event ${eventNumber(position)} `, el("small", {}, `${seconds(run.timeAt(cursor), 4)} s`)),
    withDiagram("gist", eventText(run, cursor)),
    explanationOf(run, run.operationOf(cursor)),
    paragraph("hint", "Enter picks the message or operation of this event; a click picks any other."),
  );
}

/** Returns the checker's explanation if this is the operation that violates linearizability. */
function explanationOf({ record: { illegal } }: Run, operation: Operation | null): HTMLElement | null {
  if (illegal === null || illegal.operation !== operation?.invoked) return null;
  return withDiagram("explanation", illegal.text);
}

function showMessage(box: HTMLElement, run: Run, message: Message, { go, pick }: Actions): void {
  const { from, to, sent, ends, copies, request } = message;
  const rows = messageParts(run, message).map(([name, value]) =>
    el("tr", {}, el("th", {}, name), el("td", {}, el("code", {}, value))),
  );
  const other = run.messages[request ?? message.reply ?? -1];
  fill(
    box,
    heading(`${nameOf(run, from)} → ${nameOf(run, to)}  ${messageName(run, message)}`, "Let go (Esc)", () =>
      pick(null),
    ),
    paragraph("gist", `Sent at ${seconds(run.timeAt(sent), 4)} s, ${outcomeOf(run, message)}.`),
    copies > 0 ? el("p", {}, `The network made ${copies} more of it.`) : null,
    el("table", { class: "parts" }, ...rows),
    paragraph(
      "links",
      button("to its sending", () => go(sent)),
      ...ends.slice(0, 3).map((event) => button("to its end", () => go(event))),
      other
        ? button(request === null ? "its reply" : "its request", () => pick({ type: "message", message: other }))
        : el("span", { class: "hint" }, request === null && !run.isTcp(message) ? "It was never answered." : ""),
    ),
  );
}

function showOperation(
  box: HTMLElement,
  run: Run,
  { operation, chain }: Extract<Selection, { type: "operation" }>,
  { go, pick }: Actions,
): void {
  const start = run.timeAt(operation.invoked);
  const links = chain.links.map(({ event, stage, text }) =>
    el(
      "li",
      { class: `stage-${stage}`, click: () => go(event) },
      el("b", {}, stage),
      el("span", {}, text),
      el("span", { class: "time" }, `+${(run.timeAt(event) - start).toFixed(1)} ms`),
    ),
  );
  const explanation = explanationOf(run, operation);
  const client = run.hasPrograms ? nameOf(run, operation.client) : `Client ${-1 - operation.client}`;
  const isRelated = run.record.illegal?.others.includes(operation.invoked) === true;
  fill(
    box,
    heading(`${client}: ${operationGist(operation)}`, "Let go (Esc)", () => pick(null)),
    paragraph("gist", `Called at ${seconds(start, 4)} s, ${lengthOf(run, operation)}.`),
    explanation && paragraph("bad", "No order of the operations explains this answer."),
    isRelated ? paragraph("bad", "It contradicts the illegal operation.") : null,
    explanation,
    el("ol", { class: "chain" }, ...links),
  );
}

function lengthOf(run: Run, { invoked, returned, outcome, type }: Operation): string {
  if (returned === null) return type === "watch" ? "open until the end" : "never answered";
  const ms = (run.timeAt(returned) - run.timeAt(invoked)).toFixed(1);
  if (type === "watch") return `open for ${ms} ms`;
  return outcome === "ok" ? `answered after ${ms} ms` : `given up after ${ms} ms`;
}
