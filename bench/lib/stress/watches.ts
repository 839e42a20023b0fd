// The part "watches" of the benchmark `coordination`.

import { setMaxListeners } from "node:events";

import type { Clerk } from "../../../kvraft/index.js";
import type { KvClient } from "../../../server/index.js";
import { grouped, percentile } from "../figures.js";
import { finding, type Finding } from "../goals.js";
import { isLeader, type Nodes } from "../nodes.js";

const WATCHERS = 1000;
/** Each change is seen by ten watchers. */
const PREFIXES = 100;
const CLIENTS = 10;
const CHANGES_PER_SECOND = 1000;
const IDLE_CHANGES_PER_SECOND = 20;
/** The goal for the p99 latency that the load adds to that of an idle cluster. */
const MOST_MS = 20;
const TICK_MS = 2;

const prefixOf = (i: number): string => `watched/${String(i % PREFIXES).padStart(3, "0")}/`;

/**
 * Measures the latency from a change to its watchers, on an idle cluster and with many watchers and changes. The two
 * alternate and the median difference counts, because a shared machine changes its speed.
 */
export async function measureWatches(nodes: Nodes, seconds: number, rounds: number): Promise<Finding[]> {
  await using writer = nodes.connect();
  await nodes.until(writer, isLeader);
  const clients = Array.from({ length: CLIENTS }, () => nodes.connect());
  const idle: number[] = [];
  const busy: number[] = [];
  let seen = 0;
  for (let round = 0; round < rounds; round++) {
    idle.push(percentile(await follow(WATCHERS / PREFIXES, IDLE_CHANGES_PER_SECOND, 1), 0.99));
    const waits = await follow(WATCHERS, CHANGES_PER_SECOND, PREFIXES);
    busy.push(percentile(waits, 0.99));
    seen += waits.length / seconds / rounds;
  }
  await Promise.all(clients.map((client) => client.close()));
  const more = busy.map((ms, round) => ms - (idle[round] as number));
  const spread = (times: readonly number[]): string => {
    const [median, least, most] = [0.5, 0, 1].map((part) => percentile(times, part).toFixed(1));
    return `${median} ms (${least} to ${most})`;
  };
  return [
    finding(`p99 from a put to ${WATCHERS / PREFIXES} watchers, idle cluster: median of ${rounds}`, spread(idle)),
    finding(`the same, ${WATCHERS} watchers, ${CHANGES_PER_SECOND} changes a second, each to ten`, spread(busy)),
    finding("added latency", spread(more), `at most ${MOST_MS} ms`, percentile(more, 0.5) <= MOST_MS),
    finding("seen by watchers, a second", grouped(seen)),
  ];

  /** Measures how long each change takes to reach each of `count` watchers. */
  async function follow(count: number, perSecond: number, prefixes: number): Promise<readonly number[]> {
    const over = new AbortController();
    setMaxListeners(0, over.signal);
    const waits: number[] = [];
    const watchers = Array.from({ length: count }, async (_, i) => {
      const { clerk } = clients[i % CLIENTS] as KvClient;
      for await (const { changes } of clerk.watch(prefixOf(Math.floor(i / CLIENTS)), { signal: over.signal })) {
        for (const change of changes) {
          if (change.type === "put") waits.push(performance.now() - Number(change.entry.value));
        }
      }
    });
    const ended = Promise.allSettled(watchers);
    await write(writer.clerk, perSecond, seconds / 4, prefixes);
    waits.length = 0;
    await write(writer.clerk, perSecond, seconds, prefixes);
    over.abort();
    await ended;
    return waits;
  }
}

/** Puts at a fixed rate, whether or not earlier puts have finished. Each value is the time at which its put was due. */
async function write(clerk: Clerk, perSecond: number, seconds: number, prefixes: number): Promise<void> {
  const begun = performance.now();
  const open: Promise<void>[] = [];
  while (open.length < perSecond * seconds) {
    const due = Math.min(perSecond * seconds, ((performance.now() - begun) * perSecond) / 1000);
    for (; open.length < due;) {
      const at = begun + (open.length * 1000) / perSecond;
      open.push(clerk.put(`${prefixOf(open.length % prefixes)}k`, String(at)));
    }
    await new Promise((resolve) => setTimeout(resolve, TICK_MS));
  }
  await Promise.all(open);
}
