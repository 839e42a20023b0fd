import type { Tally } from "../../sweep/runner/index.js";

const BAR = 24;
const REDRAW_MS = 200;
const LINES = 10;

/** Shows a sweep's progress: as a bar on a terminal, and otherwise as a line for every tenth of the seeds. */
export class Progress {
  readonly #total: number;
  readonly #out: (text: string) => void;
  readonly #isTerminal: boolean;
  readonly #begun = performance.now();
  #drawnAt = -Infinity;
  /** The tenth of the seeds at which the next line is due. */
  #nextLine = 1;
  #hasBar = false;

  constructor(total: number, out: (text: string) => void, isTerminal: boolean) {
    this.#total = total;
    this.#out = out;
    this.#isTerminal = isTerminal;
  }

  update(tally: Tally): void {
    const now = performance.now();
    if (this.#isTerminal) {
      if (now - this.#drawnAt < REDRAW_MS) return;
      this.#drawnAt = now;
      this.#hasBar = true;
      this.#out(`\r${this.#bar(tally)}\u001b[K`);
    } else if (tally.seeds * LINES >= this.#nextLine * this.#total) {
      while (tally.seeds * LINES >= this.#nextLine * this.#total) this.#nextLine++;
      this.#out(`${this.#figures(tally)}\n`);
    }
  }

  /** Erases the bar, so that the caller can print a line. */
  clear(): void {
    if (this.#hasBar) this.#out("\r\u001b[K");
    this.#hasBar = false;
  }

  #bar(tally: Tally): string {
    const done = Math.floor((tally.seeds / this.#total) * BAR);
    return `${"━".repeat(done)}${"─".repeat(BAR - done)} ${this.#figures(tally)}`;
  }

  #figures({ seeds, failures, simulatedMs }: Tally): string {
    const seconds = (performance.now() - this.#begun) / 1000;
    const left = Math.ceil(((this.#total - seeds) * seconds) / seeds);
    const failed = failures.length === 0 ? "nothing found" : `${failures.length} FAILED`;
    return (
      `${seeds} of ${this.#total} seeds, ${Math.round(seeds / seconds)} seeds/s, ` +
      `${Math.round(simulatedMs / 1000 / seconds)} simulated s/s, ${failed}${left > 0 ? `, ${left} s left` : ""}`
    );
  }
}
