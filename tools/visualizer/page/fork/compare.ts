// The panel of the visualizer's timeline view that compares a run with its fork: the same simulation, run again with a
// change such as a dropped message.

import { seconds } from "../../../../runtime/index.js";
import { recordPlan } from "../../recording.js";
import { load, type App } from "../app.js";
import { button, byId, copyText, el, fill, heading, paragraph } from "../dom.js";
import { eventNumber } from "../format.js";
import { openForkDialog } from "./fork-dialog.js";
import { changesOf, runFork, testText, type Change, type Fork } from "./fork.js";
import type { Loaded } from "../scene.js";
import { say } from "../toast.js";

/**
 * Compares the original run with its fork, once there is one. It tracks which is shown, and lists their differences.
 */
export class Comparison {
  readonly #app: App;
  original: Loaded;
  #fork: Fork | null = null;
  #isRunning = false;

  constructor(app: App) {
    this.#app = app;
    this.original = app.loaded;
  }

  /** Starts over with a run. If there are changes, it shows the fork that they make. */
  async begin(original: Loaded, changes: readonly Change[], isSideBySide = false): Promise<void> {
    let fork: Fork | null = null;
    for (const change of changes) fork = await runFork(original, fork, change);
    this.original = original;
    this.#close();
    this.#fork = fork;
    if (fork !== null) this.#show(fork.loaded);
    if (isSideBySide) this.toggleBoth();
  }

