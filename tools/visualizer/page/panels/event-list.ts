// The scrolling list of a run's events in the visualizer's timeline view.

import { lowerBound, seconds } from "../../../../runtime/index.js";
import { EventKind, RoleCode } from "../../../../sim/internal.js";
import { el } from "../dom.js";
import type { Run } from "../run.js";
import { eventText } from "../event-text.js";

const OPERATION_TONES = { call: "client", watch: "watch", sent: "state", served: "state" } as const;

/** Returns the height of a row, in pixels. A lab's run shows every field of its messages, which takes two lines. */
function rowHeightOf(run: Run): number {
  return run.record.isFromOutside ? 34 : 20;
}

/** The list of events. It is virtualized: only the visible rows are in the DOM. */
export class EventList {
  readonly #box: HTMLElement;
  readonly #rows: HTMLElement;
  readonly #onPick: (event: number) => void;
  #run: Run | null = null;
  #listed: Int32Array = new Int32Array();
  #cursor = 0;
  #marked: ReadonlySet<number> = new Set();

  constructor(box: HTMLElement, onPick: (event: number) => void) {
    this.#box = box;
    this.#rows = el("div", { class: "rows" });
    this.#onPick = onPick;
    box.append(this.#rows);
    box.addEventListener("scroll", () => this.#draw());
    box.addEventListener("click", (event) => {
      const row = (event.target as HTMLElement).closest<HTMLElement>("[data-event]");
      if (row) this.#onPick(Number(row.dataset["event"]));
    });
  }

  /**
   * Shows the `listed` events of a run and scrolls to the cursor. `marked` has the events that belong to the selection.
   */
  show(run: Run, listed: Int32Array, cursor: number, marked: ReadonlySet<number>): void {
    const isNew = this.#listed !== listed || this.#cursor !== cursor;
    this.#run = run;
    this.#listed = listed;
    this.#cursor = cursor;
    this.#marked = marked;
    const rowHeight = rowHeightOf(run);
    this.#rows.style.setProperty("--row-height", `${rowHeight}px`);
    this.#rows.style.height = `${listed.length * rowHeight}px`;
    const { clientHeight, scrollTop } = this.#box;
    const top = lowerBound(listed, cursor) * rowHeight;
    if (isNew && (top < scrollTop + rowHeight * 2 || top > scrollTop + clientHeight - rowHeight * 3)) {
      this.#box.scrollTop = top - clientHeight / 2 + rowHeight;
    }
    this.#draw();
  }

  #draw(): void {
    const run = this.#run;
    if (run === null) return;
    const rowHeight = rowHeightOf(run);
    const first = Math.max(0, Math.floor(this.#box.scrollTop / rowHeight) - 4);
    const last = Math.min(this.#listed.length, first + Math.ceil(this.#box.clientHeight / rowHeight) + 8);
    const rows: HTMLElement[] = [];
    for (let row = first; row < last; row++) rows.push(this.#row(run, row));
    this.#rows.replaceChildren(...rows);
  }

  #row(run: Run, row: number): HTMLElement {
    const event = this.#listed[row] as number;
    const classes = ["row", toneOf(run, event)];
    if (event === this.#cursor) {
      classes.push("at");
    } else if (event > this.#cursor) {
      classes.push("later");
    }
    if (this.#marked.has(event)) classes.push("marked");
    const text = eventText(run, event);
    const place = { "data-event": String(event), style: `top:${row * rowHeightOf(run)}px` };
    return el(
      "div",
      { class: classes.join(" "), title: text, "aria-selected": String(event === this.#cursor), ...place },
      el("span", { class: "time" }, seconds(run.timeAt(event))),
      el("span", { class: "what" }, text),
    );
  }
}

/** Returns the CSS class that colours an event's row. */
function toneOf(run: Run, event: number): string {
  switch (run.kind[event]) {
    case EventKind.violation:
    case EventKind.crash:
    case EventKind.drop:
      return "bad";
    case EventKind.faultBegin:
    case EventKind.faultEnd:
    case EventKind.program:
    case EventKind.pause:
    case EventKind.resume:
      return "fault";
    case EventKind.invoke:
    case EventKind.return:
    case EventKind.yield:
      return OPERATION_TONES[run.operationOf(event)?.type ?? "call"];
    case EventKind.step:
      // `r` is the server's new role, if the step changed it.
      return run.step(event).r === RoleCode.leader ? "leader" : "state";
    case EventKind.apply:
    case EventKind.start:
    case EventKind.snapshot:
    case EventKind.restore:
      return "state";
    default:
      return "";
  }
}
