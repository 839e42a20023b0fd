// @module-tag quick

import os from "node:os";

import { afterEach, expect, test, vi } from "vitest";

const system = { wallMs: 1e12, uptimeMs: 0 };
afterEach(() => void vi.restoreAllMocks());

test("the real runtime counts a suspend, but not a step of the wall clock", async () => {
  // The count belongs to the module, so this test needs its own copy. That copy gets a monotonic clock that stands
  // still.
  vi.spyOn(Object.getPrototypeOf(performance), "now").mockReturnValue(5);
  vi.resetModules();
  const { realRuntime } = await import("../../runtime/real.js");
  vi.resetModules();
  vi.spyOn(Date, "now").mockImplementation(() => system.wallMs);
  vi.spyOn(os, "uptime").mockImplementation(() => system.uptimeMs / 1000);
  const runtime = realRuntime();
  const after = (wallMs: number, uptimeMs: number): number | undefined => {
    system.wallMs += wallMs;
    system.uptimeMs += uptimeMs;
    return runtime.suspendedMs?.();
  };
  const seen = [after(0, 0), after(60_000, 0), after(-90_000, 0), after(30_000, 30_000), after(0, 0)];
  expect(seen).toEqual([0, 0, 0, 30_000, 30_000]);
});
