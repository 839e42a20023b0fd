// Sets up the visualizer's timeline view (the "inspector"): its keys, pointer, search, forks and URL. In a run of a
// user's test, the clients are "programs", and the servers' lanes can be hidden ("folded").

import { writeAddressSoon, type Address, type ForkAddress } from "./address.js";
import { App } from "./app.js";
import { Comparison } from "./fork/compare.js";
import { byId } from "./dom.js";
import { action, listenToKeys, movesOf, showButtons } from "./keys.js";
import { listenToMatrix, listenToOverview, listenToTimeline } from "./pointer.js";
import type { Loaded } from "./scene.js";
import { Search } from "./search.js";
import { FIRST_SOURCE, lastPlayedMs, type Source } from "./stage/source.js";
import type { SwitchView } from "./stage/stage.js";
import { say } from "./toast.js";

/** The time shown before and after the current moment when the user switches from the animated view. */
const AROUND_MS = 1000;

/** A run of programs opens on the time of about this many of their last operations and TCP messages. */
const OPENING_OPERATIONS = 20;

/** The timeline view. It shows one run, which the user can fork. */
export class Inspector {
  readonly #root = byId("inspector");
  readonly #app: App;
  readonly #comparison: Comparison;
  /** The source of the original run. */
  #source: Source = FIRST_SOURCE;

  /** `toStage` is called to show the same moment in the animated view. */
  constructor(loaded: Loaded, toStage: SwitchView) {
    const app = new App(loaded);
    this.#app = app;
    this.#comparison = new Comparison(app);
    const comparison = this.#comparison;
    const search = new Search(app);
    const help = byId("help") as HTMLDialogElement;
    const moves = movesOf(app);
    const fold = action("s", "show or hide the servers", () => app.foldServers(!app.areServersFolded));
    if (loaded.run.hasPrograms) this.#focusOnPrograms();
    const play = (): void => {
      if (app.run.plan === null) return say("This run was only written down, and cannot be played.");
      const event = Math.min(app.cursor, app.run.eventAt(lastPlayedMs(this.#source, app.run.plan)));
      if (event < app.cursor) say("The live picture leaves out the final checks, so it opens just before them.");
      toStage(this.#source, app.loaded, event, comparison.changes.length > 0 ? this.#forkAddress() : undefined);
    };
    app.onMove = () => this.#writeAddress();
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
        action("k", "fork: change the run from here and run it again", () => comparison.openDialog()),
        action("t", "switch between the original and the fork", () => comparison.toggle()),
        action("p", "the same moment as a moving picture", play),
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

  /** Shows the moment that an address names. `original` is the run of its source and interventions. */
  async open(original: Loaded, { source, changes = [], shown, layout, event, seq }: Address): Promise<void> {
    await this.#comparison.begin(original, changes, layout === "both");
    if (shown === "original") this.#comparison.toggle();
    this.#source = source;
    const { run } = this.#app;
    // By default, a failed run opens at its violation, and any other at its first commit.
    const first = seq === undefined ? (run.marks.violation[0] ?? run.marks.commit[0] ?? 0) : run.eventOfSeq(seq);
    this.#app.go(Math.trunc(event ?? first));
  }

  /** Shows an event of the run that the animated view plays. */
  async showEvent(source: Source, loaded: Loaded, event: number): Promise<void> {
    await (source === this.#source ? this.#comparison.resume(loaded) : this.#comparison.begin(loaded, []));
    this.#source = source;
    const ms = loaded.run.timeAt(event);
    this.#app.viewport.show(Math.max(0, ms - AROUND_MS), ms + AROUND_MS);
    this.#app.go(this.#app.run.eventAt(ms, event));
  }

  #writeAddress(): void {
    if (this.#root.hidden) return;
    writeAddressSoon({ source: this.#source, view: "timeline", event: this.#app.cursor, ...this.#forkAddress() });
  }

  #forkAddress(): ForkAddress {
    const source = this.#source;
    const { original, changes } = this.#comparison;
    const shown = changes.length > 0 && this.#app.loaded === original ? "original" : undefined;
    const isAsRecorded = source.type === "recorded" && source.loaded === original;
    const { interventions, chaosMs: length } = (isAsRecorded ? null : original.run.plan) ?? {};
    return { length, interventions, changes, shown, layout: this.#app.other === null ? undefined : "both" };
  }
}
