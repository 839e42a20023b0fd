// Zooming and panning in the visualizer's timeline view.

/** The shortest time range to which the user can zoom in. */
const LEAST_MS = 0.2;

/** The visible time range, and its mapping to the canvas's x coordinates. */
export class Viewport {
  fromMs = 0;
  toMs = 1;
  left = 0;
  width = 1;
  /**
   * The part of the view that may lie after the end of the run, which leaves room for the labels of the last events.
   */
  overrun = 0;
  #endMs = 1;

  get spanMs(): number {
    return this.toMs - this.fromMs;
  }

  get #longestMs(): number {
    return (this.#endMs * 1.02) / (1 - this.overrun);
  }

  /** Sets the length of the run, and shows all of it. */
  fit(endMs: number): void {
    this.#endMs = Math.max(endMs, LEAST_MS);
    this.fromMs = -0.01 * this.#endMs;
    this.toMs = this.fromMs + this.#longestMs;
  }

  x(ms: number): number {
    return this.left + ((ms - this.fromMs) / this.spanMs) * this.width;
  }

  ms(x: number): number {
    return this.fromMs + ((x - this.left) / this.width) * this.spanMs;
  }

  /** Returns the x coordinates of the visible part of a time range. */
  clip(fromMs: number, toMs: number): [left: number, right: number] {
    return [Math.max(this.left, this.x(fromMs)), Math.min(this.left + this.width, this.x(toMs))];
  }

  /** Scales the visible range by `factor`, and keeps `aroundMs` at the same position. */
  zoom(factor: number, aroundMs: number): void {
    const span = Math.min(Math.max(this.spanMs * factor, LEAST_MS), this.#longestMs);
    const part = (aroundMs - this.fromMs) / this.spanMs;
    this.#set(aroundMs - part * span, span);
  }

  pan(ms: number): void {
    this.#set(this.fromMs + ms, this.spanMs);
  }

  show(fromMs: number, toMs: number): void {
    const span = Math.min(Math.max(toMs - fromMs, LEAST_MS), this.#longestMs);
    this.#set((fromMs + toMs - span) / 2, span);
  }

  /** Pans if necessary, so that `ms` is visible with a margin. */
  reveal(ms: number): void {
    const margin = this.spanMs * 0.06;
    if (ms < this.fromMs + margin || ms > this.toMs - margin) this.#set(ms - this.spanMs / 2, this.spanMs);
  }

  #set(fromMs: number, span: number): void {
    const low = -0.01 * this.#endMs;
    const high = 1.01 * this.#endMs - span * (1 - this.overrun);
    this.fromMs = Math.max(low, Math.min(fromMs, high));
    this.toMs = this.fromMs + span;
  }
}

/** Returns a round interval in milliseconds that puts the axis's ticks at least `leastPx` apart. */
export function tickStep(spanMs: number, width: number, leastPx: number): number {
  const least = (spanMs / width) * leastPx;
  const power = 10 ** Math.floor(Math.log10(least));
  for (const factor of [1, 2, 5]) if (factor * power >= least) return factor * power;
  return 10 * power;
}
