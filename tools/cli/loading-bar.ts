// Shows on a terminal how far the store behind --data-dir has loaded, whichever process loads it.

import { setTimeout as sleep } from "node:timers/promises";

import { describeLoading } from "../../server/protocol/loading.js";
import { readLoading } from "../../server/embedded/shared/loading-file.js";
import type { Outside } from "./outside.js";
import { ProgressBar } from "./progress.js";

const POLL_MS = 100;
/** A store that closes within this time gets no notice. */
const QUIET_CLOSE_MS = 1000;

export class LoadingBar {
  readonly #dataDir: string;
  readonly #bar: ProgressBar;

  constructor(dataDir: string, { err, isTerminal }: Outside) {
    const { columns, isTTY } = process.stderr;
    this.#dataDir = dataDir;
    this.#bar = new ProgressBar({ write: err, isTerminal: isTerminal && isTTY, columns });
  }

  /** Shows the progress until `opening` has settled. */
  whileOpening<T>(opening: Promise<T>): Promise<T> {
    return this.#during(opening, POLL_MS, () => {
      const loading = readLoading(this.#dataDir);
      if (loading !== null) this.#bar.update(loading.fraction, `loading the store: ${describeLoading(loading)}`);
    });
  }

  /** Shows the progress for as long as another process loads the store. */
  async untilLoaded(): Promise<void> {
    const wait = async (): Promise<void> => {
      while (readLoading(this.#dataDir) !== null) await sleep(POLL_MS);
    };
    await this.whileOpening(wait());
  }

  whileClosing(closing: PromiseLike<void>): Promise<void> {
    const draw = (): void => this.#bar.update(null, "writing a snapshot, so that the next start is quick");
    return this.#during(closing, QUIET_CLOSE_MS, draw);
  }

  async #during<T>(work: PromiseLike<T>, intervalMs: number, draw: () => void): Promise<T> {
    const timer = setInterval(draw, intervalMs);
    try {
      return await work;
    } finally {
      clearInterval(timer);
      this.#bar.clear();
    }
  }
}
