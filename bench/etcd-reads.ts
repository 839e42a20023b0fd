/**
 * Measures the server's CPU time for the large reads of etcd's API, on one node beside one etcd: a list in pages at an
 * earlier revision, as kube-apiserver makes it, gets at that revision, and a snapshot. See --help.
 */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { addresses, freePorts, LocalCluster, LOOPBACK, type Child } from "../tools/launcher/index.js";
import { REST_MS, untilAnswers } from "./lib/capacity/nodes.js";
import { beginBenchmark } from "./lib/command.js";
import { hasEtcd, PACKAGES, startLargeEtcd } from "./lib/etcd/cluster.js";
import { grouped, markdownTable, median } from "./lib/figures.js";
import { cpuMsOf } from "./lib/nodes.js";
import { PROGRAM } from "./lib/package.js";
import { describeLoad } from "./lib/sides.js";

const NOTES = `It needs Linux, and ${PACKAGES}.`;
const OPTIONS = {
  keys: ["50000", "keys with values of 100 bytes, each of which changes once after the revision that is read"],
  rounds: ["5", "the figures are medians of this many"],
} as const;

const options = beginBenchmark(OPTIONS, NOTES);
const keyCount = Number(options.keys);

const PAGE_KEYS = 500;
const GETS = 1000;
/** etcd's default limit for a transaction. */
const PUTS_PER_CALL = 128;
/** A prime, so that the keys are not written in their order. */
const STRIDE = 7919;

interface Reply {
  readonly header: { readonly revision: string };
  readonly kvs?: readonly { readonly key: string }[];
  readonly more?: boolean;
}

const keyOf = (i: number): string => btoa(`app/${String((i * STRIDE) % keyCount).padStart(8, "0")}`);

async function call(url: string, path: string, request: object): Promise<Reply> {
  const response = await fetch(`${url}/v3/${path}`, { method: "POST", body: JSON.stringify(request) });
  if (!response.ok) throw new Error(`${path} has failed: ${await response.text()}`);
  return (await response.json()) as Reply;
}

/** Writes every key, and resolves to the last revision. */
async function fill(url: string, digit: string): Promise<string> {
  const value = btoa(digit.repeat(100));
  for (let first = 0; first < keyCount; first += PUTS_PER_CALL) {
    const length = Math.min(PUTS_PER_CALL, keyCount - first);
    const success = Array.from({ length }, (_, i) => ({ request_put: { key: keyOf(first + i), value } }));
    await call(url, "kv/txn", { success });
  }
  return (await call(url, "kv/range", { key: keyOf(0) })).header.revision;
}

async function list(url: string, revision: string): Promise<void> {
  const request = { key: btoa("app/"), range_end: btoa("app0"), limit: PAGE_KEYS, revision };
  let listed = 0;
  for (;;) {
    const { kvs = [], more = false } = await call(url, "kv/range", request);
    listed += kvs.length;
    if (!more) break;
    request.key = btoa(`${atob(kvs.at(-1)?.key ?? "")}\0`);
  }
  if (listed !== keyCount) throw new Error(`the list has ${listed} keys instead of ${keyCount}`);
}

async function getMany(url: string, revision: string): Promise<void> {
  for (let i = 0; i < GETS; i++) await call(url, "kv/range", { key: keyOf(i), revision });
}

/** Resolves to the CPU milliseconds of each load, by its name. */
async function measure(start: (place: LocalCluster, port: number) => Child | Promise<Child>) {
  await using place = new LocalCluster({ script: PROGRAM, folder: options.dir, nodes: await addresses(1) });
  const [port] = (await freePorts(1)) as [number];
  const url = `http://${LOOPBACK}:${port}`;
  const server = await start(place, port);
  const cpuMs = (): number => cpuMsOf([server.pid]) ?? NaN;
  /** `prepare` runs before each round, and is not measured. */
  const medianMs = async (load: () => Promise<unknown>, prepare = async (): Promise<void> => {}): Promise<number> => {
    const times: number[] = [];
    for (let round = 0; round < Number(options.rounds); round++) {
      await prepare();
      const before = cpuMs();
      await load();
      times.push(cpuMs() - before);
    }
    return median(times);
  };
  const save = (): Promise<unknown> =>
    promisify(execFile)("etcdctl", [`--endpoints=${url}`, "snapshot", "save", join(place.directory, "snapshot.db")]);

  let latest = "";
  let earlier = "";
  let fills = 0;
  const changeAll = async (): Promise<void> => {
    earlier = latest;
    latest = await fill(url, String(fills++ % 10));
    // The server finishes its background work for the writes.
    await sleep(REST_MS);
  };

  try {
    await untilAnswers(server, () => call(url, "kv/range", { key: keyOf(0) }));
    await changeAll();
    return new Map([
      ["`etcdctl snapshot save`", await medianMs(save)],
      ["a list of the present", await medianMs(() => list(url, "0"))],
      ["a list after all keys have changed", await medianMs(() => list(url, earlier), changeAll)],
      ["the same list again", await medianMs(() => list(url, earlier))],
      [`${grouped(GETS)} gets at that revision`, await medianMs(() => getMany(url, earlier))],
    ]);
  } finally {
    await server.kill();
  }
}

if (!(await hasEtcd())) throw new Error(`install ${PACKAGES}`);
const ours = await measure((place, etcdPort) => {
  place.configure(1, { etcdPort });
  return place.start(1);
});
const theirs = await measure((place, port) => startLargeEtcd(place, `http://${LOOPBACK}:${port}`));
const rows = Array.from(ours, ([load, ms]) => {
  const etcdMs = theirs.get(load) as number;
  return [load, grouped(ms), grouped(etcdMs), (ms / etcdMs).toFixed(2)];
});
console.log(markdownTable([[`CPU ms, ${grouped(keyCount)} keys`, "kvraft", "etcd", "ratio"], ...rows]));
console.log(describeLoad());
