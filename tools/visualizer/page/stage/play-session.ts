// Keeps the recording of the visualizer's animated view up to date. The view never shows a live simulation: it
// plays a recording, which is made again when the user intervenes, for example by crashing a server.

import { isClusterAction, type Action, type Intervention } from "../../../sweep/index.js";
import { planOf, type Source } from "./source.js";
import { Recording, type Moment } from "./recording.js";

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
  /** The interventions that `recording` has. */
  #recorded = this.interventions;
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

  /** Whether the recording lacks a change, which is still being simulated. */
  get isChanging(): boolean {
    return this.interventions !== this.#recorded;
  }

  /** Whether an equal action is among the changes that are still being simulated. */
  isPending(action: Action): boolean {
    const recorded = new Set(this.#recorded.map((each) => each.action));
    const text = JSON.stringify(action);
    return this.interventions.some((each) => !recorded.has(each.action) && JSON.stringify(each.action) === text);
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

  /** Applies actions at a moment, and discards the user's later interventions. */
  async act(moment: Moment, actions: readonly Action[]): Promise<void> {
    const { recording, event, ms } = moment;
    const { run } = recording.loaded;
    // The last event can be seconds ago, and then the actions must wait for the moment's time.
    const when = { seq: run.seq[event] as number, ...(ms > run.timeAt(event) && { atMs: ms }) };
    await this.#change([...this.#upTo(moment), ...actions.map((action) => ({ ...when, action }))]);
  }

  /** Changes the outcome of a message that is in flight at a moment. */
  async divert(moment: Moment, sent: number, action: Action): Promise<void> {
    const seq = moment.recording.loaded.run.seq[sent] as number;
    // Dropping or duplicating a message adds an event, so the sequence numbers of later interventions rise by one.
    const shift = action.type === "delay" ? 0 : 1;
    const before = this.#upTo(moment)
      .filter((each) => each.seq !== seq || isClusterAction(each))
      .map((each) => (each.seq > seq ? { ...each, seq: each.seq + shift } : each));
    await this.#change([...before, { seq, action }]);
  }

  #upTo({ recording, event, ms }: Moment): Intervention[] {
    return this.interventions.filter((each) => !recording.loaded.run.isAfter(each, event, ms));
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
    // The change can be undone while it is still being simulated.
    this.#earlier.push(this.interventions);
    try {
      await this.#record(interventions);
    } catch (error) {
      this.#earlier.pop();
      throw error;
    }
  }

  /** Returns null if a later recording was requested in the meantime. */
  async #record(interventions: readonly Intervention[]): Promise<Recording | null> {
    // An invalid intervention must throw before it is kept.
    planOf(this.source, FIRST_MS, interventions);
    this.interventions = interventions;
    const asked = ++this.#asked;
    try {
      const recording = await Recording.record(this.source, this.#lengthMs, interventions);
      if (asked !== this.#asked) return null;
      this.recording = recording;
      this.#recorded = interventions;
      this.#onTake();
      return recording;
    } catch (error) {
      if (asked === this.#asked) this.interventions = this.#recorded;
      throw error;
    }
  }
}
