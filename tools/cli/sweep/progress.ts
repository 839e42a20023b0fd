import type { Tally } from "../../sweep/runner/index.js";
import { ProgressBar } from "../progress.js";

const LINES = 10;

/** Shows a sweep's progress: as a bar on a terminal, and otherwise as a line for every tenth of the seeds. */
export class Progress {
  readonly #total: number;
  readonly #out: (text: string) => void;
  readonly #isTerminal: boolean;
  readonly #begun = performance.now();
  readonly #bar: ProgressBar;
  /** The tenth of the seeds at which the next line is due. */
  #nextLine = 1;

  constructor(total: number, out: (text: string) => void, isTerminal: boolean) {
    this.#total = total;
    this.#out = out;
    this.#isTerminal = isTerminal;
    this.#bar = new ProgressBar({ write: out, isTerminal, columns: process.stderr.columns });
  }

  update(tally: Tally): void {
    if (this.#isTerminal) {
      this.#bar.update(tally.seeds / this.#total, this.#figures(tally));
    } else if (tally.seeds * LINES >= this.#nextLine * this.#total) {
      while (tally.seeds * LINES >= this.#nextLine * this.#total) this.#nextLine++;
      this.#out(`${this.#figures(tally)}\n`);
    }
  }

  /** Erases the bar, so that the caller can print a line. */
  clear(): void {
    this.#bar.clear();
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
