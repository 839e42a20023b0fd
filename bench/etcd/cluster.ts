import { execFile, spawn, type ChildProcess, type ChildProcessByStdio } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { promisify } from "node:util";

import { cpuMsOf, freePorts } from "../nodes.js";

const run = promisify(execFile);
/** Debian's golang-etcd-server-dev puts etcd's client and all that it needs here. */
const DEBIAN_SOURCES = "/usr/share/gocode";
const HOST = "127.0.0.1";

export const PACKAGES = "etcd-server golang-go golang-etcd-server-dev";

/** What is needed beside Node is there. */
export async function hasEtcd(): Promise<boolean> {
  return (await Promise.allSettled([run("etcd", ["--version"]), run("go", ["version"])])).every(
    ({ status }) => status === "fulfilled",
  );
}

/** Compiles a program of this folder, which imports parts of etcd, into `folder`, where it stays. `more` are its other files. */
export async function compileGo(source: string, folder: string, more: readonly string[] = []): Promise<string> {
  const program = resolve(folder, `etcd-${basename(source, ".go")}`);
  const env = { ...process.env, GO111MODULE: "off", GOPATH: DEBIAN_SOURCES };
  await run("go", ["build", "-o", program, source, ...more], { env });
  return program;
}

/** A request to load.go, which describes the fields. */
export interface EtcdLoad {
  readonly part: string;
  readonly clients: number;
  readonly connections: number;
  readonly spread?: boolean;
  readonly seconds?: number;
  readonly keys?: number;
  readonly keysPerLease?: number;
}

export interface EtcdFigures {
  readonly perSecond: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  /** The CPU time of all nodes and the load program for one operation. */
  readonly cpuMicros: number;
  /** The part of `cpuMicros` that the nodes take. */
  readonly nodeCpuMicros: number;
  readonly elections: number;
}

/** Three processes that serve etcd's API on loopback, and the load program of this folder, which runs as long as they do. */
export class EtcdCluster {
  readonly #root: string;
  readonly #load: ChildProcessByStdio<Writable, Readable, null>;
  readonly #lines: AsyncIterator<string>;
  readonly #processes: readonly ChildProcess[];

  private constructor(root: string, load: string, endpoints: string, nodes: readonly ChildProcess[]) {
    this.#root = root;
    this.#load = spawn(load, [endpoints], { stdio: ["pipe", "pipe", "inherit"] });
    // If the program has ended, #nextLine reports that.
    this.#load.stdin.on("error", () => {});
    this.#lines = createInterface({ input: this.#load.stdout })[Symbol.asyncIterator]();
    this.#processes = [this.#load, ...nodes];
    process.once("exit", this.#onExit);
  }

  /** Starts etcd, or kvraft if `kvraft` names its command line. */
  static async start(folder: string, load: string, kvraft?: string, count = 3): Promise<EtcdCluster> {
    const root = mkdtempSync(join(folder, "etcd-bench-"));
    const ports = await freePorts(2 * count);
    const url = (i: number): string => `http://${HOST}:${ports[i]}`;
    const names = Array.from({ length: count }, (_, i) => `n${i}`);
    const members = names.map((name, i) => `${name}=${url(count + i)}`).join();
    const processes = names.map((name, i) => {
      if (kvraft !== undefined) {
        const nodes = names.map((_, other) => `${other + 1}=${HOST}:${ports[count + other]}`).join();
        const flags = ["--myid", `${i + 1}`, "--nodes", nodes, "--data-dir", root, "--etcd-port", `${ports[i]}`];
        return spawn(process.execPath, [kvraft, "serve", ...flags], { stdio: "ignore" });
      }
      const client = url(i);
      const peer = url(count + i);
      const addresses = ["--listen-client-urls", client, "--advertise-client-urls", client]
        .concat("--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer)
        .concat("--initial-cluster", members, "--initial-cluster-state", "new");
      const logging = ["--logger", "zap", "--log-level", "error"];
      return spawn("etcd", ["--name", name, "--data-dir", join(root, name), ...addresses, ...logging], {
        stdio: "ignore",
      });
    });
    return new EtcdCluster(root, load, names.map((_, i) => url(i)).join(), processes);
  }

  /** Runs one load. Its setup and cleanup do not count towards the CPU time. */
  async measure(load: EtcdLoad): Promise<EtcdFigures> {
    const cpuMs = (): number[] => this.#processes.map(({ pid }) => cpuMsOf([pid as number]) ?? NaN);
    this.#load.stdin.write(`${JSON.stringify(load)}\n`);
    await this.#nextLine();
    const before = cpuMs();
    await this.#nextLine();
    const [loadMs = NaN, ...ofNodes] = cpuMs().map((ms, i) => ms - (before[i] as number));
    const nodesMs = ofNodes.reduce((sum, ms) => sum + ms);
    type Reply = Omit<EtcdFigures, "cpuMicros" | "nodeCpuMicros"> & { readonly operations: number };
    const { operations, ...figures } = JSON.parse(await this.#nextLine()) as Reply;
    return {
      ...figures,
      cpuMicros: ((loadMs + nodesMs) * 1000) / operations,
      nodeCpuMicros: (nodesMs * 1000) / operations,
    };
  }

  async #nextLine(): Promise<string> {
    const line = await this.#lines.next();
    if (line.done === true) throw new Error("etcd's load program has ended; its message is above");
    return line.value;
  }

  readonly #onExit = (): void => {
    for (const each of this.#processes) each.kill("SIGKILL");
    rmSync(this.#root, { recursive: true, force: true });
  };

  async [Symbol.asyncDispose](): Promise<void> {
    process.off("exit", this.#onExit);
    const running = this.#processes.filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
    const ended = running.map((each) => once(each, "exit"));
    for (const each of running) each.kill("SIGKILL");
    await Promise.all(ended);
    rmSync(this.#root, { recursive: true, force: true });
  }
}
