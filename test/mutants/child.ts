import { fork } from "node:child_process";
import { basename, join } from "node:path";

import { setRunTimeout } from "../../tools/timeout/index.js";
import type { Job, Told, Verdict } from "./job.js";

export interface Answer extends Verdict {
  /** How many runs it took, the one that caught it included. */
  readonly runs: number;
  /** Describes the last run. */
  readonly seed: number;
}

const WORKER = new URL("./worker.js", import.meta.url);

/** A run that takes this long, apart from waits for a core, counts as hung. */
const STUCK_MS = 120_000;

/** Runs a job in a child process, with the modules of `copy`. */
export function inChild(copy: string, job: Job): Promise<Answer> {
  return new Promise((resolve) => {
    const child = fork(join(copy, "test/mutants", basename(WORKER.pathname)), {
      execArgv: [],
      // Node 20 parses these certificates at every start.
      env: { ...process.env, NODE_EXTRA_CA_CERTS: "" },
      stdio: ["ignore", "ignore", "pipe", "ipc"],
      // The child gets its own process group, so that killing the group also ends any hung test process that it
      // started.
      detached: true,
    });
    const killAll = (): void => {
      try {
        process.kill(-(child.pid as number), "SIGKILL");
      } catch {
        // The process group has already exited.
      }
    };
    process.once("exit", killAll);
    let last = { run: 0, seed: 0 };
    let answer: Verdict | null = null;
    let errors = "";
    const kill = (): void => {
      answer ??= {
        caught: true,
        by: "a run ends",
        detail: `seed ${last.seed} has not ended after ${STUCK_MS / 1000} s`,
      };
      killAll();
    };
    let cancelTimeout = setRunTimeout(kill, STUCK_MS, child.pid);
    child.stderr?.on("data", (bytes: Buffer) => {
      errors = (errors + bytes.toString()).slice(-4000);
    });
    child.on("message", (told: Told) => {
      cancelTimeout();
      cancelTimeout = setRunTimeout(kill, STUCK_MS, child.pid);
      if ("run" in told) {
        last = told;
      } else {
        answer = told;
      }
    });
    child.on("close", () => {
      cancelTimeout();
      process.off("exit", killAll);
      killAll();
      // No reply means that the bug crashed the process. A crash before the first run proves nothing about the bug.
      const died = { caught: last.run > 0, by: "the process lives", detail: errors.trim() || "the process ended" };
      resolve({ ...(answer ?? died), runs: last.run, seed: last.seed });
    });
    child.send(job);
  });
}
