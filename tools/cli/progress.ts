import { visibleLine } from "../../runtime/index.js";

const WIDTH = 24;
const REDRAW_MS = 200;
const CLEAR_LINE = "\r\u001b[K";

export interface ProgressOptions {
  /** Writes to the terminal: usually standard error, so that the bar stays out of a pipe. */
  readonly write: (text: string) => void;
  /** If false, the bar writes nothing, so that logs and scripts get only the command's result. */
  readonly isTerminal: boolean;
  /** The width of the terminal. A longer line would wrap, and could not be redrawn. Default 80. */
  readonly columns?: number | undefined;
  readonly now?: () => number;
}

/** A progress bar on one line of a terminal. It may be updated at any rate, and redraws five times a second at most. */
export class ProgressBar {
  readonly #options: ProgressOptions;
  #drawnAtMs = -Infinity;

  constructor(options: ProgressOptions) {
    this.#options = options;
  }

  /**
   * Shows `text` behind a bar that is filled to `fraction`, from 0 to 1. If the total is unknown, pass null for no bar.
   */
  update(fraction: number | null, text: string): void {
    const { write, isTerminal, columns, now = () => performance.now() } = this.#options;
    if (!isTerminal || now() - this.#drawnAtMs < REDRAW_MS) return;
    this.#drawnAtMs = now();
    const line = fraction === null ? text : `${barOf(fraction)} ${text}`;
    write(CLEAR_LINE + visibleLine(line).slice(0, (columns || 80) - 1));
  }

  /** Erases the bar, so that the caller can print a line. The next update draws at once. */
  clear(): void {
    if (this.#drawnAtMs !== -Infinity) this.#options.write(CLEAR_LINE);
    this.#drawnAtMs = -Infinity;
  }
}

function barOf(fraction: number): string {
  const filled = Math.floor(Math.min(Math.max(fraction || 0, 0), 1) * WIDTH);
  return "━".repeat(filled) + "─".repeat(WIDTH - filled);
}
