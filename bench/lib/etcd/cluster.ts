// Starts etcd for the benchmarks that compare kvraft with it, and compiles and drives the Go programs that generate the
// load. The same load can run against kvraft's etcd-compatible port.

import { execFile, spawn, type ChildProcessByStdio } from "node:child_process";
import { copyFile, mkdir, mkdtemp, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, delimiter, join, resolve } from "node:path";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { promisify } from "node:util";

import type { ClientOptions, NodeAddress } from "../../../server/index.js";
import { addresses, Child, freePorts, LocalCluster, LOOPBACK } from "../../../tools/launcher/index.js";
import { cpuMsOf } from "../nodes.js";
import type { Workload } from "../ycsb.js";
import { authorityIn, type TlsFiles } from "./certificates.js";

const run = promisify(execFile);
const NODES = 3;
const LARGE_QUOTA_BYTES = 32 * 2 ** 30;

export const PACKAGES = "etcd 3.5 and Go (see .ci/install-judges)";

/** Whether etcd 3.5 and Go are installed. */
export async function hasEtcd(): Promise<boolean> {
  const [etcd, go] = await Promise.allSettled([run("etcd", ["--version"]), run("go", ["version"])]);
  return go.status === "fulfilled" && etcd.status === "fulfilled" && etcd.value.stdout.includes("Version: 3.5.");
}

/** Debian's Go libraries are in the same tree as its etcd, whether the packages are installed or only unpacked. */
async function debianGopath(): Promise<string> {
  const { stdout } = await run("sh", ["-c", "command -v etcd"]);
  return resolve(await realpath(stdout.trim()), "../../share/gocode");
}

/**
 * Compiles a Go program that imports parts of etcd, and returns the path of its binary in `folder`. `more` are its
 * other source files.
 */
export async function compileGo(source: string, folder: string, more: readonly string[] = []): Promise<string> {
  const program = resolve(folder, `etcd-${basename(source, ".go")}`);
  // Without modules, Go resolves import paths with a major version only for code that is in a GOPATH and has a go.mod.
  const gopath = await mkdtemp(join(tmpdir(), "kvraft-go-"));
  try {
    const cwd = join(gopath, "src/bench");
    await mkdir(cwd, { recursive: true });
    await writeFile(join(cwd, "go.mod"), "module bench\n");
    for (const file of [source, ...more]) await copyFile(file, join(cwd, basename(file)));
    const GOPATH = [gopath, await debianGopath()].join(delimiter);
    const env = { ...process.env, GO111MODULE: "off", CGO_ENABLED: "0", GOPATH };
    await run("go", ["build", "-o", program], { cwd, env });
  } finally {
    await rm(gopath, { recursive: true });
  }
  return program;
}

/** Compiles load.go, and returns the path of its binary in `folder`. */
export function compileLoad(folder: string): Promise<string> {
  const parts = ["coordination", "failover", "ycsb"].map((name) => `bench/lib/etcd/${name}.go`);
  return compileGo("bench/lib/etcd/load.go", folder, parts);
}

/** A request to load.go, which describes the fields. */
export interface EtcdLoad {
  readonly part: string;
  readonly clients: number;
  readonly connections: number;
  readonly spread?: boolean;
  readonly balanced?: boolean;
  readonly seconds?: number;
  readonly leader?: number;
  readonly valueBytes?: number;
  readonly intervalMs?: number;
  readonly keys?: number;
  readonly keysPerLease?: number;
  readonly workload?: Workload;
}

export interface EtcdFigures {
  readonly perSecond: number;
  readonly medianMs: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  /** The CPU time per operation, for all nodes and the load program together. */
  readonly cpuMicros: number;
  /** The part of `cpuMicros` that the nodes take. */
  readonly nodeCpuMicros: number;
  readonly elections: number;
}

/** One failover: the id of the leader that was stopped, and how long writes and watches had to wait. */
export interface Gap {
  readonly leader: number;
  readonly ms: number;
}

/** For each kind of an etcd member's ports, returns the port of a proxy through which others reach it. */
type Detours = Readonly<Record<"peer" | "client", (id: number, port: number) => Promise<number>>>;

/** The servers of a cluster, in the order of their ids, and how to start one of them again. */
interface Servers {
  readonly running: Child[];
  readonly start: (position: number) => Promise<Child>;
}

/** Three processes that serve etcd's API on loopback, and the Go program that generates their load. */
export class EtcdCluster {
  /**
   * The launcher of kvraft's nodes. If etcd is measured, it starts no node, and only provides the directory and the
   * addresses.
   */
  readonly #cluster: LocalCluster;
  /** The clients' certificate, if the cluster uses TLS. */
  readonly #tls: TlsFiles | undefined;
  readonly #servers: Servers;
  readonly #load: ChildProcessByStdio<Writable, Readable, null>;
  readonly #lines: AsyncIterator<string>;

  private constructor(cluster: LocalCluster, servers: Servers, load: string, urls: readonly string[], tls?: TlsFiles) {
    const args = [urls.join(), ...(tls === undefined ? [] : [tls.caFile, tls.certFile, tls.keyFile])];
    this.#tls = tls;
    this.#cluster = cluster;
    this.#servers = servers;
    // At its default level, etcd's client logs each attempt that times out during a failover.
    const env = { ...process.env, ETCD_CLIENT_DEBUG: "error" };
    // The program exits when its input closes, and thus with this process.
    this.#load = spawn(load, args, { env, stdio: ["pipe", "pipe", "inherit"] });
    // If the program has ended, #nextLine reports that.
    this.#load.stdin.on("error", () => {});
    this.#lines = createInterface({ input: this.#load.stdout })[Symbol.asyncIterator]();
  }

