// @module-tag slow
// A thin link is slow, not dead. Each cell of this table loads one kind of link, and must finish with at least half of
// that link carrying new data.

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { LinkNetwork } from "../../../sim/index.js";
import { simulateStore } from "../../../testing/index.js";
import { FIXED_SEED, SEED } from "../../harness/runner/depth.js";
import { describeVariants } from "../../harness/runner/variants.js";
import { withNodes } from "../../harness/sim/node-story.js";

/** In bytes per millisecond. */
const SPEEDS = { "256 kbit/s": 32, "1 Mbit/s": 125, "10 Mbit/s": 1250 };
const LARGE_BYTES = 500_000;
/** The link settles while it could carry this much, and is then measured for twice as long. */
const SETTLING_BYTES = 1_500_000;
/** The default of 1 MiB would take a whole value at once, and so hide how slowly a socket drains. */
const SEND_BUFFER_BYTES = 16 << 10;

const SERVERS = ["s0", "s1", "s2"];
/** The directed links to thin, as pairs of host names. */
const LINKS = {
  "a client's link": SERVERS.flatMap((server) => [
    ["c0", server],
    [server, "c0"],
  ]),
  "the nodes' links": SERVERS.flatMap((from) => SERVERS.filter((to) => to !== from).map((to) => [from, to])),
};

const LOADS = {
  "one large value": { callers: 1, bytes: LARGE_BYTES },
  "256 callers": { callers: 256, bytes: 1000 },
};

/** Each runs `tell` with a Clerk, the clock, and the network, on which the Clerk's host is "c0". */
const HOSTS = {
  async simulateStore(engine, tell) {
    const spy = vi.spyOn(LinkNetwork.prototype, "host");
    onTestFinished(() => spy.mockRestore());
    await simulateStore({ seed: SEED, engine, shrink: false, limitMs: 3_600_000 }, (cluster) =>
      tell({ clerk: cluster.clerk(), clock: cluster.clock, network: spy.mock.contexts.at(-1) }),
    );
  },
  "whole nodes": (engine, tell, options, seed = SEED) =>
    withNodes(
      async (cluster) => {
        const { network } = cluster.cluster;
        for (const name of [...SERVERS, "c0"]) network.host(name).sendBufferBytes = SEND_BUFFER_BYTES;
        await cluster.startAll();
        const client = cluster.connect(options);
        await tell({ client, clerk: client.clerk, clock: cluster.runtime.clock, network });
      },
      { seed, settings: { engine }, disk: { syncMs: [1, 3] }, limitMs: 3_600_000 },
    ),
};

function thin(network, links, bytesPerMs) {
  const linkOf = (from, to) => network.host(from).linkTo(network.host(to));
  for (const [from, to] of links) {
    linkOf(from, to).mostBytesPerMs = bytesPerMs;
    // A client has one uplink, so a copy to another server takes its share too.
    if (from === "c0") linkOf(from, to).pipe = linkOf(from, "s0").pipe;
  }
}

/** Repeats `call` in closed loops. Returns the time of the first call, and the settled share of new data. */
async function measure(clock, bytesPerMs, { callers, bytes }, call) {
  const beganAt = clock.now();
  const settledAt = beganAt + SETTLING_BYTES / bytesPerMs;
  const endAt = settledAt + (2 * SETTLING_BYTES) / bytesPerMs;
  let firstMs;
  let newBytes = 0;
  const repeat = async (_, caller) => {
    while (clock.now() < endAt) {
      await call(caller);
      firstMs ??= clock.now() - beganAt;
      if (clock.now() > settledAt && clock.now() <= endAt) newBytes += bytes;
    }
  };
  await Promise.all(Array.from({ length: callers }, repeat));
  return { firstMs, share: newBytes / (2 * SETTLING_BYTES) };
}

const cells = Object.keys(SPEEDS).flatMap((speed) =>
  Object.keys(LINKS).flatMap((links) => Object.keys(LOADS).map((load) => [load, links, speed])),
);

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  describeVariants(Object.keys(HOSTS))("in %s", (host) => {
    test.each(cells)("%s over %s of %s", (load, links, speed) =>
      HOSTS[host](engine, async ({ clerk, clock, network }) => {
        const { bytes } = LOADS[load];
        const value = "x".repeat(bytes);
        const lock = await clerk.lock("held");
        thin(network, LINKS[links], SPEEDS[speed]);
        const put = (caller) => clerk.put(`key/${caller}`, value);
        const { firstMs, share } = await measure(clock, SPEEDS[speed], LOADS[load], put);

        expect(share).toBeGreaterThanOrEqual(0.5);
        if (bytes === LARGE_BYTES) expect(firstMs).toBeLessThan((1.25 * bytes) / SPEEDS[speed]);
        // A lease needs a log entry now and then, which may wait for longer than its TTL between the nodes.
        if (links === "a client's link") expect(lock.signal.aborted).toBe(false);
      }),
    );
  });
});

