import { expect, test, vi } from "vitest";

import { KvraftError, onAbort } from "../../runtime/index.js";
import { startTask, type Task } from "../../server/assembly/tasks.js";
import { simulate } from "../../sim/index.js";
import { silentLogger } from "../../transport/index.js";

/** Returns what a task logs on a node that closes after 250 ms. */
function logOf(task: Omit<Task, "name">): Promise<string[]> {
  return simulate({ seed: 1 }, async (runtime) => {
    const lines: string[] = [];
    const at = (level: string) => (_: object, message: string) => lines.push(`${level}: ${message}`);
    const logger = { ...silentLogger, warn: at("warn"), error: at("error") };
    const closing = new AbortController();
    startTask({ name: "the task", ...task }, { runtime, logger, shutdown: closing.signal });
    await runtime.clock.sleep(250);
    closing.abort();
    await runtime.clock.sleep(1000);
    return lines;
  });
}

const BUG = new TypeError("a bug");
function throwBug(): never {
  throw BUG;
}

test("a foreseen error is a warning, and any other an error", async () => {
  const run = () => Promise.reject(new KvraftError("TIMEOUT", "too late"));
  expect(await logOf({ run })).toEqual(["warn: the task has failed"]);
  expect(await logOf({ run: throwBug })).toEqual(["error: the task has failed"]);
});

test("a periodic task outlives its errors, ends with the node, and is off at an interval of 0", async () => {
  const run = vi.fn<() => void>(throwBug);
  expect(await logOf({ run, everyMs: 100 })).toHaveLength(2);
  expect(await logOf({ run, everyMs: 0 })).toEqual([]);
  expect(run).toHaveBeenCalledTimes(2);
});

test("the node gets the error of a task that it cannot do without", async () => {
  const onFatal = vi.fn<() => void>();
  expect(await logOf({ run: throwBug, onFatal })).toEqual([]);
  expect(onFatal.mock.calls).toEqual([[BUG]]);
});

test("an error after the node has begun to close is dropped", async () => {
  const onFatal = vi.fn<() => void>();
  const run = (signal: AbortSignal) => new Promise((_, reject) => onAbort(signal, () => reject(BUG)));
  expect(await logOf({ run })).toEqual([]);
  await logOf({ run, onFatal });
  expect(onFatal).not.toHaveBeenCalled();
});