  /** Shows a run of the original's source. If there is a fork, the user's actions since then become its changes. */
  async resume(loaded: Loaded): Promise<void> {
    const { plan } = loaded.run;
    const fork = this.#fork;
    if (plan === null || fork === null) return this.begin(loaded, []);

    const isSame = ({ run }: Loaded): boolean =>
      JSON.stringify(run.plan?.interventions) === JSON.stringify(plan.interventions);
    const hasActed = ![fork.loaded, this.original].some(isSame);
    const changes = hasActed ? changesOf(loaded.run, this.original.run, fork) : fork.changes;
    if (hasActed && changes.length === 0) {
      say("The fork is closed, because you have undone an action of its original.");
      return this.begin(loaded, []);
    }

    // The animated view may have extended the run, or added the user's client, and both runs must have the same plan.
    if (hasActed || plan.chaosMs !== fork.plan.chaosMs) {
      const { run } = this.original;
      const unchanged = { ...plan, interventions: run.plan?.interventions ?? [] };
      const { record } = await recordPlan(unchanged, { title: run.record.title });
      await this.begin(load(record), changes, this.#app.other !== null);
    }
    if (!isSame(this.#app.loaded)) this.toggle();
  }

  /** The changes by which the fork differs from the original. */
  get changes(): readonly Change[] {
    return this.#fork?.changes ?? [];
  }

  openDialog(): void {
    if (!this.#isRunning) openForkDialog(this.#app, (change) => void this.#run(change));
  }

  /** Switches between the original and the fork. */
  toggle(): void {
    if (this.#fork === null) {
      say("there is no fork yet: press k");
    } else {
      this.#show(this.#isForkShown ? this.original : this.#fork.loaded);
    }
  }

  /** Switches between showing one timeline and showing both. */
  toggleBoth(): void {
    const fork = this.#fork;
    if (fork === null) return;
    this.#app.other = this.#app.other === null ? (this.#isForkShown ? this.original : fork.loaded) : null;
    this.#draw();
    this.#app.onMove();
    this.#app.redraw();
  }

  get #isForkShown(): boolean {
    return this.#fork?.loaded === this.#app.loaded;
  }

  async #run(change: Change | null): Promise<void> {
    this.#isRunning = true;
    const panel = byId("compare");
    panel.hidden = false;
    fill(panel, paragraph("hint", change === null ? "running it again …" : `running: ${change.text} …`));
    try {
      // If the fork is shown, the new change is added to its earlier ones.
      const base = this.#isForkShown ? this.#fork : null;
      const { original } = this;
      const fork = await runFork(original, base, change);
      if (original !== this.original) return;
      this.#fork = fork;
      this.#show(fork.loaded);
      // The divergence belongs to the earliest change, so a fork of a fork leaves the cursor at its time.
      if (fork.divergence !== null && fork.changes.length === 1) this.#app.go(fork.divergence);
    } catch (error) {
      fill(panel, paragraph("bad", `the run could not be made again: ${(error as Error).message}`));
    } finally {
      this.#isRunning = false;
    }
  }

  #show(loaded: Loaded): void {
    const fork = this.#fork as Fork;
    const other = loaded === this.original ? fork.loaded : this.original;
    if (this.#app.other !== null) this.#app.other = other;
    this.#app.captions = loaded === this.original ? ["original", "fork"] : ["fork", "original"];
    this.#app.show(loaded, fork.divergence);
    this.#draw();
  }

  #draw(): void {
    const fork = this.#fork as Fork;
    const panel = byId("compare");
    panel.hidden = false;
    const title = fork.changes.length === 0 ? "Run again, unchanged" : "Fork";
    fill(
      panel,
      heading(title, "Back to the original", () => this.#close()),
      ...fork.changes.map(({ text }) => paragraph("change", text)),
      fork.omitsMessageChanges ? paragraph("hint", "It runs without the later changes to single messages.") : null,
      paragraph("hint", this.#divergenceText(fork)),
      this.#table(fork),
      paragraph(
        "links",
        button(this.#isForkShown ? "Show original (t)" : "Show fork (t)", () => this.toggle()),
        button(this.#app.other === null ? "Side by side" : "One at a time", () => this.toggleBoth()),
        fork.divergence === null ? null : button("To the divergence", () => this.#app.go(fork.divergence as number)),
        // The generated test runs `kvraft sweep --replay`, which cannot run a sharded lesson.
        ...(fork.plan.sharding === undefined
          ? [button("Copy test", () => void this.#copy(fork)), button("Save test", () => save(testText(fork)))]
          : []),
      ),
    );
  }

  #divergenceText(fork: Fork): string {
    const { run } = this.original;
    const isSameHash = fork.loaded.run.record.hash === run.record.hash;
    if (fork.changes.length === 0) {
      if (isSameHash) return `The same run, hash ${run.record.hash}.`;
      return (
        `Another run than the recorded one (hash ${fork.loaded.run.record.hash}, not ${run.record.hash}): that one was ` +
        "made by other code than this page's, an older version or one with a known bug put back."
      );
    }
    if (fork.divergence === null) return "The change made no difference.";
    const event = Math.min(fork.divergence, run.length - 1);
    const ms = Math.min(run.timeAt(event), fork.loaded.run.timeAt(Math.min(event, fork.loaded.run.length - 1)));
    return `The same up to event ${eventNumber(event)} at ${seconds(ms)} s.`;
  }

  #table(fork: Fork): HTMLElement {
    const pair = [this.original, fork.loaded];
    const row = (name: string, text: (loaded: Loaded) => string): HTMLElement =>
      el("tr", {}, el("th", {}, name), ...pair.map((loaded) => el("td", {}, text(loaded))));
    const head = ["", "original", "fork"].map((name, i) => {
      const isShown = pair[i - 1] === this.#app.loaded;
      return el("th", isShown ? { class: "shown" } : {}, name);
    });
    return el(
      "table",
      {},
      el("tr", {}, ...head),
      row("verdict", ({ run }) => (run.record.outcome.ok ? "passed" : run.record.outcome.text)),
      row("elections", ({ run }) => String(run.marks.election.length)),
      row("commits", ({ run }) => String(run.marks.commit.length)),
      row("answered", ({ run }) => String(run.operations.filter(({ outcome }) => outcome === "ok").length)),
      row("messages", ({ run }) => String(run.messages.length)),
      row("ends at", ({ run }) => `${seconds(run.endMs, 2)} s`),
    );
  }

  #close(): void {
    this.#fork = null;
    this.#app.other = null;
    this.#app.show(this.original, null);
    byId("compare").hidden = true;
  }

  async #copy(fork: Fork): Promise<void> {
    const isCopied = await copyText(testText(fork));
    say(isCopied ? "the test is in the clipboard" : "the browser does not let this page copy; save the test instead");
  }
}

function save(text: string): void {
  const href = URL.createObjectURL(new Blob([text], { type: "text/plain" }));
  el("a", { href, download: "fork.test.ts" }).click();
  URL.revokeObjectURL(href);
}
