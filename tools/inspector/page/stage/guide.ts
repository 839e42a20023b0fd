import { momentsOf, type Lesson, type Step } from "../../lesson.js";
import { button, byId, el, fill } from "../dom.js";
import type { Stop } from "./player.js";
import type { Recording } from "./recording.js";

/** Leads through a lesson: the picture stops at each of its moments, and the panel explains, asks and answers. */
export class Guide {
  readonly #box = byId("stage-lesson");
  readonly #lesson: Lesson;
  readonly #stops: readonly Stop[];
  readonly #play: () => void;
  readonly #close: () => void;
  /** The step that is shown, or comes next while the picture moves. */
  #step = 0;
  #isThere = false;
  #isAnswered = false;

  constructor(lesson: Lesson, take: Recording, play: () => void, close: () => void) {
    const { run } = take.loaded;
    this.#lesson = lesson;
    this.#stops = momentsOf(lesson, run).map((event) => ({ event, ms: run.timeAt(event) }));
    this.#play = play;
    this.#close = close;
    this.#draw();
  }

  /** It waits for an answer, and not for the picture. */
  get isThere(): boolean {
    return this.#isThere;
  }

  get nextStop(): Stop | null {
    return this.#isThere ? (this.#stops[this.#step + 1] ?? null) : (this.#stops[this.#step] ?? null);
  }

  /** The picture has come to the next stop. */
  arrive(): void {
    if (this.#isThere) this.#step++;
    this.#isThere = true;
    this.#isAnswered = false;
    this.#draw();
    // On a small screen the reader may have scrolled away from the picture or the caption.
    for (const each of [this.#box, this.#box.closest("aside"), this.#box.closest("main")]) each?.scrollTo(0, 0);
    this.#box.querySelector<HTMLElement>("button.next")?.focus({ preventScroll: true });
  }

  /** Somebody has moved the picture by hand: the panel follows. */
  follow(ms: number): void {
    const passed = this.#stops.filter((stop) => stop.ms <= ms + 1e-6).length;
    const isThere = this.#stops.some((stop) => Math.abs(stop.ms - ms) < 1e-6);
    const step = Math.max(0, isThere ? passed - 1 : passed);
    if (step === this.#step && isThere === this.#isThere) return;
    this.#step = step;
    this.#isThere = isThere;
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
      ...(step !== undefined && this.#isThere ? this.#stopped(step) : [this.#moving()]),
    );
  }

  #moving(): HTMLElement {
    if (this.#step >= this.#lesson.steps.length)
      return el("p", {}, "That was the lesson. Now try it yourself: press a server.");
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
