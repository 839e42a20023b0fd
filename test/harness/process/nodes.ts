import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { onTestFinished } from "vitest";

import { ConfigError, startNode, type KvNode, type NodeAddress, type NodeOptions } from "../../../server/index.js";
import { addresses } from "../../../tools/launcher/index.js";
import { stallFreeRuntime } from "./stalls.js";

export { addresses, freePorts } from "../../../tools/launcher/index.js";

/** The temporary directories of the running test. */
const directories: string[] = [];

/** Returns a temporary directory that is removed when the test ends. */
export function scratch(): string {
  // Hooks run in reverse order. Only the first directory adds one, so that no directory is removed before a cluster
  // that was created earlier has stopped writing to it.
  if (directories.length === 0) {
    onTestFinished(() => {
      for (const path of directories.splice(0)) rmSync(path, { recursive: true, force: true });
    });
  }
  const path = mkdtempSync(join(tmpdir(), "kvraft-test-"));
  directories.push(path);
  return path;
}

/** Nodes in this process, on loopback; closed with the test. */
export class TestNodes {
  readonly addresses: readonly NodeAddress[];
  readonly dataDir: string;
  readonly #common: Partial<NodeOptions>;
  readonly #nodes = new Map<number, KvNode>();

  private constructor(nodes: readonly NodeAddress[], common: Partial<NodeOptions>) {
    this.addresses = nodes;
    this.dataDir = scratch();
    this.#common = common;
    onTestFinished(async () => {
      await Promise.all([...this.#nodes.values()].map((node) => node.close({ timeoutMs: 0 })));
    });
  }

  /** Starts none of them yet. */
  static async prepare(count: number, common: Partial<NodeOptions> = {}): Promise<TestNodes> {
    return new TestNodes(await addresses(count), common);
  }

  static async start(count: number, common: Partial<NodeOptions> = {}): Promise<TestNodes> {
    const nodes = await TestNodes.prepare(count, common);
    await Promise.all(nodes.addresses.map(({ id }) => nodes.start(id)));
    return nodes;
  }

  async start(myid: number, options: Partial<NodeOptions> = {}): Promise<KvNode> {
    const node = await startNode({
      nodes: this.addresses,
      myid,
      dataDir: this.dataDir,
      electionTimeout: 150,
      runtime: stallFreeRuntime(),
      ...this.#common,
      ...options,
    });
    this.#nodes.set(myid, node);
    return node;
  }

  node(id: number): KvNode {
    return this.#nodes.get(id) as KvNode;
  }

  /** In the order of their numbers. */
  get all(): KvNode[] {
    return [...this.#nodes.values()].toSorted((a, b) => a.id - b.id);
  }

  async stop(id: number): Promise<void> {
    await this.node(id).close();
    this.#nodes.delete(id);
  }

  /** Resolves once node `id` has applied everything that is committed now. */
  async caughtUp(id: number): Promise<void> {
    const commitIndex = Math.max(...this.all.map((node) => node.status().groups["kv"]!.commitIndex));
    while (this.node(id).status().groups["kv"]!.appliedIndex < commitIndex) await sleep(10);
  }

  /** Resolves once one of the running nodes leads the group, and the others know it. */
  async leader(group = "kv"): Promise<KvNode> {
    for (;;) {
      const leaders = new Set(this.all.map((node) => node.leaderOf(group)));
      const [id] = leaders;
      if (leaders.size === 1 && typeof id === "number" && this.#nodes.has(id)) return this.node(id);
      await Promise.race(this.all.map((node) => new Promise((resolve) => node.once("leader", resolve))));
    }
  }
}

/** Returns the ConfigError that `act` throws. */
export function configErrorOf(act: () => unknown): ConfigError {
  try {
    act();
  } catch (error) {
    if (error instanceof ConfigError) return error;
    throw error;
  }
  throw new Error("nothing was thrown");
}
