// For the benchmarks `capacity` and `many-keys`, Node's `--import` loads this module into a process with one node, so
// that the parent can request its status and a snapshot.
//
// The public API does not suit a benchmark: `openStore` offers neither, and an operator's commands have a cooldown. A
// node also throttles a snapshot to a seventh of the time, so that one of millions of keys takes minutes.

import { setImmediate as nextTurn } from "node:timers/promises";

import type * as Runtime from "../../../runtime/index.js";
import type * as Server from "../../../server/node/node.js";
import { requireInstalled } from "../package.js";
import { answer } from "./ipc.js";
import type { Pace } from "./system.js";

const { realRuntime } = requireInstalled("kvraft") as typeof Runtime;
const { KvNode } = requireInstalled("kvraft/server") as typeof Server;

let isHurried = false;

const { start } = KvNode.prototype;
KvNode.prototype.start = function (...args) {
  answer("status", () => this.groupOf("kv").status());
  answer("pace", (pace: Pace) => void (isHurried = pace === "hurry"));
  answer("snapshot", async (pace: Pace) => {
    isHurried = pace === "hurry";
    await this.snapshot("kv");
    isHurried = false;
  });
  return start.apply(this, args);
};

const clocks = Object.getPrototypeOf(realRuntime().clock) as Runtime.Clock;
const { sleep } = clocks;
clocks.sleep = function (...args) {
  // A snapshot is throttled by the sleeps in `streamChunks`, so only those are skipped.
  const isSkipped = isHurried && new Error("the callers").stack?.includes("streamChunks");
  return isSkipped ? nextTurn() : sleep.apply(this, args);
};
