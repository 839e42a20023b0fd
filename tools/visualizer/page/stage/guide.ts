// The lesson panel of the visualizer's animated view.

import { requireStops, type Lesson, type Step } from "../../lesson.js";
import { button, byId, el, fill } from "../dom.js";
import type { Stop } from "./player.js";
import type { Recording } from "./recording.js";

/**
 * Runs a lesson in the visualizer. Playback pauses at each stop, and a panel shows its caption, question and answer.
 */
export class Guide {
  readonly #box = byId("stage-lesson");
  readonly #lesson: Lesson;
  readonly #stops: readonly Stop[];
  readonly #play: () => void;
  readonly #close: () => void;
  /** The index of the step that is shown or, during playback, of the next one. */
  #step = 0;
  #isAtStop = false;
  #isAnswered = false;

  constructor(lesson: Lesson, recording: Recording, play: () => void, close: () => void) {
    const { run } = recording.loaded;
    this.#lesson = lesson;
    this.#stops = requireStops(lesson, run).map((event) => ({ event, ms: run.timeAt(event) }));
    this.#play = play;
    this.#close = close;
    this.#draw();
  }

  /** Whether playback is at a stop, and the lesson is waiting for the user. */
  get isAtStop(): boolean {
    return this.#isAtStop;
  }

  get nextStop(): Stop | null {
    return this.#isAtStop ? (this.#stops[this.#step + 1] ?? null) : (this.#stops[this.#step] ?? null);
  }

  /** Called when playback has reached the next stop. */
  arrive(): void {
    if (this.#isAtStop) this.#step++;
    this.#isAtStop = true;
    this.#isAnswered = false;
    this.#draw();
    // On a small screen the reader may have scrolled away from the picture or the caption.
    for (const each of [this.#box, this.#box.closest("aside"), this.#box.closest("main")]) each?.scrollTo(0, 0);
    this.#box.querySelector<HTMLElement>("button.next")?.focus({ preventScroll: true });
  }

  /** Updates the panel after the user has moved to another time. */
  follow(ms: number): void {
    // The tolerance allows for rounding errors in times.
    const passed = this.#stops.filter((stop) => stop.ms <= ms + 1e-6).length;
    const isAtStop = this.#stops.some((stop) => Math.abs(stop.ms - ms) < 1e-6);
    const step = Math.max(0, isAtStop ? passed - 1 : passed);
    if (step === this.#step && isAtStop === this.#isAtStop) return;
    this.#step = step;
    this.#isAtStop = isAtStop;
    this.#isAnswered = false;
    this.#draw();
  }

  leave(): void {
    this.#box.hidden = true;
    fill(this.#box);
  }

  #draw(): void {
    const { steps, title } = this.#lesson;
    const step = steps[this.#step];
    const place = `${Math.min(this.#step + 1, steps.length)} of ${steps.length}`;
    const close = { class: "close", title: "End the lesson", "aria-label": "End the lesson", click: this.#close };
    this.#box.hidden = false;
    fill(
      this.#box,
      el("h2", {}, title, el("span", { class: "place" }, place), el("button", close, "×")),
      ...(step !== undefined && this.#isAtStop ? this.#stopped(step) : [this.#moving()]),
    );
  }

  #moving(): HTMLElement {
    if (this.#step >= this.#lesson.steps.length) {
      return el("p", {}, "That was the lesson. Now try it yourself: press a server.");
    }
    return el("p", { class: "hint" }, this.#step === 0 ? this.#lesson.summary : "Watch …");
  }

  #stopped({ answer, caption, question }: Step): HTMLElement[] {
    const isLast = this.#step === this.#lesson.steps.length - 1;
    const text = [el("p", {}, caption)];
    if (question !== undefined && answer !== undefined) {
      text.push(el("p", { class: "question" }, question));
      if (!this.#isAnswered) return [...text, next("Show the answer", () => this.#answer())];
      text.push(el("p", { class: "answer" }, answer));
    }
    return [...text, isLast ? next("Finish", this.#close) : next("Continue", this.#play)];
  }

  #answer(): void {
    this.#isAnswered = true;
    this.#draw();
    this.#box.querySelector(".answer")?.scrollIntoView({ block: "nearest" });
    this.#box.querySelector<HTMLElement>("button.next")?.focus({ preventScroll: true });
  }
}

function next(text: string, click: () => void): HTMLElement {
  const made = button(text, click);
  made.className = "next strong";
  return made;
}
