import { parentPort } from "node:worker_threads";

// This comes first: it watches what the next line loads.
import { takeRunCode } from "./code-watch.js";
import { work } from "./work.js";

// A thread of a sweep that can tell what of the product has run in it.

work();

parentPort?.on("message", (message: unknown) => {
  if (message === "code") parentPort?.postMessage({ code: takeRunCode() });
});
