import { onTestFinished } from "vitest";

import type { ClientOptions, KvClient, NodeConfig, NodeStatus } from "../../server/index.js";
import { CLUSTER_VERSION } from "../../service/versions.js";
import type { ProgramOptions } from "../../tools/launcher/index.js";
import { addresses, freePorts } from "../harness/process/nodes.js";
import { ProcessCluster } from "../harness/process/process-cluster.js";
import { byDepth } from "../harness/runner/depth.js";
import { until } from "../harness/waiting.js";
import { Build, current, FORMAT_1 } from "./build.js";

/** Only a failing test waits this long. */
export const WAIT_MS = 40_000;
export const LIMIT = { timeoutMs: WAIT_MS };
export const SECRET = "the secret of the release tests";
/** The size of a cluster that needs a leader and a follower, but no majority while a node is down. */
export const FEW_NODES = byDepth(2, 3);

/**
 * The election timeout and the heartbeat interval, by the names that every release knows. Heartbeats are most of an
 * idle node's work.
 */
const TIMING = { timeout: 750, learningInterval: 250 };

/** A cluster of processes, each of which may run another build. */
export class MixedCluster extends ProcessCluster {
  /** The Node executable of the nodes that start from now on. */
  execPath = process.execPath;
  #secret: NodeConfig["secret"];
  #httpPorts: readonly number[] = [];
  readonly #clients: KvClient[] = [];

  /** Starts no node yet. */
  static async create(settings: Partial<NodeConfig>, size = 3): Promise<MixedCluster> {
    const nodes = await addresses(size);
    const links = { nodes, addressesFor: () => nodes };
    const cluster = new MixedCluster({ links, settings: { ...TIMING, ...settings } });
    cluster.#secret = settings.secret;
    cluster.#httpPorts = await freePorts(nodes.length);
    onTestFinished(async ({ task }) => {
      if (task.result?.state === "fail") console.log(cluster.keep());
      await cluster.closeClients();
    });
    return cluster;
  }

  /** Starts two nodes in the middle of an upgrade: node 1 runs the current build, and node 2 still runs `old`. */
  static async halfUpgraded(old: Build): Promise<MixedCluster> {
    const cluster = await MixedCluster.create({}, 2);
    await cluster.startWith(old);
    await cluster.restartWith(1, current);
    return cluster;
  }

  protected override argumentsOf(id: number): readonly string[] {
    return [...super.argumentsOf(id), "--http-port", String(this.#httpPorts[id - 1])];
  }

  protected override optionsOf(id: number): Partial<ProgramOptions> {
    if (this.execPath === process.execPath) return super.optionsOf(id);
    // A starter gets the whole command as its arguments, and this one replaces the first.
    return { ...super.optionsOf(id), starter: ["sh", "-c", 'shift; exec "$0" "$@"', this.execPath] };
  }

  /** Sends a GET request to the node's HTTP server. */
  async get(id: number, route: string) {
    const url = `http://127.0.0.1:${this.#httpPorts[id - 1]}${route}`;
    const response = await fetch(url, { signal: AbortSignal.timeout(WAIT_MS) });
    const type = response.headers.get("content-type")?.split(";")[0];
    return { status: response.status, type, body: await response.text() };
  }

  /** Starts all nodes from one build, and resolves once a leader is elected. */
  async startWith(build: Build): Promise<void> {
    for (const id of this.ids) this.scripts.set(id, build.script);
    await this.startAll();
  }

  /** Stops a node gracefully, and starts it from another build. */
  async restartWith(id: number, build: Build): Promise<void> {
    await this.terminate(id);
    this.scripts.set(id, build.script);
    await this.start(id);
  }

  /** Returns a client of that build, which is closed after the test. */
  clientOf(build: Build, options: Partial<ClientOptions> = {}): KvClient {
    const secret = this.#secret === undefined ? {} : { secret: this.#secret };
    // By default a client gives up on its first connection after a few seconds. The first release waits for ever, and
    // has no such option.
    const timeout = build.directory === Build.of(FORMAT_1).directory ? {} : { connectTimeoutMs: WAIT_MS };
    const client = build.connect({ nodes: this.nodes, ...secret, ...timeout, ...options });
    this.#clients.push(client);
    return client;
  }

  async closeClients(): Promise<void> {
    await Promise.all(this.#clients.splice(0).map((client) => client.close()));
  }

  /** Kills the nodes before it closes the clients, so that no client can release its leases and locks. */
  async crash(): Promise<void> {
    await this.kill(...this.ids);
    await this.closeClients();
  }

  /** Polls that build's `kvraft status` with these flags until it exits with 0. */
  async awaitStatus(build: Build, ...flags: readonly string[]): Promise<void> {
    await retry(`kvraft status ${flags.join(" ")} exits with 0`, async () => {
      const { exit, stdout, stderr } = await build.run("status", ...flags, "--config", this.configOf(this.ids[0]!));
      if (exit !== 0) throw new Error(`exit code ${exit}\n${stdout}${stderr}`);
    });
  }
}

/** Calls `attempt` until it resolves. After `WAIT_MS` it throws, with the last failure as the cause. */
export async function retry(what: string, attempt: () => Promise<unknown>): Promise<void> {
  let cause: unknown;
  const succeeds = () =>
    attempt().then(
      () => true,
      (error: unknown) => void (cause = error),
    );
  await until(WAIT_MS, what, succeeds).catch((error: Error) => {
    throw new Error(error.message, { cause });
  });
}

/** Retries, because the clients and nodes of earlier releases give up on a target that is slow or still catching up. */
export function makeLeader(client: KvClient, id: number): Promise<void> {
  return retry(`node ${id} leads`, async () => {
    const leader = await client.transferLeadership(id, { timeoutMs: 5000 });
    if (leader !== id) throw new Error(`node ${leader} leads`);
  });
}

/** Resolves to the status of every node, once all of them answer. */
export function statuses(client: KvClient): Promise<NodeStatus[]> {
  return until(WAIT_MS, "all nodes report their status", async () => {
    const all = (await client.status()).map(({ status }) => status);
    return all.every((status) => status !== null) && all;
  });
}

/** Has these nodes take a snapshot of the client's group, and resolves once the snapshots are on disk. */
export async function takeSnapshots(client: KvClient, ids: readonly number[]): Promise<void> {
  for (const id of ids) await client.snapshot(id, LIMIT);
  const areSaved = async (): Promise<boolean> => {
    const nodes = (await client.status()).filter(({ id }) => ids.includes(id));
    return nodes.every(
      ({ status }) => status && Object.values(status.groups).every(({ disk }) => !disk?.isSavingSnapshot),
    );
  };
  await until(WAIT_MS, "the snapshots are saved", areSaved);
}

/**
 * Resolves once all nodes are at this cluster version, which by default is the newest. Nodes of 0.1.0 report none, and
 * have 1.
 */
export async function awaitClusterVersion(client: KvClient, version = CLUSTER_VERSION): Promise<void> {
  const areThere = async () => (await statuses(client)).every(({ clusterVersion = 1 }) => clusterVersion === version);
  await until(WAIT_MS, `all nodes are at cluster version ${version}`, areThere);
}

/** Resolves to the code of the error, or to "ok". */
export function codeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => "ok",
    (error: Error & { code?: string }) => error.code ?? error.message,
  );
}
