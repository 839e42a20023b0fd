import { Worker } from "node:worker_threads";

/* eslint-disable unicorn/require-post-message-target-origin -- a thread of Node has no origin */

// A loop that never lets go of the thread (promises that feed promises, for instance) cannot be ended from inside, and
// vitest's own time limit never fires. So a second thread watches: it halts the first one as a debugger does, says which
// run is stuck and where, and ends the process. Of the places it names those in `maps`, by the lines of their sources.
const WATCH = `
  const { Session } = require("node:inspector");
  const { SourceMap } = require("node:module");
  const { parentPort, workerData: maps } = require("node:worker_threads");
  const { writeSync } = require("node:fs");
  const { fileURLToPath } = require("node:url");
  const end = (complaint, places) => {
    writeSync(2, [complaint, ...places].join("\\n") + "\\n");
    process.kill(process.pid, "SIGKILL");
  };
  const placeOf = ({ functionName, location }, path) => {
    if (!(path in maps)) return [];
    const found = new SourceMap(JSON.parse(maps[path])).findEntry(location.lineNumber, location.columnNumber);
    return ["    at " + (functionName || "<top>") + " (" + path + ":" + (found.originalLine + 1) + ")"];
  };
  const halt = (complaint) => {
    setTimeout(end, 5000, complaint, []);
    const paths = new Map();
    const session = new Session();
    session.connectToMainThread();
    session.on("Debugger.scriptParsed", ({ params: { scriptId, url } }) => {
      if (url.startsWith("file:")) paths.set(scriptId, fileURLToPath(url));
    });
    session.on("Debugger.paused", ({ params }) =>
      end(complaint, params.callFrames.flatMap((frame) => placeOf(frame, paths.get(frame.location.scriptId)))),
    );
    session.post("Debugger.enable", () => session.post("Debugger.pause"));
  };
  let timer;
  parentPort.on("message", (run) => {
    clearTimeout(timer);
    if (run !== null) timer = setTimeout(halt, run.limitMs, run.complaint);
  });
`;

let worker: Worker | undefined;

/**
 * Ends the whole process with `complaint` on stderr unless `unwatch`, or another `watch`, is called within `limitMs` of
 * real time. `maps`: source maps of compiled files by path; the first call counts.
 */
export function watch(limitMs: number, complaint: string, maps: Readonly<Record<string, string>> = {}): void {
  if (!worker) {
    worker = new Worker(WATCH, { eval: true, workerData: maps });
    worker.unref();
  }
  worker.postMessage({ limitMs, complaint });
}

export function unwatch(): void {
  worker?.postMessage(null);
}
