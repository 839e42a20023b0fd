// The playback clock of the visualizer's animated view.

import type { Recording } from "./recording.js";

/** The ratios of simulated time to real time. FIRST_SPEED and `#speed` are indexes into this list. */
const SPEEDS = [0.02, 0.05, 0.1, 0.25, 1, 4] as const;
const FIRST_SPEED = 2;
/** The most real time that one frame may advance, so that a tab returning from the background does not jump ahead. */
const LONGEST_FRAME_MS = 100;
/** With reduced motion, the player shows one event after another, each for this long. */
const STILL_MS = 2500;
/** How far a step leads past the last stop if nothing is narrated after it. */
const PAST_STOP_MS = 1;

export function speedText(speed: number): string {
  if (speed === 1) return "real time";
  return speed < 1 ? `${Math.round(1 / speed)}× slower` : `${speed}× faster`;
}

/** A point at which playback pauses automatically. */
export interface Stop {
  readonly ms: number;
  readonly event: number;
}

/** Controls the position in a recording: it plays, steps and jumps. */
export class Player {
  ms = 0;
  /** The exact event at which the player stopped, since several events can share one time. Without it, `ms` decides. */
  #event: number | undefined;
  isPlaying = false;
  #speed = FIRST_SPEED;
  #last = 0;
  #stillMs = 0;
  readonly #stillness = matchMedia("(prefers-reduced-motion: reduce)");
  /** Returns the next stop, or null if there is none. */
  nextStop: () => Stop | null = () => null;
  /** Returns all stops, in order. */
  stops: () => readonly Stop[] = () => [];
  onStop: (stop: Stop) => void = () => {};

  get speed(): number {
    return SPEEDS[this.#speed] as number;
  }

  get isStill(): boolean {
    return this.#stillness.matches;
  }

  eventIn(recording: Recording): number {
    return recording.loaded.run.eventAt(this.ms, this.#event);
  }

  goTo(ms: number, event?: number): void {
    // A record's times are whole microseconds. With the same rounding, the events of an action at `ms` have happened.
    this.ms = Math.max(0, Math.round(ms * 1000) / 1000);
    this.#event = event;
  }

  changeSpeed(by: number): void {
    this.#speed = Math.max(0, Math.min(SPEEDS.length - 1, this.#speed + by));
  }

  /**
   * Moves to the next or previous narrated event or stop, or just past the last stop. Returns false if it cannot move.
   */
  step(recording: Recording, direction: 1 | -1): boolean {
    const now = this.eventIn(recording);
    const stops = this.stops();
    const places = [...stops, ...recording.story].toSorted((a, b) => a.event - b.event);
    // Just past a stop, the stop's event can still be the current one.
    const isBehind = (place: Stop): boolean => place.event < now || (stops.includes(place) && place.ms < this.ms);
    const to = direction > 0 ? places.find(({ event }) => event > now) : places.findLast(isBehind);
    if (to === undefined) {
      const isAtLastStop = direction > 0 && stops.at(-1)?.ms === this.ms;
      if (isAtLastStop) this.goTo(this.ms + PAST_STOP_MS);
      return isAtLastStop;
    }
    this.goTo(to.ms, to.event);
    if (stops.some(({ event }) => event === to.event)) this.onStop(to);
    return true;
  }

  /** Advances playback by one animation frame. */
  frame(recording: Recording, nowMs: number): void {
    const sinceMs = Math.min(LONGEST_FRAME_MS, nowMs - this.#last);
    this.#last = nowMs;
    if (!this.isPlaying) return;
    const stop = this.nextStop();
    const before = this.ms;
    if (this.isStill) {
      this.#stillMs += sinceMs;
      if (this.#stillMs < STILL_MS) return;
      this.#stillMs = 0;
      if (!this.step(recording, 1)) this.isPlaying = false;
    } else {
      // `chaosMs` is the length of the part of the run that the view plays.
      this.goTo(Math.min(recording.plan.chaosMs, this.ms + sinceMs * this.speed));
    }
    if (stop === null || stop.ms < before || this.ms < stop.ms) return;
    this.goTo(stop.ms, stop.event);
    this.isPlaying = false;
    this.onStop(stop);
  }
}
