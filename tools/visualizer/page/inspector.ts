// Sets up the visualizer's timeline view (the "inspector"): its keys, pointer, search, forks and URL. In a run of a
// user's test, the clients are "programs", and the servers' lanes can be hidden ("folded").

import { App, showHeader } from "./app.js";
import { Comparison } from "./fork/compare.js";
import { byId } from "./dom.js";
import { action, listenToKeys, movesOf, showButtons } from "./keys.js";
import { listenToMatrix, listenToOverview, listenToTimeline } from "./pointer.js";
import type { Loaded } from "./scene.js";
import { Search } from "./search.js";

/** The URL is updated once the cursor has rested this long, because browsers limit how often it may change. */
const ADDRESS_MS = 250;

/** The time shown before and after the current moment when the user switches from the animated view. */
const AROUND_MS = 1000;

/** A run of programs opens on the time of about this many of their last operations and TCP messages. */
const OPENING_OPERATIONS = 20;

/** The timeline view. It shows one run, which the user can fork. */
export class Inspector {
  readonly #root = byId("inspector");
  readonly #app: App;
  readonly #comparison: Comparison;

  /** `toStage` is called to show the same moment in the animated view. */
  constructor(loaded: Loaded, toStage: (loaded: Loaded, event: number) => void) {
    const app = new App(loaded);
    this.#app = app;
    this.#comparison = new Comparison(app);
    const comparison = this.#comparison;
    const search = new Search(app);
    const help = byId("help") as HTMLDialogElement;
    const moves = movesOf(app);
    const fold = action("s", "show or hide the servers", () => app.foldServers(!app.areServersFolded));
    if (loaded.run.hasPrograms) this.#focusOnPrograms();
    showHeader(loaded, app);
    listenToTimeline(app);
    listenToOverview(app);
    listenToMatrix(app);
    showButtons(byId("moves"), moves);
    listenToKeys(this.#root, byId("keys"), [
      ...moves,
      [
        action("Enter", "pick the message or operation at the cursor", () => app.pickAtCursor()),
        action("Escape", "let go of it", () => (search.isActive ? search.blur() : app.pick(null))),
        action("/", "search the events", () => search.focus()),
        action("n", "next find", () => search.go(1)),
        action("N", "previous find", () => search.go(-1)),
        action("k", "fork: change the run from here and run it again", () => comparison.open()),
        action("t", "switch between the original and the fork", () => comparison.toggle()),
        action("p", "the same moment as a moving picture", () => toStage(app.loaded, app.cursor)),
        ...(loaded.run.hasPrograms && loaded.visible.showsStore ? [fold] : []),
        action("?", "this page", () => help.showModal()),
      ],
    ]);
  }

  /** Folds the servers, and zooms in on what the programs did last. */
  #focusOnPrograms(): void {
    const { run, viewport } = this.#app;
    this.#app.foldServers(true);
    const writes = this.#app.loaded.visible.programs.flatMap((lane) => lane.writes ?? []);
    const starts = [...run.operations.map(({ invoked }) => invoked), ...writes].toSorted((a, b) => a - b);
    const first = starts.at(-OPENING_OPERATIONS) ?? starts[0];
    const spanMs = Math.max(10, run.endMs - run.timeAt(first ?? 0));
    viewport.overrun = 0.2;
    viewport.show(run.endMs - spanMs * 1.05, run.endMs + spanMs * 0.25);
  }

  /** Shows another run, at one of its events. */
  show(loaded: Loaded, event: number): void {
    this.#app.show(loaded, null);
    this.#comparison.begin();
    showHeader(loaded, this.#app);
    const ms = loaded.run.timeAt(event);
    this.#app.viewport.show(Math.max(0, ms - AROUND_MS), ms + AROUND_MS);
    this.#app.go(event);
  }

  /**
   * Keeps `#seq=123` in the URL in sync with the selected event, and applies it when the page opens or the URL changes.
   */
  followAddress(): void {
    const app = this.#app;
    let timer = 0;
    let written = "";
    app.onMove = () => {
      clearTimeout(timer);
      timer = window.setTimeout(() => {
        if (this.#root.hidden) return;
        written = `#seq=${app.run.seq[app.cursor] ?? 0}`;
        history.replaceState(null, "", written);
      }, ADDRESS_MS);
    };
    const read = (): void => {
      const [, seq] = /^#seq=(\d+)$/.exec(location.hash) ?? [];
      if (seq !== undefined && location.hash !== written) app.go(app.run.eventOfSeq(Number(seq)));
    };
    window.addEventListener("hashchange", read);
    if (location.hash === "") {
      // A failed run opens at its violation, and any other at its first commit.
      app.go(app.run.marks.violation[0] ?? app.run.marks.commit[0] ?? 0);
    } else {
      read();
    }
  }
}
