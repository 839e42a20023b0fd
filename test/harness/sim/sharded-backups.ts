import { dirname } from "node:path";

import type { Clerk } from "../../../kvraft/index.js";
import { restore, type RestoreOptions } from "../../../server/index.js";
import { GroupConnection } from "../../../server/client/group-connection.js";
import { makeMapClerk } from "../../../shards/internal.js";
import { SimDisk, socketsOf } from "../../../sim/internal.js";
import type { NodeSettings } from "../../../tools/sweep/nodes/machine.js";
import { silentLogger } from "../../../transport/index.js";
import { withNodes } from "./node-story.js";
import { copyToMachines, restoreRuntime } from "./restores.js";
import { ShardedNodes } from "./sharded-nodes.js";

/** The machines of each cluster of a store. The map's cluster is called "map". */
export type Layout = Readonly<Record<string, readonly number[]>>;

/** Machines on which a sharded store can be restored. */
export class RestorableNodes extends ShardedNodes {
  #restores = 0;

  /** Returns a clerk of the map itself, with an operator's rights. */
  mapClerk(id: number): Clerk {
    const { runtime, secret, cluster } = this.machines;
    const link = { runtime, secret, sockets: socketsOf(cluster.client(99)), clusterId: "kvraft", logger: silentLogger };
    const connection = new GroupConnection({ name: "map", servers: this.addresses([id]) }, link, () => {});
    return makeMapClerk(connection.ends(), { runtime });
  }

  /**
   * Restores a backup on another machine, and copies the directories to the machines of `layout`. It starts no node.
   */
  async restore(backup: Uint8Array, layout: Layout, options: Partial<RestoreOptions> = {}) {
    const runtime = restoreRuntime(this.machines.runtime);
    const disk = new SimDisk(runtime).mount();
    const dataDir = `/restored-${++this.#restores}`;
    const { map: nodes, ...shardGroups } = Object.fromEntries(
      Object.entries(layout).map(([name, ids]) => [name, ids.map((id) => this.machines.addressOf(id))]),
    );
    const report = await restore([backup], { dataDir, nodes, shardGroups, runtime, disk, ...options });
    const written = [report, ...(report.shardClusters ?? [])].flatMap((each) => each.nodes);
    await copyToMachines(this.machines, disk, written);
    const start = (name: string, settings: NodeSettings = {}) => {
      const { directory } = written.find(({ id }) => id === layout[name]![0])!;
      return this.start(layout[name]!, { dataDir: dirname(directory), ...settings });
    };
    return { report, start, startAll: () => Promise.all(Object.keys(layout).map((name) => start(name))) };
  }

  stop(...ids: readonly number[]): Promise<void> {
    for (const id of ids) this.machines.crash(id);
    return this.sleep(1);
  }
}

/** Returns a test that runs `tell` with machines 1 to 10, and fails if a group of a node has stopped with an error. */
export function restoreStory(tell: (nodes: RestorableNodes) => Promise<void>): () => Promise<void> {
  return () =>
    withNodes(
      async (machines) => {
        await tell(new RestorableNodes(machines));
        if (machines.failures[0] !== undefined) throw machines.failures[0].error;
      },
      { nodes: 10 },
    );
}
