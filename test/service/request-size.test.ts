// @module-tag slow
// A request of commands grows beyond 64 KiB only on a link that has just carried a large one quickly.

import { expect, test } from "vitest";

import { decode, encode, valuesDecoded, valuesIn } from "../../runtime/index.js";
import { Client, startService } from "../../service/index.js";
import { BatcherPool } from "../../service/internal.js";
import { simulate } from "../../sim/index.js";
import { ServiceCluster } from "../../tools/labs/clusters/service-cluster.js";
import { SEED } from "../harness/runner/depth.js";

const KIB = 1024;
const VALUE = "v".repeat(1000);
const GIGABIT = 125_000;
const MEGABIT = 125;

/** Returns as many bytes as a command asks for. */
const ECHO = { apply: ([, bytes = 0]) => "r".repeat(bytes), query: () => 0, snapshot: () => [], restore() {} };

/** Runs `tell` with a client whose requests share one link. Its speed is in bytes per millisecond. */
function overLink(bytesPerMs, options, tell) {
  return simulate({ seed: SEED }, async (runtime) => {
    const { clock } = runtime;
    const cluster = new ServiceCluster(runtime, 1, (context) =>
      startService({ ...context, name: "Echo", stateMachine: { ...ECHO }, maxRaftState: -1, runtime }),
    );
    const link = { bytesPerMs, freeAt: 0, requests: [] };
    const [end] = cluster.clientEnds();
    async function call(method, args) {
      const bytes = encode(args).length;
      if (bytes > KIB) link.requests.push(Math.round(bytes / KIB));
      link.freeAt = Math.max(link.freeAt, clock.now()) + bytes / link.bytesPerMs;
      await clock.sleep(link.freeAt - clock.now() + 1);
      return end.call(method, args);
    }
    const settings = { name: "Echo", servers: [{ call }], runtime, ...options };
    const pool = new BatcherPool(settings, 4);
    const client = new Client(settings, { pool });
    const neighbour = new Client(settings, { pool });
    // This client has a pool of its own, like one in another process.
    const stranger = new Client({ ...settings, servers: cluster.clientEnds() });
    for (let i = 0; i < 5; i++) await client.submit([""]);

    /** Resolves to the time that each call has taken, or to its error's code. */
    function burst(count, callOptions = {}) {
      const beganAt = clock.now();
      const outcomeOf = (result) =>
        result.then(
          () => clock.now() - beganAt,
          ({ code }) => code,
        );
      return Promise.all(Array.from({ length: count }, () => outcomeOf(client.submit([VALUE], callOptions))));
    }
    return tell({ link, client, neighbour, stranger, burst, clock });
  });
}

test("on a fast link, 256 writes of a kilobyte share one request from the second on", () =>
  overLink(GIGABIT, {}, async ({ link, burst }) => {
    for (let round = 0; round < 3; round++) await burst(256);
    expect(link.requests).toEqual([64, 187, 251, 251]);
  }));

test("at 1 Mbit/s, every call ends exactly as it does with requests of 64 KiB", async () => {
  const run = (options) =>
    overLink(MEGABIT, options, async ({ burst }) => {
      const outcomes = [];
      for (const count of [256, 20, 256, 60, 256]) outcomes.push(await burst(count, { timeoutMs: 1800 }));
      return outcomes;
    });
  const outcomes = await run({});
  expect(outcomes).toEqual(await run({ maxBytes: 64 * KIB }));
  expect(outcomes[0][0]).toBeLessThan(600);
  expect(outcomes[0]).toContain("TIMEOUT");
});

test("a request grows only as far as the link carries it in 50 ms", () =>
  overLink(16 * MEGABIT, {}, async ({ link, burst }) => {
    await burst(512);
    expect(Math.max(...link.requests)).toBeGreaterThan(80);
    expect(Math.max(...link.requests)).toBeLessThan(100);
  }));

test("after a pause, a burst begins with a small request, because the link may have become thin", () =>
  overLink(GIGABIT, {}, async ({ link, burst, clock }) => {
    await burst(512);
    await clock.sleep(2000);
    link.bytesPerMs = MEGABIT;
    const [firstMs] = await burst(256);
    expect(firstMs).toBeLessThan(600);
  }));

test("requests stay small while a client in another process writes, and grow again a second later", () =>
  overLink(GIGABIT, {}, async ({ link, stranger, burst, clock }) => {
    await burst(512);
    await stranger.submit([""]);
    // The reply to the first request after that write tells the client about it.
    await burst(30);
    link.requests = [];
    await burst(512);
    expect(Math.max(...link.requests)).toBe(64);

    await clock.sleep(900);
    await burst(64);
    await clock.sleep(200);
    await burst(512);
    expect(Math.max(...link.requests)).toBeGreaterThan(250);
  }));

test("requests of text with three bytes a character stay small too", () =>
  overLink(GIGABIT, {}, async ({ link, client, stranger }) => {
    for (const count of [14, 100]) {
      await stranger.submit([""]);
      await Promise.all(Array.from({ length: count }, () => client.submit(["語".repeat(1100)])));
    }
    expect(Math.max(...link.requests)).toBeLessThanOrEqual(64);
  }));

test("requests stay small while another client of the connection writes, and grow again a second later", () =>
  overLink(GIGABIT, {}, async ({ link, neighbour, burst, clock }) => {
    await burst(512);
    link.requests = [];
    await Promise.all([neighbour.submit([""]), burst(512)]);
    expect(Math.max(...link.requests)).toBe(64);

    await clock.sleep(900);
    await burst(64);
    await clock.sleep(200);
    await burst(512);
    expect(Math.max(...link.requests)).toBeGreaterThan(250);
  }));

test("a large request respects maxBytes, and carries no large value beside others", async () => {
  await overLink(GIGABIT, { maxBytes: 100 * KIB }, async ({ link, burst }) => {
    await burst(512);
    expect(Math.max(...link.requests)).toBe(99);
  });
  await overLink(GIGABIT, {}, async ({ link, client, burst }) => {
    await burst(64);
    await Promise.all([burst(10), client.submit([VALUE.repeat(70)]), burst(10)]);
    expect(link.requests.slice(1)).toEqual([10, 68, 10]);
  });
});

test("the results of a large request arrive whole, although they exceed one reply", () =>
  overLink(GIGABIT, {}, async ({ client, burst }) => {
    await burst(256);
    const results = await Promise.all(Array.from({ length: 250 }, () => client.submit([VALUE, 40 * KIB])));
    expect(results.map(({ length }) => length)).toEqual(Array(250).fill(40 * KIB));
  }));

test("a request stops growing at the number of values that every release decodes", () =>
  overLink(GIGABIT, {}, async ({ link, client, burst }) => {
    await burst(64);
    // Each of these numbers takes two bytes.
    await Promise.all(Array.from({ length: 100 }, () => client.submit([Array(1000).fill(200)])));
    expect(link.requests.slice(1)).toEqual([125, 70]);
  }));

test("the values of a request are counted as the decoder counts them, and the count ends on a cycle", () => {
  const data = [1, "two", null, new Uint8Array(3), { a: [4, 5], b: {} }];
  decode(encode(data));
  expect(valuesIn(data, 100)).toBe(valuesDecoded());
  data.push(data, data);
  expect(valuesIn(data, 100)).toBeGreaterThan(100);
});
