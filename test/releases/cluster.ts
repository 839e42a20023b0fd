import { onTestFinished } from "vitest";

import type { ClientOptions, KvClient, NodeConfig, NodeStatus } from "../../server/index.js";
import { CLUSTER_VERSION } from "../../service/versions.js";
import { addresses, freePorts } from "../harness/process/nodes.js";
import { ProcessCluster } from "../harness/process/process-cluster.js";
import { byDepth } from "../harness/runner/depth.js";
import { until } from "../harness/waiting.js";
import { LIMIT, WAIT_MS } from "../stored/view.js";
import { current, latest, type Build } from "./build.js";

export { codeOf, LIMIT, WAIT_MS } from "../stored/view.js";

export const SECRET = "the secret of the release tests";
/** The size of a cluster that needs a leader and a follower, but no majority while a node is down. */
export const FEW_NODES = byDepth(2, 3);

/** Heartbeats are most of an idle node's work. */
const TIMING = { electionTimeout: 750, heartbeatInterval: 250 };

/** A cluster of processes, each of which may run another build. */
export class MixedCluster extends ProcessCluster {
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

  /** Starts two nodes in the middle of an upgrade: node 1 runs the current build, and node 2 the latest release. */
  static async halfUpgraded(): Promise<MixedCluster> {
    const cluster = await MixedCluster.create({}, 2);
    await cluster.startWith(latest);
    await cluster.restartWith(1, current);
    return cluster;
  }

  protected override argumentsOf(id: number): readonly string[] {
    return [...super.argumentsOf(id), "--http-port", String(this.#httpPorts[id - 1])];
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
    // By default a client gives up on its first connection after a few seconds.
    const client = build.library.connect({ nodes: this.nodes, ...secret, connectTimeoutMs: WAIT_MS, ...options });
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

/** Retries, because a transfer gives up on a target that is slow or still catching up. */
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

/** Resolves once all nodes are at the newest cluster version. */
export async function awaitClusterVersion(client: KvClient): Promise<void> {
  const areThere = async () =>
    (await statuses(client)).every(({ clusterVersion }) => clusterVersion === CLUSTER_VERSION);
  await until(WAIT_MS, `all nodes are at cluster version ${CLUSTER_VERSION}`, areThere);
}
