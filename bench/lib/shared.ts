// `embedded --shared`: a store that several processes share, beside SQLite, Redis and a store that is not shared.

import assert from "node:assert";
import { fork, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { keyOf, KEYS, OPEN } from "./embedded.js";
import { grouped, percentile } from "./figures.js";
import type { Kind, Load, Measured } from "./shared-worker.js";

const WORKER = new URL("./shared-worker.js", import.meta.url);
const TURN_MS = 500;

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
  if (isKilled) worker.kill("SIGKILL");
  else worker.disconnect();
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

/** Returns the rows of the table. */
export async function compareShared(folder: string, ioredis: string, rounds: number): Promise<string[][]> {
  const rows = [["", "shared", "the other", "ratio"]];
  const compare = async (title: string, own: () => Promise<number>, other: () => Promise<number>): Promise<void> => {
    const pairs: { own: number; other: number }[] = [];
    for (let round = 0; round <= rounds; round++) pairs.push({ own: await own(), other: await other() });
    // The first round warms up.
    const medianOf = (pick: (pair: (typeof pairs)[number]) => number): number =>
      percentile(pairs.slice(1).map(pick), 0.5);
    const figures = [medianOf((pair) => pair.own), medianOf((pair) => pair.other)].map((figure) => grouped(figure));
    rows.push([title, ...figures, medianOf((pair) => pair.own / pair.other).toFixed(2)]);
  };
  for (const name of ["kvraft", "sqlite"] as const) {
    mkdirSync(join(folder, name));
    const store = await OPEN[name](join(folder, name));
    await store.fill(Array.from({ length: KEYS }, (_, i) => keyOf(i)));
    await store.close();
  }
  const dir = join(folder, "kvraft");
  for (const isKilled of [false, true]) {
    const title = `ms of the longest call if the owner ${isKilled ? "is killed" : "closes"} / of a start`;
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
  const sqlites = await Promise.all([1, 2, 3, 4].map(() => start("sqlite", join(folder, "sqlite"))));
  const increments = "increments/s of 4 processes, 16 at a time in each / SQLite";
  await compare(increments, rateOf([owner, ...guests], "increment", 16), rateOf(sqlites, "increment", 16));

  const socket = join(folder, "redis.sock");
  const server = spawn("redis-server", ["--port", "0", "--unixsocket", socket, "--save", ""], { stdio: "ignore" });
  process.once("exit", () => server.kill());
  const redis = await start("redis", socket, ioredis);
  for (const callers of [1, 256]) {
    const title = `gets/s of another process, ${callers} at a time / Redis`;
    await compare(title, rateOf(guests.slice(0, 1), "get", callers), rateOf([redis], "get", callers));
  }
  for (const worker of [alone, ...guests, owner, ...sqlites, redis]) await end(worker);
  server.kill();
  return rows;
}
