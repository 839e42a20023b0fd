// Redis in the many-keys benchmark. Like kvraft, it syncs its log before it replies to a put.

import { spawnSync } from "node:child_process";
import { on } from "node:events";
import { connect, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

import { Child, freePorts, LocalCluster, LOOPBACK } from "../../../tools/launcher/index.js";
import { REST_MS, untilAnswers } from "./nodes.js";
import { CALLERS, keyOf, ttlMsOf, valueOf, type Puts } from "./small-puts.js";
import { READY_KEY, type System } from "./system.js";

const POLL_MS = 50;
const BULK_PIPELINE = 4096;
const OK = "+OK\r\n";
/** A rewrite of the append-only file starts with a snapshot, so separate snapshots are turned off. */
const DURABLE = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""];

export const hasRedis = (): boolean => spawnSync("redis-server", ["--version"]).status === 0;

/** Encodes a command in RESP. The words are ASCII. */
const encode = (...words: readonly string[]): string =>
  `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`;

const open = (port: number): Socket => connect({ port, host: LOOPBACK, noDelay: true }).setEncoding("latin1");

/** Runs one command on its own connection, and resolves to the undecoded reply. */
async function command(port: number, ...words: readonly string[]): Promise<string> {
  const socket = open(port);
  socket.write(encode(...words) + encode("QUIT"));
  const reply = (await socket.toArray()).join("");
  if (reply.startsWith("-")) throw new Error(`Redis refused ${words[0]}: ${reply}`);
  return reply;
}

/** Pipelines the puts. Resolves to the duration of the slowest round trip in milliseconds. */
async function put(port: number, { from, to, keys, isBulk, hasTtl }: Puts): Promise<number> {
  const socket = open(port);
  const chunks = on(socket, "data", { close: ["close"] });
  const set = (n: number): string =>
    encode("SET", keyOf(n % keys), valueOf(n), ...(hasTtl ? ["PX", String(ttlMsOf(n))] : []));
  const depth = isBulk ? BULK_PIPELINE : CALLERS;
  let slowestMs = 0;
  try {
    for (let first = from; first < to; first += depth) {
      const length = Math.min(depth, to - first);
      socket.write(Array.from({ length }, (_, i) => set(first + i)).join(""));
      const begun = performance.now();
      let replies = "";
      while (replies.length < length * OK.length) {
        const chunk = await chunks.next();
        if (chunk.done === true) throw new Error("Redis has closed the connection");
        replies += chunk.value[0] as string;
      }
      if (replies !== OK.repeat(length)) throw new Error(`Redis refused a put: ${/-.*/.exec(replies)?.[0]}`);
      slowestMs = Math.max(slowestMs, performance.now() - begun);
    }
  } finally {
    socket.destroy();
  }
  return slowestMs;
}

export async function startRedis(port: number, directory: string): Promise<Child> {
  const server = new Child("redis-server", [
    "--bind",
    LOOPBACK,
    "--port",
    String(port),
    "--dir",
    directory,
    ...DURABLE,
  ]);
  await untilAnswers(server, () => command(port, "GET", READY_KEY));
  return server;
}

export async function redis(folder: string): Promise<System<Puts>> {
  // This cluster only provides the directory.
  const place = new LocalCluster({ script: "", folder, nodes: [] });
  const [port] = (await freePorts(1)) as [number];
  let server: Child | undefined;
  const untilRewritten = async (): Promise<void> => {
    while (/aof_rewrite_(in_progress|scheduled):1/.test(await command(port, "INFO", "persistence"))) {
      await sleep(POLL_MS);
    }
  };
  return {
    async start() {
      server = await startRedis(port, place.directory);
      return server.pid;
    },
    kill: async () => server?.kill(),
    put: (puts) => put(port, puts),
    async snapshot() {
      await untilRewritten();
      await command(port, "BGREWRITEAOF");
      await untilRewritten();
    },
    rest: () => sleep(REST_MS).then(untilRewritten),
    contents: async () => ({ keys: Number.parseInt((await command(port, "DBSIZE")).slice(1)) }),
    async [Symbol.asyncDispose]() {
      await server?.kill();
      await place.close();
    },
  };
}
