// Three nodes of the installed package. Each has a network namespace, a small tmpfs, a wall clock and a limit on open
// files.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync, renameSync, statfsSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { connect } from "kvraft/server";

import { nameOf, Network, ROOT, sh } from "./network.mjs";

export const OPEN_FILES = 256;
export const ETCD_PORT = 2379;
export const SECRET = "the secret of a private network";
export const WAIT = { timeoutMs: 60_000 };
const IDS = [1, 2, 3];
const NODES = IDS.map((id) => `${id}=${nameOf(id)}:7001`).join(",");
const KVRAFT = "node_modules/.bin/kvraft";
const ENVIRONMENT = { PATH: process.env.PATH, KVRAFT_NODES: NODES, KVRAFT_SECRET: SECRET };
const KEPT_LOG_CHARACTERS = 100_000;

export async function until(what, check) {
  const deadline = performance.now() + WAIT.timeoutMs;
  while (performance.now() < deadline) {
    const result = await check();
    if (result) return result;
    await sleep(200);
  }
  throw new Error(`timed out waiting until ${what}`);
}

/** Runs a command as the operator. Resolves with its exit code and its output. */
export function kvraft(...args) {
  return new Promise((resolve) => {
    execFile(KVRAFT, args, { env: ENVIRONMENT, timeout: WAIT.timeoutMs }, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : error.code, output: stdout + stderr }),
    );
  });
}

export const newClient = (options) => connect(NODES, { secret: SECRET, connectTimeoutMs: Infinity, ...options });

class Node {
  log = "";
  #process;
  #clockFile;

  constructor(id) {
    this.id = id;
    this.disk = `${ROOT}/disk${id}`;
    this.#clockFile = `${ROOT}/clock${id}`;
    sh(`mkdir ${this.disk}; mount -t tmpfs -o size=48m,nr_inodes=500 disk ${this.disk}`);
    this.setClock("+0");
  }

  start() {
    const env = {
      ...ENVIRONMENT,
      KVRAFT_MYID: this.id,
      KVRAFT_DATA_DIR: `${this.disk}/data`,
      KVRAFT_BIND_HOST: "0.0.0.0",
      KVRAFT_ETCD_HOST: "0.0.0.0",
      KVRAFT_ETCD_PORT: ETCD_PORT,
      KVRAFT_ETCD_ALLOW_PASSWORD: true,
      // The log and the history reach these limits within minutes, so any later growth is a leak.
      KVRAFT_MAX_RAFT_STATE: "1MiB",
      KVRAFT_MAX_HISTORY_BYTES: "1MiB",
      FAKETIME_TIMESTAMP_FILE: this.#clockFile,
      FAKETIME_CACHE_DURATION: 1,
      FAKETIME_DONT_FAKE_MONOTONIC: 1,
      FAKETIME_FORCE_MONOTONIC_FIX: 0,
    };
    const machine = ["netns", "exec", `node${this.id}`, "prlimit", `--nofile=${OPEN_FILES}`];
    const clock = ["env", "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1"];
    this.#process = spawn("ip", [...machine, ...clock, process.execPath, KVRAFT, "serve"], { env });
    this.#process.stderr.on("data", (text) => (this.log = (this.log + text).slice(-KEPT_LOG_CHARACTERS)));
    this.exited = once(this.#process, "close").then(([code]) => code);
  }

  signal(name) {
    this.#process.kill(name);
  }

  /** Resolves with the exit code. */
  async stop(signal = "SIGTERM") {
    this.signal(signal);
    return this.exited;
  }

  /** Sets the offset of the wall clock, such as "-400d". A running node follows within two seconds. */
  setClock(offset) {
    writeFileSync(`${this.#clockFile}.new`, offset);
    renameSync(`${this.#clockFile}.new`, this.#clockFile);
  }

  usage() {
    const proc = `/proc/${this.#process.pid}`;
    const status = readFileSync(`${proc}/status`, "utf8");
    const kibOf = (field) => Number(new RegExp(`${field}:\\s+(?<kib>\\d+)`).exec(status).groups.kib);
    const { blocks, bfree, bsize } = statfsSync(this.disk);
    return {
      memoryMiB: Math.round((kibOf("RssAnon") + kibOf("VmSwap")) / 1024),
      descriptors: readdirSync(`${proc}/fd`).length,
      diskMiB: Math.round(((blocks - bfree) * bsize) / 2 ** 20),
    };
  }
}

export class Cluster {
  network = new Network(IDS);
  nodes = IDS.map((id) => new Node(id));
  operator = newClient({ ...WAIT, useReserve: true });

  async start() {
    for (const node of this.nodes) node.start();
    await this.leader();
  }

  /** Waits until `nodes` are connected to each other and follow one of them, and returns that one. */
  leader(nodes = this.nodes) {
    const ids = nodes.map(({ id }) => id);
    return until(`nodes ${ids.join(", ")} have a leader`, async () => {
      const samples = await this.operator.status({ timeoutMs: 1000 }).catch(() => []);
      const statuses = ids.map((id) => samples.find((sample) => sample.id === id)?.status);
      const isConnected = ({ peers }) =>
        peers.every(({ id, connection }) => connection === "ready" || !ids.includes(id));
      if (!statuses.every((status) => status?.isAdmitted && isConnected(status))) return undefined;
      return nodes.find(({ id }) => statuses.every(({ groups }) => groups.kv.leader === id));
    });
  }

  without(node) {
    return this.nodes.filter((each) => each !== node);
  }
}
