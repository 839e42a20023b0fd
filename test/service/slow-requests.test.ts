// @module-tag slow
// A client waits for a large request while its server is alive, because another copy would only clog a thin link.

import { expect, test } from "vitest";

import { Client, startService } from "../../service/index.js";
import { encode } from "../../runtime/index.js";
import { simulate } from "../../sim/index.js";
import { ServiceCluster } from "../../tools/labs/clusters/service-cluster.js";
import { SEED } from "../harness/runner/depth.js";

const SINK = { apply: () => 0, query: () => 0, snapshot: () => [], restore() {} };

/**
 * Runs `tell` with a client whose commands queue for one link, while its heartbeats overtake them. `link.sentAt` has
 * the time of each request of commands.
 */
function overLink(servers, tell) {
  return simulate({ seed: SEED }, async (runtime) => {
    const { clock } = runtime;
    const cluster = new ServiceCluster(runtime, servers, (context) =>
      startService({ ...context, name: "Sink", stateMachine: { ...SINK }, maxRaftState: -1, runtime }),
    );
    const link = { bytesPerMs: 125_000, freeAt: 0, isSilent: false, sentAt: [] };
    const ends = cluster.clientEnds().map((end) => ({
      async call(method, args) {
        if (method === "Sink.Request") {
          link.sentAt.push(clock.now());
          link.freeAt = Math.max(link.freeAt, clock.now()) + encode(args).length / link.bytesPerMs;
          await clock.sleep(Math.min(link.freeAt - clock.now(), 1e9));
        }
        return link.isSilent ? new Promise(() => {}) : end.call(method, args);
      },
    }));
    const client = new Client({ name: "Sink", servers: ends, runtime });
    const burst = (count) => Promise.all(Array.from({ length: count }, () => client.submit("x".repeat(1000))));
    for (let i = 0; i < 5; i++) await client.submit("");
    await tell({ link, client, burst, clock });
  });
}

/** Returns the time from the first copy of a command to the second. */
async function firstRetryMs({ link, client, clock }, command) {
  link.sentAt = [];
  void client.submit(command);
  await clock.sleep(20_000);
  return Math.round(link.sentAt[1] - link.sentAt[0]);
}

test.each([1, 3])("a large value is sent once to %i servers, although it takes 15 s", (servers) =>
  overLink(servers, async ({ link, client }) => {
    Object.assign(link, { bytesPerMs: 32, sentAt: [] });
    await client.submit("x".repeat(500_000));
    expect(link.sentAt).toHaveLength(1);
  }),
);

test("a grown request is sent once if the link suddenly thins", () =>
  overLink(3, async ({ link, burst }) => {
    for (let round = 0; round < 3; round++) await burst(256);
    Object.assign(link, { bytesPerMs: 32, sentAt: [] });
    await burst(256);
    expect(link.sentAt).toHaveLength(1);
  }));

test.each([10, 500_000])("a silent server times out after a second with %i bytes in flight", (bytes) =>
  overLink(3, async (scene) => {
    for (let round = 0; round < 3; round++) await scene.burst(256);
    scene.link.isSilent = true;
    expect(await firstRetryMs(scene, "x".repeat(bytes))).toBe(1000);
  }),
);

test.each([
  [10, 1000],
  [64_000, 5000],
])("a lost request of %i bytes is resent after %i ms, although its server is alive", (bytes, ms) =>
  overLink(3, async (scene) => {
    scene.link.bytesPerMs = 0;
    // The retry may follow a backoff of a few milliseconds.
    expect(await firstRetryMs(scene, "x".repeat(bytes))).toBeCloseTo(ms, -2);
  }),
);
