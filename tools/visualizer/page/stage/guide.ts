// The lesson panel of the visualizer's animated view.

import { requireStops, type Lesson, type Step } from "../../lesson.js";
import { button, byId, el, fill } from "../dom.js";
import type { Stop } from "./player.js";
import type { Recording } from "./recording.js";

const AFTERMATH_MS = 2000;

/**
 * Runs a lesson in the visualizer. Playback pauses at each stop, and a panel shows its caption, question and answer.
 */
export class Guide {
  readonly stops: readonly Stop[];
  readonly #box = byId("stage-lesson");
  readonly #lesson: Lesson;
  readonly #play: () => void;
  readonly #close: () => void;
  /** The index of the step that is shown or, during playback, of the next one. */
  #step = 0;
  #isAtStop = false;
  #isAnswered = false;

  constructor(lesson: Lesson, recording: Recording, play: () => void, close: () => void) {
    const { run } = recording.loaded;
    this.#lesson = lesson;
    this.stops = requireStops(lesson, run).map((event) => ({ event, ms: run.timeAt(event) }));
    this.#play = play;
    this.#close = close;
    this.#draw();
  }

  /** Whether playback is at a stop, and the lesson is waiting for the user. */
  get isAtStop(): boolean {
    return this.#isAtStop;
  }

  /** Whether the moment is past the last stop, where the user may try things. */
  get isOver(): boolean {
    return this.#step >= this.stops.length;
  }

  get nextStop(): Stop | null {
    return this.#isAtStop ? (this.stops[this.#step + 1] ?? null) : (this.stops[this.#step] ?? null);
  }

  /** The time that the slider covers during the lesson. */
  get lengthMs(): number {
    return (this.stops.at(-1)?.ms ?? 0) + AFTERMATH_MS;
  }

  /** Called when playing or stepping has reached a stop. */
  arrive({ ms, event }: Stop): void {
    this.follow(ms, event);
    // On a small screen the reader may have scrolled away from the picture or the caption.
    for (const each of [this.#box, this.#box.closest("aside"), this.#box.closest("main")]) each?.scrollTo(0, 0);
    this.#box.querySelector<HTMLElement>("button.next")?.focus({ preventScroll: true });
  }

  /** Updates the panel after the user has moved to another time. */
  follow(ms: number, event: number): void {
    const passed = this.stops.filter((stop) => stop.event <= event).length;
    const isAtStop = this.stops[passed - 1]?.ms === ms;
    const step = isAtStop ? passed - 1 : passed;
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
    // On a phone, the lesson hides the header and its Share button.
    const share = el("button", { "data-key": "s" }, "Share");
    this.#box.hidden = false;
    this.#box.classList.toggle("over", this.isOver);
    fill(
      this.#box,
      el("h2", {}, title, el("span", { class: "place" }, place), share, el("button", close, "×")),
      ...(step !== undefined && this.#isAtStop ? this.#stopped(step) : [this.#moving()]),
    );
  }

  #moving(): HTMLElement {
    if (this.isOver) {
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
