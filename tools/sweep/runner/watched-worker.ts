import { parentPort } from "node:worker_threads";

// This import must come first, because it collects coverage only for modules that are loaded after it.
import { takeRunCode } from "./code-watch.js";
import { work } from "./work.js";

// The entry point of a sweep's worker thread that also collects code coverage.

work();

parentPort?.on("message", (message: unknown) => {
  if (message === "code") parentPort?.postMessage({ code: takeRunCode() });
});