// The last two columns are the longest waits of a small put and a small get in ms. The link carries 1 MB in 800 ms.
// They lie just above the waits of 0.14.0, which depend on the seed.
test.each([
  ["put", 1, 1_000_000, "a client's link", 850, 50],
  ["put", 16, 100_000, "a client's link", 550, 50],
  ["get", 1, 1_000_000, "a client's link", 850, 850],
  ["get", 16, 100_000, "a client's link", 1350, 1350],
  ["put", 1, 1_000_000, "the nodes' links", 850, 50],
  ["put", 16, 100_000, "the nodes' links", 600, 50],
])(
  "a small call's wait is bounded behind the %ss of %i × %i bytes over %s",
  (method, callers, bytes, links, ...limits) =>
    HOSTS["whole nodes"](
      "raft",
      async ({ client, clerk, clock, network }) => {
        const bytesPerMs = SPEEDS["10 Mbit/s"];
        const value = "x".repeat(bytes);
        await clerk.put("large", value);
        thin(network, LINKS[links], bytesPerMs);

        const largeCall = () => (method === "put" ? clerk.put("large", value) : clerk.get("large"));
        const load = measure(clock, bytesPerMs, { callers, bytes }, largeCall);
        const endAt = clock.now() + (3 * SETTLING_BYTES) / bytesPerMs;
        const longestWaitOf = async (smallCall): Promise<number> => {
          let longestMs = 0;
          while (clock.now() < endAt) {
            await clock.sleep(37);
            const beganAt = clock.now();
            await smallCall();
            longestMs = Math.max(longestMs, clock.now() - beganAt);
          }
          return longestMs;
        };
        const writer = client.makeClerk();
        const reader = client.makeClerk();
        const [putMs, getMs] = await Promise.all([
          longestWaitOf(() => writer.put("small", "v")),
          longestWaitOf(() => reader.get("absent")),
          load,
        ]);
        expect(putMs).toBeLessThan(limits[0]);
        expect(getMs).toBeLessThan(limits[1]);
      },
      {},
      FIXED_SEED,
    ),
);

describe("over a client's link of 256 kbit/s", () => {
  const bytesPerMs = SPEEDS["256 kbit/s"];
  const withThinClient = (bytes, tell, options) =>
    HOSTS["whole nodes"](
      "raft",
      async ({ client, clerk, clock, network }) => {
        const value = "x".repeat(bytes);
        await clerk.put("large", value);
        thin(network, LINKS["a client's link"], bytesPerMs);
        await tell({ client, clerk, clock, value });
      },
      options,
    );

  test("gets of a large value use the link", () =>
    withThinClient(LARGE_BYTES, async ({ clerk, clock }) => {
      const { firstMs, share } = await measure(clock, bytesPerMs, LOADS["one large value"], () => clerk.get("large"));
      expect(firstMs).toBeLessThan((1.25 * LARGE_BYTES) / bytesPerMs);
      expect(share).toBeGreaterThanOrEqual(0.8);
    }));

  test("256 callers with a Clerk each use the link", () =>
    withThinClient(1000, async ({ client, clock, value }) => {
      const clerks = Array.from({ length: 256 }, () => client.makeClerk());
      const put = (caller) => clerks[caller].put(`key/${caller}`, value);
      expect((await measure(clock, bytesPerMs, LOADS["256 callers"], put)).share).toBeGreaterThanOrEqual(0.8);
    }));

  describe.each(["put", "get"])("a %s of 1 MB", (method) => {
    const call = ({ clerk, value }) => {
      const limit = { timeoutMs: 50_000 };
      return method === "put" ? clerk.put("large", value, limit) : clerk.get("large", limit);
    };

    test("times out with the name of the limit", () =>
      withThinClient(1_000_000, (scene) => expect(call(scene)).rejects.toThrow("limits.rpcTimeoutMs (20000 ms)")));

    test("succeeds once that limit is raised", () =>
      withThinClient(1_000_000, call, { limits: { rpcTimeoutMs: 40_000 } }));
  });
});

describeVariants(ENGINE_NAMES)("with %s, a put that takes longer than rpcTimeoutMs over two thin hops", (engine) => {
  test.each(["direct", "forwarded"])("is replicated once, and returns (%s)", (route) =>
    withNodes(
      async (cluster) => {
        const { network } = cluster.cluster;
        await cluster.startAll();
        const { id } = await cluster.leader();
        if (route === "forwarded") for (const link of cluster.cluster.clientLinks(0, id - 1)) link.cut();
        const { clerk } = cluster.connect();
        await clerk.put("warm", "up");
        await cluster.runtime.clock.sleep(3000);

        thin(network, LINKS["the nodes' links"], SPEEDS["256 kbit/s"]);
        if (route === "direct") thin(network, LINKS["a client's link"], SPEEDS["256 kbit/s"]);
        const logBytes = () => cluster.node(id).groupOf("kv").raft.stateSize();
        const bytesBefore = logBytes();
        await clerk.put("large", "x".repeat(LARGE_BYTES), { timeoutMs: 120_000 });
        expect(logBytes() - bytesBefore).toBeLessThan(2 * LARGE_BYTES);
      },
      { settings: { engine } },
    ),
  );
});

test("without a limit on the bandwidth, a late large request is resent after a second", () =>
  simulateStore({ seed: SEED, conditions: { late: 0.05, lateMs: [20_000, 20_000] } }, async (cluster) => {
    const clerk = cluster.clerk();
    const value = "x".repeat(LARGE_BYTES);
    await clerk.put("warm", "up");
    const times = [];
    for (let i = 0; i < 40; i++) {
      const beganAt = cluster.clock.now();
      await clerk.put("large", value);
      times.push(cluster.clock.now() - beganAt);
    }
    expect(times.filter((ms) => ms >= 1000 && ms < 2000).length).toBeGreaterThan(0);
  }));
