// Keeps the recording of the visualizer's animated view up to date. The view never shows a live simulation: it
// plays a recording, which is made again when the user intervenes, for example by crashing a server.

import type { Action, Intervention } from "../../../sweep/index.js";
import { planOf, type Source } from "./source.js";
import { Recording } from "./recording.js";

/** The length of an endless simulation's first recording. It is short, so that the picture appears at once. */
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
  /** Called with each new recording. */
  readonly #onTake: (recording: Recording) => void;
  /** The undo stack: the list of interventions before each change. */
  readonly #earlier: (readonly Intervention[])[] = [];
  #lengthMs = FIRST_MS;
  /** The number of recordings that were requested. Only the latest one is shown. */
  #asked = 0;
  #isExtending = false;

  constructor(source: Source, onTake: (recording: Recording) => void) {
    this.source = source;
    this.#onTake = onTake;
  }

  /** @throws InvalidArgumentError if the source cannot be simulated */
  async open(source: Source, interventions: readonly Intervention[] = [], untilMs = 0): Promise<void> {
    planOf(source, FIRST_MS, interventions);
    this.source = source;
    this.#lengthMs = Math.max(FIRST_MS, untilMs + 2 * LEFT_MS);
    this.#earlier.length = 0;
    await this.#record(interventions);
  }

  /** Applies actions right after an event, and discards the user's later interventions. */
  async act(event: number, actions: readonly Action[]): Promise<void> {
    const seq = this.recording?.loaded.run.seq[event] ?? 0;
    const before = this.interventions.filter((each) => each.seq <= seq);
    await this.#change([...before, ...actions.map((action) => ({ seq, action }))]);
  }

  /** Changes the outcome of a message that is in flight at an event. */
  async divert(event: number, sent: number, action: Action): Promise<void> {
    const seqs = this.recording?.loaded.run.seq;
    const now = seqs?.[event] ?? 0;
    const seq = seqs?.[sent] ?? 0;
    // Dropping or duplicating a message adds an event, so the sequence numbers of later interventions rise by one.
    const shift = action.type === "delay" ? 0 : 1;
    const before = this.interventions
      .filter((each) => each.seq <= now && each.seq !== seq)
      .map((each) => (each.seq > seq ? { ...each, seq: each.seq + shift } : each));
    await this.#change([...before, { seq, action }]);
  }

  get canUndo(): boolean {
    return this.#earlier.length > 0;
  }

  async undo(): Promise<void> {
    const before = this.#earlier.pop();
    if (before !== undefined) await this.#record(before);
  }

  /** Extends an endless simulation before playback at this speed reaches its end. */
  async keepGoing(ms: number, speed: number): Promise<void> {
    const left = this.#lengthMs - ms;
    if (this.source.type !== "endless" || this.#isExtending) return;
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

  async #record(interventions: readonly Intervention[]): Promise<void> {
    const asked = ++this.#asked;
    const plan = planOf(this.source, this.#lengthMs, interventions);
    this.interventions = interventions;
    const recording = await Recording.record(plan, titleOf(this.source));
    if (asked !== this.#asked) return;
    this.recording = recording;
    this.#onTake(recording);
  }
}

function titleOf(source: Source): string {
  switch (source.type) {
    case "endless":
      return `${source.engine === "raft" ? "Raft" : "Multi-Paxos"}, ${source.servers} servers, seed ${source.seed}`;
    case "lesson":
      return source.lesson.title;
    case "plan":
      return `Seed ${source.plan.seed}`;
  }
}
