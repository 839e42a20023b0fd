// The panels that the visualizer's timeline view shows first for a failed run: the injected faults, and the text of the
// failure.

import { seconds } from "../../../../runtime/index.js";
import { EventKind, PROGRAM_EVENTS } from "../../../../sim/internal.js";
import { byId, el, fill, paragraph } from "../dom.js";
import { eventText } from "../event-text.js";
import type { Run } from "../run.js";

/** This many of the latest faults are shown at once, and the earlier ones on request. */
const MAX_OPEN_FAULTS = 6;

/** The lines of a history's diagram, as sim/checker/timeline.ts draws them. */
const DIAGRAM = /((?:^ +process .*\|-.*\n?)+)/m;

interface Fault {
  readonly event: number;
  readonly text: string;
}

/** Formats a text that may hold a history's diagram. The sentences wrap, and the diagram scrolls. */
export function withDiagram(kind: string, text: string): HTMLElement {
  const parts = text
    .split(DIAGRAM)
    .map((part, i) => (i % 2 === 0 ? paragraph("lines", part) : el("pre", { class: "diagram", tabindex: "0" }, part)));
  return el("div", { class: kind }, ...parts);
}

/** Shows why a run has failed. A click on a fault calls `go` with its event. */
export function showFailure(run: Run, go: (event: number) => void): void {
  const { ok, hints, text } = run.record.outcome;
  byId("hints").hidden = hints === undefined;
  fill(byId("hints"), withDiagram("bad", text), ...(hints ?? []).map((hint) => el("p", {}, hint)));
  byId("inspector").classList.toggle("with-diagram", DIAGRAM.test(run.record.illegal?.text ?? text));

  const faults = ok ? [] : faultsOf(run);
  const listOf = (some: readonly Fault[]): HTMLElement => el("ol", {}, ...some.map((fault) => itemOf(run, fault, go)));
  const earlier = faults.slice(0, -MAX_OPEN_FAULTS);
  const folded = el("details", {}, el("summary", {}, `${earlier.length} earlier`));
  folded.addEventListener("toggle", () => folded.append(listOf(earlier)), { once: true });
  const failure = { event: run.marks.violation[0] ?? run.length - 1, text: "the failure" };
  byId("faults").hidden = faults.length === 0;
  if (faults.length === 0) return;
  fill(
    byId("faults"),
    el("h2", {}, "Faults before the failure"),
    earlier.length > 0 ? folded : null,
    listOf([...faults.slice(-MAX_OPEN_FAULTS), failure]),
  );
}

function itemOf(run: Run, { event, text }: Fault, go: (event: number) => void): HTMLElement {
  const link = el("a", { href: `#event=${event}` }, `${seconds(run.timeAt(event), 3)} s: ${text}`);
  // Following the link would discard a fork.
  link.addEventListener("click", (click) => {
    click.preventDefault();
    go(event);
  });
  return el("li", {}, link);
}

/** Returns the faults that began before the first violation, in order. */
function faultsOf(run: Run): Fault[] {
  const spans = new Map(run.faults.map((span) => [span.began, span]));
  const starts = new Set(
    run.faults.flatMap(({ began, servers }) => servers.map((actor) => `${actor} ${run.timeAt(began)}`)),
  );
  const faults: Fault[] = [];
  for (let event = 0; event < (run.marks.violation[0] ?? run.length); event++) {
    const span = spans.get(event);
    // A span is a recorded fault with a start and an end. A signal to a program has none, and neither has a crash in a
    // lab's test or in a forked run, so these are listed from their own events.
    const isSignal = run.kind[event] === EventKind.program && PROGRAM_EVENTS[run.b[event] as number] === "signal";
    if (span !== undefined) {
      const ms = run.endAt(span.ended) - run.timeAt(event);
      const length = span.ended === null ? "until the end" : `for ${seconds(ms, 3)} s`;
      faults.push({ event, text: ms === 0 ? span.text : `${span.text}, ${length}` });
    } else if (isSignal || run.kind[event] === EventKind.crash) {
      const isPartOfSpan = run.record.isFromOutside !== true && starts.has(`${run.a[event]} ${run.timeAt(event)}`);
      if (!isPartOfSpan) faults.push({ event, text: eventText(run, event) });
    }
  }
  return faults;
}
