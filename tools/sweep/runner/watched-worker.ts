import { parentPort } from "node:worker_threads";

import { takeRunCode } from "./code-watch.js";

// The entry point of a sweep's worker thread that also collects code coverage.

// Coverage is collected only for modules that are loaded after code-watch.js has run.
const { work } = await import("./work.js");
work();

parentPort?.on("message", (message: unknown) => {
  if (message === "code") parentPort?.postMessage({ code: takeRunCode() });
});
