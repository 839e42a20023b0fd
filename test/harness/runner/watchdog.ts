import { Worker } from "node:worker_threads";

import { isDebugged } from "../../../tools/timeout/index.js";

/* eslint-disable unicorn/require-post-message-target-origin -- a thread of Node has no origin */

// A loop that never lets go of the thread (promises that feed promises, for instance) cannot be ended from inside, and
// vitest's own time limit never fires. So a second thread watches: it says which run is stuck, and ends the process.
const WATCH = `
  const { parentPort } = require("node:worker_threads");
  const { writeSync } = require("node:fs");
  const end = (complaint) => {
    writeSync(2, complaint + "\\n");
    process.kill(process.pid, "SIGKILL");
  };
  let timer;
  parentPort.on("message", (run) => {
    clearInterval(timer);
    if (run === null) return;
    const [begun, usage] = [performance.now(), process.cpuUsage()];
    timer = setInterval(() => {
      const { user, system } = process.cpuUsage(usage);
      if (Math.min(performance.now() - begun, (user + system) / 1000) >= run.limitMs) end(run.complaint);
    }, 1000);
  });
`;

let worker: Worker | undefined;

/**
 * Ends the whole process with `complaint` on stderr unless `unwatch`, or another `watch`, is called before `limitMs` of
 * both real time and CPU time have passed.
 */
export function watch(limitMs: number, complaint: string): void {
  if (isDebugged()) return;
  if (!worker) {
    worker = new Worker(WATCH, { eval: true });
    worker.unref();
  }
  worker.postMessage({ limitMs, complaint });
}

export function unwatch(): void {
  worker?.postMessage(null);
}
