// Keeps the recording of the visualizer's animated view up to date. The view never shows a live simulation: it
// plays a recording, which is made again when the user intervenes, for example by crashing a server.

import type { Action, Intervention } from "../../../sweep/index.js";
import type { Run } from "../run.js";
import { planOf, type Source } from "./source.js";
import { Recording } from "./recording.js";

/** The length of a simulation's first recording. It is short, so that the picture appears at once. */
const FIRST_MS = 20_000;
/** The recording is extended when less is left than this simulated time plus `LEFT_SECONDS` of playback. */
const LEFT_MS = 5000;
const LEFT_SECONDS = 10;

/**
 * The simulation in the visualizer: its source, the user's interventions, and the recording of both. After any change
 * the whole simulation runs again from its start. That takes less than a second, and gives the same events up to the
 * change.
 */
export class PlaySession {
  source: Source;
  recording: Recording | null = null;
  interventions: readonly Intervention[] = [];
  /** Called after each new recording. */
  readonly #onTake: () => void;
  /** The undo stack: the list of interventions before each change. */
  readonly #earlier: (readonly Intervention[])[] = [];
  #lengthMs = FIRST_MS;
  /** The number of recordings that were requested. Only the latest one is shown. */
  #asked = 0;
  #isExtending = false;

  constructor(source: Source, onTake: () => void) {
    this.source = source;
    this.#onTake = onTake;
  }

  /**
   * Starts over with a source. Returns null if another one was opened in the meantime.
   * @throws InvalidArgumentError if the source cannot be simulated
   */
  open(source: Source, interventions: readonly Intervention[] | undefined, untilMs: number): Promise<Recording | null> {
    const plan = planOf(source, FIRST_MS, interventions);
    this.source = source;
    this.recording = null;
    this.#lengthMs = Math.max(FIRST_MS, untilMs + 2 * LEFT_MS);
    this.#earlier.length = 0;
    return this.#record(plan.interventions);
  }

  /** Applies actions right after an event of `run`, and discards the user's later interventions. */
  async act(run: Run, event: number, actions: readonly Action[]): Promise<void> {
    const seq = run.seq[event] as number;
    const before = this.interventions.filter((each) => !run.isAfter(each, event));
    await this.#change([...before, ...actions.map((action) => ({ seq, action }))]);
  }

  /** Changes the outcome of a message that is in flight at an event of `run`. */
  async divert(run: Run, event: number, sent: number, action: Action): Promise<void> {
    const seq = run.seq[sent] as number;
    // Dropping or duplicating a message adds an event, so the sequence numbers of later interventions rise by one.
    const shift = action.type === "delay" ? 0 : 1;
    const before = this.interventions
      .filter((each) => !run.isAfter(each, event) && each.seq !== seq)
      .map((each) => (each.seq > seq ? { ...each, seq: each.seq + shift } : each));
    await this.#change([...before, { seq, action }]);
  }

  /** Takes back the last change. Returns false if there is none. */
  async undo(): Promise<boolean> {
    const before = this.#earlier.pop();
    if (before !== undefined) await this.#record(before);
    return before !== undefined;
  }

  /** Extends the simulation before playback at this speed reaches its end. */
  async keepGoing(ms: number, speed: number): Promise<void> {
    const left = this.#lengthMs - ms;
    if (this.source.type === "recorded" || this.#isExtending) return;
    if (left > LEFT_MS + LEFT_SECONDS * 1000 * speed) return;
    this.#isExtending = true;
    this.#lengthMs *= 2;
    try {
      await this.#record(this.interventions);
    } finally {
      this.#isExtending = false;
    }
  }

  async #change(interventions: readonly Intervention[]): Promise<void> {
    const before = this.interventions;
    await this.#record(interventions);
    this.#earlier.push(before);
  }

  /** Returns null if a later recording was requested in the meantime. */
  async #record(interventions: readonly Intervention[]): Promise<Recording | null> {
    // An invalid intervention must throw before it is kept.
    planOf(this.source, FIRST_MS, interventions);
    this.interventions = interventions;
    const asked = ++this.#asked;
    const recording = await Recording.record(this.source, this.#lengthMs, interventions);
    if (asked !== this.#asked) return null;
    this.recording = recording;
    this.#onTake();
    return recording;
  }
}
