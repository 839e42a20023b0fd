// @module-tag slow

// The call `verify`, and the cost of comparisons, where no replica differs.

import { expect, test } from "vitest";

import { verify } from "../../../../../server/admin/verification.js";
import { simulate } from "../../../../../sim/index.js";
import { SEED } from "../../../../harness/runner/depth.js";
import { withNodes } from "../../../../harness/sim/node-story.js";

test("verify refuses bad options, and waits for a cluster that has just started", () =>
  withNodes(async (net) => {
    await net.startAll();
    const client = net.connect();
    await expect(client.verify({ onProgress: 5 })).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
    await expect(client.verify({ signal: new AbortController() })).rejects.toThrow("signal");
    expect((await client.verify()).isIntact).toBe(true);
  }));

test("a replica that waits for the digest of a much slower one is not given up", () =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const sampleOf = (id: number, doneAtMs: number, verdictAtMs: number) => {
      const isDone = clock.now() >= doneAtMs;
      const verdict = clock.now() >= verdictAtMs ? "agrees" : null;
      const bytes = Math.min(clock.now(), doneAtMs);
      const comparison = { index: 5, digest: isDone ? "same" : null, bytes, isDone, damagedFiles: 0, failure: null };
      const kv = { appliedIndex: 5, failure: null, comparison: { ...comparison, verdict } };
      return { id, status: { clusterVersion: 3, groups: { kv } } };
    };
    const statuses = async () => [sampleOf(1, 1000, 21_000), sampleOf(2, 20_000, 20_000)];
    expect((await verify({ clock, statuses, begin: async () => ({ kv: 5 }) })).isIntact).toBe(true);
  }));

test("a node that restarts does not hash its state for each old comparison in its log", () =>
  withNodes(
    async (net) => {
      let hashes = 0;
      const snapshot = () => [Uint8Array.of(1)];
      const start = (id: number) => {
        const canonicalSnapshot = () => ((hashes += +(id === 3)), snapshot());
        const own = { apply() {}, query() {}, restore() {}, snapshot, canonicalSnapshot };
        return net.start(id, { stateMachines: { own } });
      };
      await Promise.all(net.ids.map(start));
      await net.until(() => hashes >= 8);
      net.crash(3);
      hashes = 0;
      await start(3);
      await net.until(() => net.node(3).status().groups["own"]!.isCaughtUp && hashes > 0);
      expect(hashes).toBeLessThan(4);
    },
    { settings: { verifyInterval: 200 } },
  ));
