// Runs the nodes of a release in this process, on the real disk, and takes images of their files.

import { join } from "node:path";

import { onTestFinished } from "vitest";

import { realRuntime } from "../../../runtime/index.js";
import type { ClientOptions, KvClient, KvNode, NodeAddress, NodeOptions } from "../../../server/index.js";
import type { Release } from "../../../tools/launcher/index.js";
import { addresses, scratch } from "../../harness/process/nodes.js";
import { until } from "../../harness/waiting.js";
import { copyFiles, SECRET, type Answers, type Image, type StoredNode } from "../fixture.js";
import type { Target } from "../raw-commands.js";
import type { Library } from "../sample.js";
import { LIMIT, WAIT_MS } from "../view.js";

/** A release and its build. */
export interface Writer {
  readonly release: Release;
  readonly library: Library;
  readonly load: (specifier: string) => unknown;
}

export class OldCluster {
  readonly running = new Map<number, KvNode>();
  readonly #library: Library;
  readonly #settings: Partial<NodeOptions>;
  readonly #nodes = new Map<number, Omit<StoredNode, "files"> & { readonly dataDir: string }>();
  readonly #founders: readonly NodeAddress[];
  readonly #clients: KvClient[] = [];

  private constructor(library: Library, founders: readonly NodeAddress[], settings: Partial<NodeOptions>) {
    this.#library = library;
    this.#founders = founders;
    this.#settings = { secret: SECRET, ...settings };
  }

  /** `objectsOf` returns the options of a node that a fixture cannot store. */
  static async start(
    { library, release }: Writer,
    count: number,
    settings: Partial<NodeOptions>,
    objectsOf: () => Partial<NodeOptions> = () => ({}),
  ): Promise<OldCluster> {
    const cluster = new OldCluster(library, await addresses(count), settings);
    await Promise.all(cluster.#founders.map((address) => cluster.add(address, {}, objectsOf())));
    const version = settings.maxClusterVersion ?? Math.max(1, release.clusterVersion);
    await cluster.#until(
      `has a leader and cluster version ${version}`,
      ({ leader, clusterVersion = 1 }: { leader: number | null; clusterVersion?: number }) => {
        return leader !== null && clusterVersion === version;
      },
    );
    return cluster;
  }

  get addresses(): NodeAddress[] {
    return Array.from(this.#nodes.values(), ({ address }) => address);
  }

  get target(): Target {
    return { nodes: this.addresses, runtime: realRuntime() };
  }

  directoryOf(id: number): string {
    return join(this.#nodes.get(id)!.dataDir, `node-${id}`);
  }

  async add(address: NodeAddress, more: Partial<NodeOptions>, objects: Partial<NodeOptions> = {}): Promise<void> {
    const options = { nodes: this.#founders, myid: address.id, ...this.#settings, ...more };
    const dataDir = scratch();
    onTestFinished(() => this.stop());
    // The current code opens the files without the hold.
    const { maxClusterVersion: _, ...stored } = options;
    this.#nodes.set(address.id, { address, options: stored, dataDir });
    const node = await this.#library.startNode({ ...options, ...objects, dataDir });
    this.running.set(address.id, node);
  }

  /** Stops a node for good, so that images lack it. */
  async discard(id: number): Promise<void> {
    await this.running.get(id)!.close();
    this.running.delete(id);
    this.#nodes.delete(id);
  }

  connect(options: Partial<ClientOptions> = {}): KvClient {
    const client = this.#library.connect({ nodes: this.addresses, secret: SECRET, ...options });
    this.#clients.push(client);
    return client;
  }

  /** Has these nodes take a snapshot of all that is committed, and resolves once the snapshots are on disk. */
  async takeSnapshots(group: string, ids: readonly number[]): Promise<void> {
    await this.settle();
    for (const id of ids) await this.running.get(id)!.snapshot(group);
    await this.#until("has saved its snapshots", ({ disk }) => disk?.isSavingSnapshot !== true);
  }

  /** Resolves once every node has applied what is committed now. */
  async settle(): Promise<void> {
    const all = () => Array.from(this.running.values(), (node) => node.status().groups);
    for (const name of Object.keys(all()[0]!)) {
      const committed = Math.max(...all().map((groups) => groups[name]!.commitIndex));
      await until(WAIT_MS, `${name} is applied`, () =>
        all().every((groups) => groups[name]!.appliedIndex >= committed),
      );
    }
  }

  /** Retries, because earlier releases give up on a target that is slow or still catching up. */
  async moveLeadership(group: string): Promise<void> {
    const client = this.connect({ group });
    const leader = [...this.running.values()][0]!.leaderOf(group);
    const target = [...this.running.keys()].find((id) => id !== leader)!;
    const leads = async () => (await client.transferLeadership(target, LIMIT).catch(() => null)) === target;
    await until(WAIT_MS, `node ${target} leads`, leads);
  }

  /** Stops the nodes before it closes the clients, so that no client can release its leases and locks. */
  async stop(): Promise<void> {
    await Promise.all(Array.from(this.running.values(), (node) => node.close()));
    this.running.clear();
    await Promise.all(this.#clients.splice(0).map((client) => client.close()));
  }

  copyNodes(): StoredNode[] {
    return Array.from(this.#nodes.values(), ({ dataDir, ...node }) => ({ ...node, files: copyFiles(dataDir) }));
  }

  #until(what: string, holds: (group: ReturnType<KvNode["status"]>["groups"][string]) => boolean): Promise<unknown> {
    const groups = () => [...this.running.values()].flatMap((node) => Object.values(node.status().groups));
    return until(WAIT_MS, `each group ${what}`, () => groups().every(holds));
  }
}

/** Nothing in this process runs meanwhile, so the image of running nodes is what SIGKILL would leave. */
export function imageOf(name: string, clusters: readonly OldCluster[], answers: Answers): Image {
  const nodes = clusters.map((cluster) => cluster.copyNodes());
  return { name, timeOfDayMs: Date.now(), program: "startNode", clusters: nodes, answers };
}
