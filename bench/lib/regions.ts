// The benchmark `etcd --parts regions`: three regions with a node each, and one client in the first. A proxy in front
// of each port adds the delays.

import { setTimeout as sleep } from "node:timers/promises";

import { realRuntime } from "../../runtime/index.js";
import type { Clerk } from "../../kvraft/index.js";
import { addresses, LocalCluster } from "../../tools/launcher/index.js";
import { TcpProxy } from "../../test/harness/process/tcp-proxy.js";
import { compileLoad, EtcdCluster } from "./etcd/cluster.js";
import { grouped, median } from "./figures.js";
import type { Package } from "./package.js";
import { newValues } from "./values.js";

/**
 * Each region's share of a round trip. The round trip between two regions is the sum of their shares: 30, 60 or 80 ms.
 */
const PART_MS = [25, 5, 55];
const CLIENT_REGION = 1;
const LEADERS = { near: 1, far: 3 };
const KEYS = 10_000;
const LIMIT = { timeoutMs: 60_000 };

interface Load {
  readonly clients: number;
  readonly valueBytes: number;
  /** The time between the starts of one caller's puts. With 0, each follows the reply to the last. */
  readonly intervalMs: number;
}

interface Figures {
  readonly perSecond: number;
  readonly medianMs: number;
}

const LARGE: Load = { clients: 128, valueBytes: 4096, intervalMs: 0 };
const SMALL: Load = { clients: 40, valueBytes: 256, intervalMs: 500 };
const ROWS = [
  ["puts of 4 KB a second, 128 callers", LARGE, "perSecond"],
  ["ms for a small put, 80 a second", SMALL, "medianMs"],
] as const;

const partOf = (region: number): number => PART_MS[region - 1] as number;
const roundTripMs = (from: number, to: number): number => (from === to ? 0 : partOf(from) + partOf(to));

class Proxies {
  readonly #all: TcpProxy[] = [];

  async open(port: number, oneWayMs: number): Promise<TcpProxy> {
    const proxy = await TcpProxy.listen(port, realRuntime().random);
    this.#all.push(proxy);
    delay(proxy, oneWayMs);
    return proxy;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#all.map((proxy) => proxy.close()));
  }
}

function delay({ forward, backward }: TcpProxy, delayMs: number): void {
  for (const direction of [forward, backward]) Object.assign(direction, { delayMs, maxQueuedBytes: Infinity });
}

async function startEtcd(folder: string, proxies: Proxies): Promise<EtcdCluster> {
  const program = await compileLoad(folder);
  return EtcdCluster.start(folder, program, undefined, false, {
    // A member sends its messages in a stream that the receiver has requested, so they pass the sender's proxy.
    peer: async (id, port) => (await proxies.open(port, partOf(id))).port,
    client: async (id, port) => (await proxies.open(port, roundTripMs(CLIENT_REGION, id) / 2)).port,
  });
}

/** The same loop as `calls` in etcd/load.go. The callers take the clerks in turn. */
async function measurePuts(clerks: readonly Clerk[], load: Load, seconds: number): Promise<Figures> {
  const { clients, valueBytes, intervalMs } = load;
  const newValue = newValues(valueBytes);
  // The first quarter of `seconds` is added as a warm-up.
  const from = performance.now() + seconds * 250;
  const until = from + seconds * 1000;
  const waits: number[] = [];
  const caller = async (i: number): Promise<void> => {
    const clerk = clerks[i % clerks.length] as Clerk;
    for (let due = performance.now() + (intervalMs * i) / clients; performance.now() < until; due += intervalMs) {
      if (intervalMs > 0) await sleep(Math.max(0, due - performance.now()));
      const begun = performance.now();
      await clerk.put(`bench${Math.floor(Math.random() * KEYS)}`, newValue(), LIMIT);
      const ended = performance.now();
      if (ended > from && ended < until) waits.push(ended - begun);
    }
  };
  await Promise.all(Array.from({ length: clients }, (_, i) => caller(i)));
  return { perSecond: waits.length / seconds, medianMs: median(waits) };
}

/** Yields the header of a table, and then each row as soon as it is measured. */
export async function* measureRegions(
  kvraft: Package,
  folder: string,
  seconds: number,
  rounds: number,
): AsyncIterable<string[]> {
  await using proxies = new Proxies();
  await using etcd = await startEtcd(folder, proxies);
  const bound = await addresses(PART_MS.length);
  const fronts = await Promise.all(bound.map(({ port }) => proxies.open(port, 0)));
  const nodes = bound.map((node, i) => ({ ...node, port: (fronts[i] as TcpProxy).port }));
  await using cluster = new LocalCluster({ script: kvraft.script, folder, nodes });
  for (const { id, port } of bound) cluster.configure(id, { bind: { port } });
  await Promise.all(cluster.ids.map((id) => cluster.start(id)));

  yield ["load", "leader", "one Clerk", "a Clerk for each caller", "etcd, one client"];
  for (const [place, leader] of Object.entries(LEADERS)) {
    // The client calls the leader, and the leader calls the followers.
    for (const [i, front] of fronts.entries()) {
      delay(front, roundTripMs(i + 1 === leader ? CLIENT_REGION : leader, i + 1) / 2);
    }
    await using client = kvraft.connect({ nodes });
    await client.clerk.put("first", "", LIMIT);
    await client.transferLeadership(leader, LIMIT);
    const clerks = Array.from({ length: LARGE.clients }, () => client.makeClerk());
    for (const [what, load, field] of ROWS) {
      const sides = [
        () => measurePuts([client.clerk], load, seconds),
        () => measurePuts(clerks, load, seconds),
        () => etcd.measure({ ...load, part: "put", connections: 1, leader, seconds }),
      ].map((measure) => ({ measure, values: new Array<number>() }));
      for (let round = 0; round <= rounds; round++) {
        for (const { measure, values } of sides) values.push((await measure())[field]);
      }
      // The first round is the warm-up.
      yield [what, place, ...sides.map(({ values }) => grouped(median(values.slice(1))))];
    }
  }
}
