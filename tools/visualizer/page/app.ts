// The core of the visualizer's timeline view, which draws a recorded run with one lane for each server and client. The
// handlers of keys and pointer call `App`, which redraws the canvases and panels.
//
// In a run that a user's test has recorded, the clients are that test's programs (`run.hasPrograms`). The servers are
// then of less interest, and can be folded away.

import { lowerBound, seconds } from "../../../runtime/index.js";
import { chainOf } from "./causal.js";
import { showDetails } from "./panels/details.js";
import { byId, el, fill } from "./dom.js";
import { Surface } from "./draw.js";
import { EventList } from "./panels/event-list.js";
import { showFailure } from "./panels/failure.js";
import { hitTest, programEventsAt, type Hit } from "./timeline/hit.js";
import { GUTTER, SwimLanes } from "./timeline/lanes.js";
import { showApplied } from "./panels/applied.js";
import { cellAt, drawMatrix, firstColumn, HEAD_HEIGHT, ROW_HEIGHT } from "./panels/matrix.js";
import { drawOverview } from "./timeline/overview.js";
import { Run, type MarkKind, type Message } from "./run.js";
import type { Loaded, Scene, Selection } from "./scene.js";
import { showFigures, showStores } from "./panels/servers.js";
import { ServerState, States } from "./state.js";
import { themeOf, type Theme } from "./theme.js";
import { drawTimeline } from "./timeline/timeline.js";
import { say } from "./toast.js";
import { Viewport } from "./timeline/viewport.js";
import { Visible } from "./timeline/visible.js";
import { eventText, operationGist } from "./event-text.js";
import { eventNumber, nameOf, termText } from "./format.js";
import { messageGist } from "./message-text.js";

const MOST_TIP_LINES = 8;

/**
 * Decodes and indexes a record. `states` gives the servers' state at an event, and `visible` what lies in a time range.
 */
export function load(record: unknown): Loaded {
  const run = new Run(record);
  return { run, states: new States(run), visible: new Visible(run) };
}

/** Returns the position in a sorted list of the last event that is not after `event`, or -1. */
function lastAtOrBefore(events: Int32Array, event: number): number {
  return lowerBound(events, event + 1) - 1;
}

/** The state of the timeline view: the run on the screen, the cursor in it, and the user's selection. */
export class App {
  readonly viewport = new Viewport();
  readonly timeline = new Surface(byId("timeline"));
  readonly overview = new Surface(byId("overview"));
  /** The servers' logs, with a row for each server and a column for each index. */
  readonly logMatrix = new Surface(byId("matrix"));
  /** The run on the screen, with its indexes. */
  loaded: Loaded;
  cursor = 0;
  selection: Selection | null = null;
  /** The events that match the search. */
  matches: readonly number[] = [];
  /** The first event in which a fork (a rerun with a change) differs from the original run. */
  divergence: number | null = null;
  /** A second run, which is drawn below this one on the same time axis. */
  other: Loaded | null = null;
  /** The captions of this run and of `other`. */
  captions: readonly [own: string, other: string] = ["", ""];
  /** How many columns the matrix is scrolled back from the end of the logs. */
  matrixBack = 0;
  /** Called when the cursor has moved, or `other` has changed. */
  onMove: () => void = () => {};
  /** Called when the listed events have changed: another run is shown, or the servers are folded or unfolded. */
  onList: () => void = () => {};
  /** Whether the timeline and the list of events leave out the servers and their messages. */
  areServersFolded = false;
  readonly #events: EventList;
  readonly #darkness = matchMedia("(prefers-color-scheme: dark)");
  #theme: Theme = themeOf(this.#darkness.matches);
  #isRedrawScheduled = false;

