import { afterEach, expect, test, vi } from "vitest";

afterEach(() => {
  vi.useRealTimers();
  vi.doUnmock("node:fs");
  vi.resetModules();
});

/**
 * Starts a timeout of 20 s on process 1, whose child is process 2. Each waits for a core for the given fraction of the
 * time.
 */
async function start(waiting: Readonly<Record<string, number>>) {
  vi.useFakeTimers();
  vi.resetModules();
  vi.doMock("node:fs", () => ({
    readdirSync: (path: string) => [path.split("/")[2]],
    readFileSync: (path: string) => {
      const [, , pid, , , file] = path.split("/");
      if (!(pid in waiting)) throw new Error("ENOENT");
      if (file === "children") return pid === "1" ? "2 " : "";
      return `0 ${Math.round(waiting[pid] * performance.now() * 1e6)} 0\n`;
    },
  }));
  const { setRunTimeout } = await import("../../tools/timeout/index.js");
  const expiries: number[] = [];
  const cancel = setRunTimeout(() => expiries.push(performance.now() / 1000), 20_000, 1);
  return { expiries, cancel };
}

test.each([
  ["a process that never waits for a core", { 1: 0, 2: 0 }, 21],
  ["a process that gets a tenth of a core", { 1: 0.9 }, 201],
  ["an idle process whose child gets a tenth of a core", { 1: 0, 2: 0.9 }, 201],
  ["two processes that wait at the same time", { 1: 0.5, 2: 0.5 }, 41],
  ["a system that reports no delay", {}, 21],
])("the timeout expires once for %s", async (_, waiting, seconds) => {
  const { expiries } = await start(waiting);
  vi.advanceTimersByTime(500_000);
  expect(expiries).toEqual([seconds]);
});

test("a cancelled timeout does not expire", async () => {
  const { expiries, cancel } = await start({});
  cancel();
  vi.advanceTimersByTime(500_000);
  expect(expiries).toEqual([]);
});
