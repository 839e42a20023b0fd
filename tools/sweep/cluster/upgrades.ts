// The rolling upgrade of a simulated run. Until its restart, a server is pinned: it supports only an old cluster
// version.

import { minClusterVersion, type WriteOp } from "../../../kvraft/internal.js";
import {
  BatchAt,
  batchesIn,
  CLUSTER_VERSION,
  EntryKind,
  PlainEntryAt,
  TaggedRulesEntryAt,
} from "../../../service/internal.js";
import type { ClusterEventOf, ClusterObserver } from "../observer.js";
import type { SimulatedCluster } from "./simulated-cluster.js";

/**
 * Restarts each server at the time of its upgrade, and checks that the log never holds an entry that a server could not
 * apply.
 */
export class Upgrades implements ClusterObserver {
  readonly #sim: SimulatedCluster;
  /** The servers that have not been started with the newest version yet. */
  readonly #pinned: Set<number>;
  /** An upgraded server had an empty log, so it may have begun a new cluster at the newest version. */
  #mayBeNew = false;
  #version = 1;
  #lastApplied = 0;

  constructor(sim: SimulatedCluster) {
    const { clock, cluster, hub, plan } = sim;
    this.#sim = sim;
    this.#pinned = new Set(cluster.machines.slice(0, plan.members?.first).map(({ number }) => number));
    hub.add(this);
    for (const { server, atMs } of plan.upgrades ?? []) {
      const machine = cluster.machine(server);
      clock.setTimeout(() => {
        if (!machine.isOn) return;
        machine.crash(false, "upgrade");
        machine.start();
      }, atMs);
    }
  }

  /** False while every server is healed and upgraded, but the cluster version has not risen yet. */
  get isDone(): boolean {
    const { cluster, core } = this.#sim;
    if (core.others.length > 0 || this.#pinned.size > 0) return true;
    return core.servers.every((server) => cluster.machine(server).kv?.versions.cluster === CLUSTER_VERSION);
  }

  started({ server, stored }: ClusterEventOf<"started">): void {
    if (this.#sim.cluster.machine(server).maxClusterVersion < CLUSTER_VERSION) return;
    this.#pinned.delete(server);
    if (this.#sim.cluster.machine(server).isJoining) return;
    this.#mayBeNew ||= stored.snapshot === null && stored.rows.length === 0;
  }

  applied({ server, index, entry }: ClusterEventOf<"applied">): void {
    if (index <= this.#lastApplied) return;
    this.#lastApplied = index;
    // A rules entry with four fields carries the cluster version.
    if (entry[0] === EntryKind.rules && entry.length === 4) {
      this.#version = entry[TaggedRulesEntryAt.clusterVersion];
      // A server that has been removed no longer holds the version back.
      const members = this.#sim.cluster.machine(server).kv?.raft.members().committed.members;
      const isMember = (each: number): boolean => members?.some(({ id }) => id === each) ?? true;
      const pinned = this.#mayBeNew ? undefined : [...this.#pinned].find(isMember);
      const { upgradeFrom = 1 } = this.#sim.plan;
      if (pinned !== undefined && this.#version > upgradeFrom) {
        this.#fail(`entry ${index} begins version ${this.#version}, but server ${pinned} supports only ${upgradeFrom}`);
      }
    }
    const writes =
      entry[0] === EntryKind.plain
        ? [entry[PlainEntryAt.command]]
        : batchesIn<WriteOp>(entry).flatMap((batch) => batch[BatchAt.slots]);
    const needed = Math.max(...writes.map((write) => (write === null ? 1 : minClusterVersion(write))));
    if (needed > this.#version) this.#fail(`entry ${index} needs version ${needed}, but ${this.#version} is in force`);
  }

  #fail(message: string): void {
    this.#sim.fail("clusterVersion", message);
  }
}
