// The process that makes the calls of the benchmark `large-values`, through a Clerk or through etcd's API.

import { randomBytes } from "node:crypto";
import { dirname } from "node:path";

import type { ClientOptions, KvClient } from "kvraft/server";
import { answer } from "../capacity/ipc.js";
import { loadPackage } from "../package.js";
import { connectToLeader } from "./grpc.js";

/** `script` is the command of the kvraft package to load. `urls` are etcd's, or those of kvraft's etcd ports. */
export type Setup =
  | { readonly script: string; readonly dataDir: string }
  | { readonly script: string; readonly client: ClientOptions }
  | { readonly urls: readonly string[] };

export interface Load {
  /**
   * A "watch" is a put with one watcher. A "list", a "backup" and one node's "snapshot" count one call for each value.
   */
  readonly call: "put" | "get" | "watch" | "list" | "backup" | "snapshot";
  readonly kind: keyof typeof VALUES;
  readonly bytes: number;
  readonly callers: number;
  readonly calls: number;
}

const LIVE_BYTES = 30e6;
/** A prime, so that each put changes its key's value. */
const DISTINCT_VALUES = 7;

/** Decoding makes a flat string, like one that a program has read. */
const flat = (text: string): string => Buffer.from(text).toString();
const ascii = (bytes: number): string => flat(randomBytes(bytes).toString("base64").slice(0, bytes));
const times = <T>(length: number, make: () => T): T[] => Array.from({ length }, make);

const VALUES = {
  ascii,
  /** Of each 50 bytes, 15 are not ASCII. */
  text: (bytes: number): string => flat(times(bytes / 50, () => `${ascii(35)}é—город`).join("")),
  bytes: (bytes: number): Uint8Array => new Uint8Array(randomBytes(bytes)),
  /** A row takes 100 bytes. The empty object is typical of Kubernetes. */
  json: (bytes: number): object => ({
    resources: {},
    rows: times(bytes / 100, () => ({
      id: 1000,
      name: ascii(30),
      tags: [ascii(6), ascii(6)],
      at: { x: 1.5, on: true },
    })),
  }),
};

const setup = JSON.parse(process.argv[2] as string) as Setup;
const load = JSON.parse(process.argv[3] as string) as Load;
const values = times(DISTINCT_VALUES, () => VALUES[load.kind](load.bytes));
const keys = Math.ceil(LIVE_BYTES / load.bytes);

let serial = 0;
/** Makes `count` calls in closed loops, on one key after the other. */
async function repeat(count: number, call: (key: string, value: never) => Promise<unknown>): Promise<void> {
  const end = serial + count;
  const loop = async (): Promise<void> => {
    while (serial < end) await call(`k/${++serial % keys}`, values[serial % DISTINCT_VALUES] as never);
  };
  await Promise.all(times(load.callers, loop));
}

type Calls = Partial<Record<Load["call"], (count: number) => Promise<unknown>>>;

async function callsOfEtcd(urls: readonly string[]): Promise<Calls> {
  const { put, get } = await connectToLeader(urls);
  return { put: (count) => repeat(count, put), get: (count) => repeat(count, get) };
}

async function callsOfClerk(place: Extract<Setup, { script: string }>): Promise<Calls> {
  const { connect, openStore } = await loadPackage("kvraft", dirname(place.script));
  const client = "client" in place ? connect(place.client) : undefined;
  const kv = "dataDir" in place ? await openStore({ dataDir: place.dataDir }) : (client as KvClient).clerk;
  const put = (count: number): Promise<void> =>
    repeat(count, (key, value) => (load.kind === "json" ? kv.putJSON(key, value) : kv.put(key, value)));
  return {
    put,
    get: (count) => repeat(count, (key) => (load.kind === "bytes" ? kv.entry(key) : kv.get(key))),
    async watch(count) {
      const { revision } = await kv.list("none");
      const putting = put(count);
      let seen = 0;
      for await (const { changes } of kv.watch("k/", { from: revision + 1 })) {
        seen += changes.length;
        if (seen === count) break;
      }
      await putting;
    },
    async list(count) {
      for (let read = 0; read < count; read += keys) await kv.list("k/");
    },
    async snapshot(count) {
      for (let saved = 0; saved < count; saved += keys) {
        // A node takes no second snapshot of the same state.
        await kv.increment("snapshots");
        await (client as KvClient).snapshot(1, { timeoutMs: 60_000 });
      }
    },
    async backup(count) {
      for (let read = 0; read < count * load.bytes;) {
        for await (const chunk of (client as KvClient).backup()) read += chunk.length;
      }
    },
  };
}

const calls = "urls" in setup ? await callsOfEtcd(setup.urls) : await callsOfClerk(setup);
await calls.put?.(keys);
answer("round", () => calls[load.call]?.(load.calls));
process.send?.({});
