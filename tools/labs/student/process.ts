import { fork, type ChildProcess } from "node:child_process";
import { fileURLToPath } from "node:url";

import type { Job, Verdict } from "./job.js";

/** A process that waits for its job: it loads while the student's files are compiled. */
export class TestProcess {
  readonly #child: ChildProcess;
  #verdict: Verdict = { passed: 0, isOver: false };
  readonly #ended: Promise<void>;

  constructor(out: (text: string) => void) {
    const path = fileURLToPath(new URL("./child.js", import.meta.url));
    this.#child = fork(path, { stdio: ["ignore", "pipe", "pipe", "ipc"] });
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream?.setEncoding("utf8").on("data", (text: string) => out(text));
    }
    this.#child.on("message", (verdict) => (this.#verdict = verdict as Verdict));
    this.#ended = new Promise((resolve) => this.#child.once("close", () => resolve()));
  }

  /** The job is not over where the process ended before: by the watchdog, or by the student's code. */
  async run(job: Job): Promise<Verdict> {
    this.#child.send(job);
    await this.#ended;
    return this.#verdict;
  }

  kill(): void {
    this.#child.kill("SIGKILL");
  }
}
