// The benchmark `embedded --shared`: a store that several processes share, beside SQLite, Redis and a store that is not
// shared. One process, the owner, runs the store. The others, its guests, send it their calls.

import assert from "node:assert";
import { fork, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { keyOf, KEYS, OPEN } from "./embedded.js";
import { grouped, median } from "../figures.js";
import type { Kind, Load, Measured } from "./shared-worker.js";

const WORKER = new URL("./shared-worker.js", import.meta.url);
const TURN_MS = 500;
/** V8 takes about 25,000 requests to optimize both processes. */
const WARM_UP_GETS = 40_000;
const SILENCE_MS = 600;

async function start(kind: Kind, place: string, library = ""): Promise<ChildProcess> {
  const worker = fork(WORKER, [kind, place, library], { execArgv: ["--no-warnings"] });
  worker.once("exit", (code) => assert(!code, `the process for ${kind} has failed`));
  await once(worker, "message");
  return worker;
}

async function run(worker: ChildProcess, load: Load): Promise<Measured> {
  worker.send(load);
  return (await once(worker, "message"))[0] as Measured;
}

async function end(worker: ChildProcess, isKilled = false): Promise<void> {
  if (isKilled) {
    worker.kill("SIGKILL");
  } else {
    worker.disconnect();
  }
  await once(worker, "exit");
}

function rateOf(workers: readonly ChildProcess[], call: Load["call"], callers: number): () => Promise<number> {
  return async () => {
    const results = await Promise.all(workers.map((worker) => run(worker, { call, callers, ms: TURN_MS })));
    return results.reduce((sum, { rate }) => sum + rate, 0);
  };
}

async function longestCallMs(dir: string, isKilled: boolean): Promise<number> {
  const owner = await start("shared", dir);
  const guest = await start("shared", dir);
  const running = run(guest, { call: "increment", callers: 1, ms: 3 * TURN_MS });
  await sleep(TURN_MS / 2);
  await end(owner, isKilled);
  const { longestMs } = await running;
  await end(guest);
  return longestMs;
}

async function startMs(dir: string): Promise<number> {
  const begun = performance.now();
  const worker = await start("alone", dir);
  const ms = performance.now() - begun;
  await end(worker);
  return ms;
}

type Measure = () => Promise<number>;
/** Adds a row to the table. A figure that varies much gets `times` as many rounds. */
type Compare = (title: string, own: Measure, other: Measure, times?: number) => Promise<void>;

async function filled(folder: string, name: "kvraft" | "sqlite"): Promise<string> {
  const dir = join(folder, name);
  mkdirSync(dir);
  const store = await OPEN[name](dir);
  await store.putBatch(Array.from({ length: KEYS }, (_, i) => keyOf(i)));
  await store.close();
  return dir;
}

async function compareOwners(compare: Compare, folder: string, dir: string): Promise<void> {
  const sqliteDir = await filled(folder, "sqlite");
  for (const isKilled of [false, true]) {
    const title = `ms of a takeover after a ${isKilled ? "kill" : "close"} / of a start`;
    await compare(
      title,
      () => longestCallMs(dir, isKilled),
      () => startMs(dir),
    );
  }

  cpSync(dir, join(folder, "alone"), { recursive: true });
  const alone = await start("alone", join(folder, "alone"));
  const owner = await start("shared", dir);
  for (const [call, callers] of [
    ["get", 1],
    ["put", 1],
    ["put", 256],
  ] as const) {
    const title = `${call}s/s of the owner, ${callers} at a time / not shared`;
    await compare(title, rateOf([owner], call, callers), rateOf([alone], call, callers));
  }

  const guests = await Promise.all([1, 2, 3].map(() => start("shared", dir)));
  const sqlites = await Promise.all([1, 2, 3, 4].map(() => start("sqlite", sqliteDir)));
  const increments = "increments/s of 4 processes, 16 at a time in each / SQLite";
  await compare(increments, rateOf([owner, ...guests], "increment", 16), rateOf(sqlites, "increment", 16));
  for (const worker of [alone, ...guests, owner, ...sqlites]) await end(worker);
}

function quietGetMicros(worker: ChildProcess): Measure {
  return async () => 1000 * (await run(worker, { call: "get", callers: 1, ms: 0, pauseMs: SILENCE_MS })).longestMs;
}

async function compareGuest(compare: Compare, folder: string, dir: string, ioredis: string): Promise<void> {
  const socket = join(folder, "redis.sock");
  const server = spawn("redis-server", ["--port", "0", "--unixsocket", socket, "--save", ""], { stdio: "ignore" });
  process.once("exit", () => server.kill());
  const owner = await start("shared", dir);
  const guest = await start("shared", dir);
  for (const callers of [1, 256]) {
    // Automatic pipelining batches concurrent calls, but would only delay a single caller.
    const redis = await start(callers === 1 ? "redis" : "pipelinedRedis", socket, ioredis);
    for (const worker of [guest, redis]) await run(worker, { call: "get", callers, ms: 0, minCalls: WARM_UP_GETS });
    const title = `gets/s of another process, ${callers} at a time / Redis`;
    await compare(title, rateOf([guest], "get", callers), rateOf([redis], "get", callers));
    if (callers === 1) {
      const quiet = `µs of its get after ${SILENCE_MS} ms of silence / Redis`;
      await compare(quiet, quietGetMicros(guest), quietGetMicros(redis), 3);
    }
    await end(redis);
  }
  for (const worker of [guest, owner]) await end(worker);
  server.kill();
}

/** Returns the rows of the table. */
export async function compareShared(
  folder: string,
  ioredis: string,
  rounds: number,
  isGuestOnly: boolean,
): Promise<string[][]> {
  const rows = [["", "shared", "the other", "ratio"]];
  const compare: Compare = async (title, own, other, times = 1) => {
    const pairs: { own: number; other: number }[] = [];
    for (let round = 0; round <= times * rounds; round++) pairs.push({ own: await own(), other: await other() });
    // The first round warms up.
    const medianOf = (pick: (pair: (typeof pairs)[number]) => number): number => median(pairs.slice(1).map(pick));
    const figures = [medianOf((pair) => pair.own), medianOf((pair) => pair.other)].map((figure) => grouped(figure));
    rows.push([title, ...figures, medianOf((pair) => pair.own / pair.other).toFixed(2)]);
  };
  const dir = await filled(folder, "kvraft");
  if (!isGuestOnly) await compareOwners(compare, folder, dir);
  await compareGuest(compare, folder, dir, ioredis);
  return rows;
}