  /** Starts etcd, or kvraft if `script` is the script of its command. With `hasTls`, all connections use mutual TLS. */
  static async start(
    folder: string,
    load: string,
    script?: string,
    hasTls = false,
    via?: Detours,
  ): Promise<EtcdCluster> {
    const bound = await addresses(NODES);
    const nodes = await Promise.all(
      bound.map(async (node) => ({ ...node, port: (await via?.peer(node.id, node.port)) ?? node.port })),
    );
    const cluster = new LocalCluster({ script: script ?? "", folder, nodes });
    const ports = await freePorts(NODES);
    const issue = hasTls ? authorityIn(cluster.directory) : undefined;
    const urlOf = (port: number): string => `${hasTls ? "https" : "http"}://${LOOPBACK}:${port}`;
    const urls = await Promise.all(ports.map(async (port, i) => urlOf((await via?.client(i + 1, port)) ?? port)));
    const certificates = bound.map(({ id }) => issue?.(String(id)));
    const start = async (i: number): Promise<Child> => {
      const { id, port } = bound[i] as NodeAddress;
      const tls = certificates[i];
      if (script === undefined) return startEtcd(cluster, id, urlOf(ports[i] as number), tls, urlOf(port));
      cluster.configure(id, { etcdPort: ports[i] as number, ...(tls && { tls }) });
      return cluster.start(id);
    };
    const running = await Promise.all(bound.map((_, i) => start(i)));
    return new EtcdCluster(cluster, { running, start }, load, urls, issue?.("load"));
  }

  /** The options with which kvraft's own client reaches a cluster of kvraft. */
  get clientOptions(): ClientOptions {
    return { nodes: this.#cluster.nodes, ...(this.#tls && { tls: this.#tls }) };
  }

  /** The process ids of the servers, in the order of their ids. */
  get pids(): number[] {
    return this.#servers.running.map(({ pid }) => pid);
  }

  /** Sends a signal to the leader while the Go client writes and watches (failover.go). */
  async failOver(signal: number): Promise<Gap> {
    this.#load.stdin.write(`${JSON.stringify({ part: "failover", pids: this.pids, signal })}\n`);
    return JSON.parse(await this.#nextLine()) as Gap;
  }

  /** Stops the server `id`, unless it has exited, and starts it again. */
  async restart(id: number, signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    const { running, start } = this.#servers;
    await running[id - 1]?.kill(signal);
    running[id - 1] = await start(id - 1);
  }

  /** Runs one load. Its setup and cleanup do not count towards the CPU time. */
  async measure(load: EtcdLoad): Promise<EtcdFigures> {
    const cpuMs = (): number[] =>
      [this.#load, ...this.#servers.running].map(({ pid }) => cpuMsOf([pid as number]) ?? NaN);
    this.#load.stdin.write(`${JSON.stringify(load)}\n`);
    // The program prints three lines: when the measured load begins, when it has ended, and then its figures.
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

  async [Symbol.asyncDispose](): Promise<void> {
    this.#load.kill("SIGKILL");
    await Promise.all(this.#servers.running.map((server) => server.kill()));
    await this.#cluster.close();
  }
}

/** Starts a member of etcd with the address and the data directory of the cluster's node `id`. */
export function startEtcd(
  cluster: LocalCluster,
  id: number,
  clientUrl: string,
  tls?: TlsFiles,
  boundUrl?: string,
): Child {
  const peerUrlOf = (member: number): string => `${tls ? "https" : "http"}://${cluster.addressOf(member)}`;
  return new Child("etcd", [
    `--name=n${id}`,
    `--data-dir=${cluster.dataOf(id)}`,
    `--listen-client-urls=${clientUrl}`,
    `--advertise-client-urls=${clientUrl}`,
    `--listen-peer-urls=${boundUrl ?? peerUrlOf(id)}`,
    `--initial-advertise-peer-urls=${peerUrlOf(id)}`,
    `--initial-cluster=${cluster.ids.map((member) => `n${member}=${peerUrlOf(member)}`).join()}`,
    "--initial-cluster-state=new",
    "--logger=zap",
    "--log-level=error",
    ...(tls === undefined ? [] : [...tlsFlags("--", tls), ...tlsFlags("--peer-", tls)]),
  ]);
}

/** Starts a single etcd with a quota of many gigabytes, in the place of the cluster's node 1. */
export function startLargeEtcd(cluster: LocalCluster, clientUrl: string): Child {
  return new Child("etcd", [
    `--data-dir=${cluster.dataOf(1)}`,
    `--listen-client-urls=${clientUrl}`,
    `--advertise-client-urls=${clientUrl}`,
    `--listen-peer-urls=http://${cluster.addressOf(1)}`,
    `--quota-backend-bytes=${LARGE_QUOTA_BYTES}`,
    "--logger=zap",
    "--log-level=error",
  ]);
}

function tlsFlags(prefix: string, { caFile, certFile, keyFile }: TlsFiles): string[] {
  const flags = [`trusted-ca-file=${caFile}`, `cert-file=${certFile}`, `key-file=${keyFile}`, "client-cert-auth"];
  return flags.map((flag) => prefix + flag);
}
