// The canvas wrapper on which the visualizer's timeline view draws.

import { FONT } from "./theme.js";

/**
 * A canvas that matches its size on the page and the screen's resolution, with drawing helpers. Each helper sets its
 * own colour and font, so no state carries over between calls.
 */
export class Surface {
  readonly canvas: HTMLCanvasElement;
  readonly context: CanvasRenderingContext2D;
  width = 0;
  height = 0;

  constructor(canvas: HTMLElement) {
    this.canvas = canvas as HTMLCanvasElement;
    this.context = this.canvas.getContext("2d", { alpha: false }) as CanvasRenderingContext2D;
  }

  /** Resizes the canvas to its size on the page. Call it before drawing. */
  prepare(): void {
    const { clientWidth, clientHeight } = this.canvas;
    const ratio = window.devicePixelRatio || 1;
    const width = Math.round(clientWidth * ratio);
    const height = Math.round(clientHeight * ratio);
    if (this.canvas.width !== width) this.canvas.width = width;
    if (this.canvas.height !== height) this.canvas.height = height;
    this.width = clientWidth;
    this.height = clientHeight;
    this.context.setTransform(ratio, 0, 0, ratio, 0, 0);
  }

  box(color: string, x: number, y: number, width: number, height: number, alpha = 1): void {
    this.context.globalAlpha = alpha;
    this.context.fillStyle = color;
    this.context.fillRect(x, y, width, height);
  }

  /** Draws a polyline. `points` alternates x and y, and `dash` has the lengths of the dashes and gaps. */
  line(color: string, thickness: number, points: readonly number[], alpha = 1, dash: readonly number[] = []): void {
    const { context } = this;
    context.globalAlpha = alpha;
    context.strokeStyle = color;
    context.lineWidth = thickness;
    context.setLineDash(dash as number[]);
    context.beginPath();
    for (let i = 0; i < points.length; i += 2) context.lineTo(points[i] as number, points[i + 1] as number);
    context.stroke();
  }

  cross(color: string, thickness: number, x: number, y: number, size: number, alpha = 1): void {
    this.line(color, thickness, [x - size, y - size, x + size, y + size], alpha);
    this.line(color, thickness, [x - size, y + size, x + size, y - size], alpha);
  }

  /** Draws text that is vertically centred on `y`. `font` is a CSS weight and size. */
  text(color: string, font: string, text: string, x: number, y: number, align: CanvasTextAlign = "left"): void {
    const { context } = this;
    context.globalAlpha = 1;
    context.fillStyle = color;
    context.font = `${font} ${FONT}`;
    context.textAlign = align;
    context.textBaseline = "middle";
    context.fillText(text, x, y);
  }

  /** Truncates `text` to fit `width`. Returns "" if too little of it would remain to be useful. */
  fit(font: string, text: string, width: number): string {
    if (width < 14) return "";
    const full = this.#widthOf(font, text);
    if (full <= width) return text;
    const count = Math.floor((text.length * (width - 8)) / full);
    return count < 3 ? "" : `${text.slice(0, count)}…`;
  }

  /** Draws a label on a box. It is centred on `x`, but stays between `left` and the right edge. */
  tag(color: string, ink: string, text: string, x: number, y: number, left: number): void {
    const width = this.#widthOf("600 11px", text) + 12;
    const start = Math.max(left, Math.min(x - width / 2, this.width - width - 2));
    this.box(color, start, y, width, 16);
    this.text(ink, "600 11px", text, start + 6, y + 8.5);
  }

  #widthOf(font: string, text: string): number {
    this.context.font = `${font} ${FONT}`;
    return this.context.measureText(text).width;
  }
}