  constructor(loaded: Loaded) {
    this.loaded = loaded;
    this.#events = new EventList(byId("events"), (event) => this.go(event));
    this.#darkness.addEventListener("change", () => {
      this.#theme = themeOf(this.#darkness.matches);
      this.redraw();
    });
    new ResizeObserver(() => this.redraw()).observe(this.timeline.canvas);
    this.viewport.fit(loaded.run.endMs);
    this.redraw();
  }

  get run(): Run {
    return this.loaded.run;
  }

  /** The events in the list. */
  get listed(): Int32Array {
    return this.areServersFolded ? this.loaded.visible.programEvents : this.loaded.visible.allEvents;
  }

  /** The last listed event at or before the cursor. It differs from the cursor only while the servers are folded. */
  get #listedCursor(): number {
    return this.listed[Math.max(0, lastAtOrBefore(this.listed, this.cursor))] ?? 0;
  }

  foldServers(isFolded: boolean): void {
    this.areServersFolded = isFolded;
    byId("inspector").classList.toggle("folded", isFolded);
    byId("fold").textContent = isFolded ? "Show servers" : "Hide servers";
    this.onList();
    this.redraw();
    // The servers' lanes are below those of the programs, which may fill the view. This runs after the redraw.
    requestAnimationFrame(() => byId("lanes").scrollTo(0, isFolded ? 0 : this.timeline.height));
  }

  scene(): Scene {
    const { loaded, viewport, cursor, selection, matches, divergence, other } = this;
    const height = other === null ? this.timeline.height : Math.floor(this.timeline.height / 2);
    const caption = other === null ? "" : this.captions[0];
    const lanes = new SwimLanes(loaded, height, viewport, this.areServersFolded);
    return { loaded, viewport, lanes, cursor, selection, matches, divergence, caption, theme: this.#theme };
  }

  /** Switches to another run, and keeps the cursor's time and the visible range. */
  show(loaded: Loaded, divergence: number | null): void {
    const ms = this.run.length === 0 ? 0 : this.run.timeAt(this.cursor);
    const { fromMs, toMs } = this.viewport;
    this.loaded = loaded;
    this.selection = null;
    this.matrixBack = 0;
    this.divergence = divergence;
    this.onList();
    showHeader(loaded, this);
    this.viewport.fit(loaded.run.endMs);
    this.viewport.show(fromMs, toMs);
    this.go(loaded.run.eventAt(ms));
  }

  /** Moves the cursor to an event. */
  go(event: number): void {
    this.cursor = Math.max(0, Math.min(event, this.run.length - 1));
    if (this.run.length > 0) this.viewport.reveal(this.run.timeAt(this.cursor));
    this.onMove();
    byId("status").textContent = this.run.length === 0 ? "" : eventText(this.run, this.#listedCursor);
    this.redraw();
  }

  /** Moves the cursor by a number of listed events. */
  step(by: number): void {
    const { listed, cursor } = this;
    // The cursor may lie between two listed events. Counting from the one behind it makes the first step reach the
    // other.
    const earlier = lastAtOrBefore(listed, cursor);
    const later = lowerBound(listed, cursor);
    const from = by > 0 ? earlier : later;
    this.go(listed[Math.max(0, Math.min(from + by, listed.length - 1))] ?? 0);
  }

  /**
   * Moves the cursor to an event, and unfolds the servers if it is one of theirs. If no program has used the store
   * (`showsStore` is false), the servers have no part in the test, and stay folded.
   */
  #reveal(event: number): void {
    if (this.areServersFolded && this.loaded.visible.showsStore && !this.listed.includes(event)) {
      this.foldServers(false);
    }
    this.go(event);
  }

  /** Moves the cursor to the next or previous event of a kind. If there is none, the cursor stays. */
  jump(kind: MarkKind, direction: 1 | -1): void {
    // A server's crash is also listed as a fault, so there is no need to unfold the servers for it.
    const marks =
      this.areServersFolded && kind === "fault" ? this.run.faults.map(({ began }) => began) : this.run.marks[kind];
    this.goAmong(marks, direction, `no ${direction > 0 ? "later" : "earlier"} ${kind}`);
  }

  goAmong(events: readonly number[], direction: 1 | -1, otherwise: string): void {
    const next =
      direction > 0 ? events.find((event) => event > this.cursor) : events.findLast((event) => event < this.cursor);
    if (next === undefined) {
      say(otherwise);
    } else {
      this.#reveal(next);
    }
  }

  pick(hit: Hit | null): void {
    if (hit === null) {
      this.selection = null;
    } else if (hit.type === "message") {
      this.selection = { ...hit, events: [hit.message.sent, ...hit.message.ends] };
    } else {
      const chain = chainOf(this.run, hit.operation);
      this.selection = { ...hit, chain, events: chain.links.map(({ event }) => event) };
    }
    this.redraw();
  }

  /** Selects the message or operation of the event at the cursor. */
  pickAtCursor(): void {
    const message = this.run.messageOf(this.#listedCursor);
    const operation = this.run.operationOf(this.#listedCursor);
    if (operation) {
      this.pick({ type: "operation", operation });
    } else if (message) {
      this.pick({ type: "message", message });
    } else {
      say("this event is neither a message nor an operation");
    }
  }

  zoom(factor: number, aroundMs: number = this.run.length === 0 ? 0 : this.run.timeAt(this.cursor)): void {
    this.viewport.zoom(factor, aroundMs);
    this.redraw();
  }

  pan(ms: number): void {
    this.viewport.pan(ms);
    this.redraw();
  }

  fit(): void {
    this.viewport.fit(this.run.endMs);
    this.redraw();
  }

  hitAt(x: number, y: number): Hit | null {
    const scene = this.scene();
    return y > scene.lanes.height ? null : hitTest(x, y, scene);
  }

  /** Returns the events that are marked at a point of a program's lane, such as its start or a line of its output. */
  programEventsAt(x: number, y: number): number[] {
    return programEventsAt(x, y, this.scene());
  }

  /** Schedules a redraw for the next animation frame. Repeated calls cause only one. */
  redraw(): void {
    if (this.#isRedrawScheduled) return;
    this.#isRedrawScheduled = true;
    requestAnimationFrame(() => {
      this.#isRedrawScheduled = false;
      this.#draw();
    });
  }

  #draw(): void {
    const { timeline, overview, logMatrix, run } = this;
    const states = run.length === 0 ? [new ServerState()] : this.loaded.states.at(this.cursor);
    logMatrix.canvas.style.height = `${HEAD_HEIGHT + states.length * ROW_HEIGHT}px`;
    if (run.hasPrograms) timeline.canvas.style.minHeight = `${this.scene().lanes.leastHeight}px`;
    // Read all sizes before changing the DOM, because each read after a change forces a new layout.
    for (const surface of [timeline, overview, logMatrix]) surface.prepare();

    const scene = this.scene();
    this.#drawPanel();
    this.#drawTimelines(scene);
    drawOverview(overview, scene);
    showFigures(byId("figures"), run, states, this.#theme);
    // A record "from outside" has only what the servers have sent and applied, as for a student's Raft. It lacks their
    // logs and stores.
    if (run.record.isFromOutside) {
      showApplied(byId("applied"), run, this.cursor, this.#theme);
    } else {
      drawMatrix(logMatrix, scene, this.#firstColumn());
      showStores(byId("stores"), run, states, this.areServersFolded);
    }
  }

  #drawTimelines(scene: Scene): void {
    const { other, timeline, run } = this;
    drawTimeline(timeline, scene);
    if (other === null || run.length === 0) return;

    // The other run goes into the lower half, with its cursor at the same time. Selection and search do not apply to
    // it.
    const { height } = scene.lanes;
    const [, caption] = this.captions;
    const cursor = other.run.eventAt(run.timeAt(this.cursor));
    const lanes = new SwimLanes(other, height, this.viewport, false);
    const otherScene = { ...scene, loaded: other, lanes, cursor, caption, selection: null, matches: [] };

    timeline.context.translate(0, height);
    drawTimeline(timeline, otherScene);
    timeline.box(this.#theme.diverge, 0, 0, timeline.width, 1.5);
    timeline.context.translate(0, -height);
  }

  #drawPanel(): void {
    const { run, selection } = this;
    this.#events.show(run, this.listed, this.#listedCursor, new Set(selection?.events));
    const position = lowerBound(this.listed, this.#listedCursor);
    showDetails(byId("details"), run, this.#listedCursor, position, selection, {
      go: (event) => this.#reveal(event),
      pick: (hit) => this.pick(hit),
    });
    const place = `event ${eventNumber(position)} of ${eventNumber(this.listed.length - 1)}`;
    byId("place").textContent = run.length === 0 ? "" : place;
  }

  #firstColumn(): number {
    return firstColumn(this.loaded.states.at(this.cursor), this.logMatrix.width, this.matrixBack);
  }

  scrollMatrix(columns: number): void {
    const last = Math.max(0, ...this.loaded.states.at(this.cursor).map((state) => state.lastIndex));
    this.matrixBack = Math.max(0, Math.min(last - 1, this.matrixBack + columns));
    this.redraw();
  }

  /** Returns the tooltip for a point of the log matrix. */
  matrixTooltipAt(x: number, y: number): string | null {
    const { server, index } = cellAt(x, y, this.#firstColumn());
    const state = this.loaded.states.at(this.cursor)[server];
    if (!state || index < 1 || index > state.lastIndex) return null;
    if (index <= state.snapshotIndex) return `S${server} entry ${index}: in the snapshot up to ${state.snapshotIndex}`;
    const entry = state.log[index - state.snapshotIndex - 1] as number;
    const words = [index <= state.commit ? "committed" : "not committed"];
    if (index <= state.applied) words.push("applied");
    if (index > state.durable) words.push("not durable yet");
    const term = termText(this.run.plan, this.run.entryTerm(entry));
    return `S${server} entry ${index}, ${term}: ${this.run.entryText(entry)}\n${words.join(", ")}`;
  }

  /** Returns the tooltip for a point of the timeline. */
  timelineTooltipAt(x: number, y: number): string | null {
    const events = this.programEventsAt(x, y).slice(-MOST_TIP_LINES);
    if (events.length > 0) return events.map((event) => eventText(this.run, event)).join("\n");

    const hit = this.hitAt(x, y);
    if (hit?.type === "operation") {
      const { client } = hit.operation;
      // In a record, client c has the number -1 - c.
      const name = this.run.hasPrograms ? nameOf(this.run, client) : `client ${-1 - client}`;
      return `${name}: ${operationGist(hit.operation)}`;
    }
    if (hit?.type === "message") return this.#messageTooltip(hit.message);

    if (x < GUTTER) return null;
    const ms = this.viewport.ms(x);
    const server = this.scene().lanes.serverAt(y);
    const faults = this.loaded.visible.faults
      .filter(({ fromMs, toMs }) => fromMs <= ms && ms <= toMs)
      .filter(({ fault }) => server === null || fault.servers.length === 0 || fault.servers.includes(server))
      .map(({ fault }) => fault.text);
    return faults.length > 0 ? faults.join("\n") : null;
  }

  #messageTooltip(message: Message): string {
    const { run } = this;
    const time = seconds(run.timeAt(message.sent));
    // The event's text is the route and then the gist, which gets a line of its own.
    const gist = messageGist(run, message);
    return `${time} s  ${eventText(run, message.sent).replace(gist, `\n${gist}`)}`;
  }
}

/** Shows the run's title and verdict at the top of the page. */
function showHeader(loaded: Loaded, app: App): void {
  const { record } = loaded.run;
  document.title = `${record.title} · kvraft run inspector`;
  byId("title").textContent = record.title;
  const { showsStore, programEvents } = loaded.visible;
  const eventCount = showsStore ? loaded.run.length : programEvents.length;
  const facts = [
    showsStore ? `${record.servers} servers · ${record.clients} clients` : `${record.clients} machines`,
    `${seconds(loaded.run.endMs, 2)} s`,
    `${eventCount.toLocaleString("en")} events`,
  ];
  byId("facts").textContent = facts.join(" · ");

  const verdict = byId("verdict");
  verdict.className = record.outcome.ok ? "ok" : "bad";
  fill(verdict, el("b", {}, record.outcome.ok ? "passed" : "failed"), ` ${record.outcome.text.split("\n", 1)[0]}`);
  verdict.title = record.outcome.text;
  showFailure(loaded.run, (event) => app.go(event));

  for (const id of ["to-stage", "to-fork"]) byId(id).hidden = loaded.run.plan === null;
  byId("inspector").classList.toggle("from-outside", record.isFromOutside === true);
  byId("inspector").classList.toggle("programs", loaded.run.hasPrograms);
  byId("inspector").classList.toggle("without-store", !showsStore);
}
