// @module-tag slow
// Requests that have grown beyond 64 KiB meet the limits of whole nodes.

import { expect, onTestFinished, test, vi } from "vitest";

import { SendWindow } from "../../../../service/client/send-window.js";
import { withNodes } from "../../../harness/sim/node-story.js";

const KIB = 1024;
const VALUE = "v".repeat(1000);

/** Starts the nodes. Simulated syncs may be slow, so this keeps the client from pipelining, which stops the growth. */
async function start(cluster, clientOptions = {}) {
  vi.spyOn(SendWindow.prototype, "isLinkLong", "get").mockReturnValue(false);
  const samples = vi.spyOn(SendWindow.prototype, "sample");
  onTestFinished(() => void vi.restoreAllMocks());
  await cluster.startAll();
  const { clerk } = cluster.connect(clientOptions);
  await clerk.put("first", "");

  /** Puts the values at once, and resolves to "ok" or the error's code for each. */
  function putAll(prefix, values) {
    const puts = values.map((value, i) => clerk.put(`${prefix}/${1000 + i}`, value, { timeoutMs: 30_000 }));
    return Promise.all(puts.map((put) => put.then(() => "ok").catch(({ code }) => code)));
  }
  const largestRequest = () => Math.max(...samples.mock.calls.map(([bytes]) => bytes));
  return { clerk, putAll, largestRequest };
}

test("a value above a small maxValueBytes fails alone", () =>
  withNodes(
    async (cluster) => {
      const { putAll, largestRequest } = await start(cluster);
      const values = Array(600).fill(VALUE).with(200, VALUE.repeat(3));
      expect(await putAll("a", values)).toEqual(Array(600).fill("ok").with(200, "VALUE_TOO_LARGE"));
      expect(largestRequest()).toBeGreaterThan(200 * KIB);
    },
    { settings: { maxValueBytes: 2000 } },
  ));

test("a store that fills up holds exactly the acknowledged writes", () =>
  withNodes(
    async (cluster) => {
      const { clerk, putAll, largestRequest } = await start(cluster);
      const outcomes = await putAll("a", Array(900).fill(VALUE));
      expect(new Set(outcomes)).toEqual(new Set(["ok", "STORE_FULL"]));
      expect(largestRequest()).toBeGreaterThan(200 * KIB);

      const { entries } = await clerk.list("a/", { keysOnly: true, limit: 1000 });
      const acknowledged = outcomes.flatMap((outcome, i) => (outcome === "ok" ? [`a/${1000 + i}`] : []));
      expect(entries.map(({ key }) => key)).toEqual(acknowledged);
      expect(acknowledged.length * VALUE.length).toBeLessThanOrEqual(500 * KIB);
    },
    { settings: { maxStateBytes: 500 * KIB } },
  ));

test("a request that is larger than a small heap's bound on pending writes still commits", () =>
  withNodes(async (cluster) => {
    for (const id of [1, 2, 3]) cluster.machine(id).heapBytes = 2048 * KIB;
    const { clerk, largestRequest } = await start(cluster);
    await Promise.all(Array.from({ length: 600 }, () => clerk.put("k", VALUE, { timeoutMs: 30_000 })));
    expect(largestRequest()).toBeGreaterThan(200 * KIB);
    expect((await clerk.entry("k")).version).toBe(600);
  }));

test("a request that has outgrown a small frame is split", () => {
  const limits = { maxClientFrameBytes: 100 * KIB, maxFrameBytes: 1200 * KIB };
  return withNodes(
    async (cluster) => {
      const { putAll, largestRequest } = await start(cluster, { limits });
      const allowedSizes = vi.spyOn(SendWindow.prototype, "requestBytes", "get");
      expect(await putAll("a", Array(600).fill(VALUE))).toEqual(Array(600).fill("ok"));
      expect(Math.max(...allowedSizes.mock.results.map(({ value }) => value))).toBeGreaterThan(200 * KIB);
      expect(largestRequest()).toBeLessThanOrEqual(100 * KIB);
    },
    { settings: { limits, maxValueBytes: 2000 } },
  );
});
