// Ends vitest's output on the recap of a failed lab: its first broken rule, and the command that replays it.

import type { ChildProcess } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";

import type { Plugin } from "vitest/config";
import type { Reporter, TestModule } from "vitest/node";

declare module "vitest" {
  interface TaskMeta {
    /** The first lab test that fails in a file sets this. The lines name the broken rule and the replay command. */
    labRecap?: readonly string[];
  }
}

/** Adds the reporter that prints the recap. A plugin does that, because `--reporter` replaces the configured ones. */
export function labRecap(): Plugin {
  return {
    name: "lab-recap",
    configureVitest({ vitest }) {
      const reporter = new RecapReporter();
      subscribe("child_process", (message) => reporter.listenTo((message as { process: ChildProcess }).process));
      vitest.config.reporters.push(reporter);
    },
  };
}

/** Prints the recap of the earliest lab that has failed. */
class RecapReporter implements Reporter {
  /** The recap of a test that has hung. */
  #ofHang: string | undefined;

  /** The watchdog kills a worker that hangs, so its recap arrives on standard error and not with a result. */
  listenTo(worker: ChildProcess): void {
    worker.once("spawn", () => {
      worker.stderr?.on("data", (chunk: Buffer) => {
        this.#ofHang ??= /^First failure: .*/ms.exec(chunk.toString())?.[0];
      });
    });
  }

  onTestRunEnd(modules: readonly TestModule[]): void {
    const first = modules
      .toSorted((a, b) => a.moduleId.localeCompare(b.moduleId))
      .flatMap((module) => [...module.children.allTests("failed")])
      .map((test) => test.meta().labRecap)
      .find((lines) => lines !== undefined);
    const text = first?.join("\n") ?? this.#ofHang;
    this.#ofHang = undefined;
    if (text !== undefined) console.log(text.trimEnd());
  }
}
