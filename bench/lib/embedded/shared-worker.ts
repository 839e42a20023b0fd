// One child process of the benchmark `embedded --shared` (see shared.ts). It opens a store, and runs the loads that its
// parent sends.

import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";

import type * as Server from "../../../server/index.js";
import { keyOf, KEYS, KVRAFT, newValue, SQLITE, SQLITE_SETTINGS, type Sqlite } from "./embedded.js";

export interface Load {
  readonly call: "get" | "put" | "increment";
  readonly callers: number;
  /** The load lasts for this long, and for at least `minCalls` calls. */
  readonly ms: number;
  readonly minCalls?: number;
  /** How long the process stays idle before the load. */
  readonly pauseMs?: number;
}

export interface Measured {
  readonly rate: number;
  readonly longestMs: number;
}

export type Kind = keyof typeof OPEN;
type Calls = Partial<Record<Load["call"], (key: string) => unknown>> & { close?(): unknown };
type Redis = Record<"get" | "mset", (argument: unknown) => Promise<unknown>>;

const keys = Array.from({ length: KEYS }, (_, i) => keyOf(i));

async function openKvraft(dataDir: string, shared: boolean): Promise<Calls> {
  const { openStore } = (await import(KVRAFT)) as typeof Server;
  const kv = await openStore({ dataDir, shared });
  await kv.get(keyOf(0));
  return {
    get: (key) => kv.get(key),
    put: (key) => kv.put(key, newValue()),
    increment: () => kv.increment("visits"),
    close: () => kv.close(),
  };
}

async function openRedis(path: string, ioredis: string, enableAutoPipelining: boolean): Promise<Calls> {
  const Client = createRequire(import.meta.url)(ioredis) as new (options: object) => Redis;
  const redis = new Client({ path, enableAutoPipelining });
  await redis.mset(keys.flatMap((key) => [key, newValue()]));
  return { get: (key) => redis.get(key) };
}

const OPEN = {
  shared: (dir: string): Promise<Calls> => openKvraft(dir, true),
  alone: (dir: string): Promise<Calls> => openKvraft(dir, false),

  async sqlite(dir: string): Promise<Calls> {
    const { DatabaseSync } = (await import(SQLITE)) as { DatabaseSync: new (path: string) => Sqlite };
    const db = new DatabaseSync(`${dir}/db`);
    db.exec(`PRAGMA busy_timeout = 60000; ${SQLITE_SETTINGS}`);
    const add = db.prepare("INSERT INTO kv VALUES (?, 1) ON CONFLICT DO UPDATE SET value = value + 1 RETURNING value");
    return { increment: () => add.all("visits") };
  },

  redis: (socket: string, ioredis: string): Promise<Calls> => openRedis(socket, ioredis, false),
  pipelinedRedis: (socket: string, ioredis: string): Promise<Calls> => openRedis(socket, ioredis, true),
};

async function measure(calls: Calls, { call, callers, ms, minCalls = 1, pauseMs }: Load): Promise<Measured> {
  if (pauseMs !== undefined) await sleep(pauseMs);
  const begun = performance.now();
  let done = 0;
  let longestMs = 0;
  const caller = async (): Promise<void> => {
    for (let now = begun; now - begun < ms || done < minCalls; done++) {
      const before = now;
      await calls[call]?.(keys[Math.floor(Math.random() * KEYS)] as string);
      now = performance.now();
      longestMs = Math.max(longestMs, now - before);
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return { rate: (done * 1000) / (performance.now() - begun), longestMs };
}

const [kind, place, library] = process.argv.slice(2) as [Kind, string, string];
const store = await OPEN[kind](place, library);
process.on("message", (load: Load) => void measure(store, load).then((measured) => process.send?.(measured)));
process.once("disconnect", () => void Promise.resolve(store.close?.()).then(() => process.exit()));
process.send?.("ready");
