// The rolling upgrade of a simulated run. Until its restart, a server is pinned: it supports only this release's
// cluster version, and not yet the next.

import { CLUSTER_VERSION, EntryKind, MIN_SERVING_VERSION, TaggedRulesEntryAt } from "../../../service/internal.js";
import type { ClusterEventOf, ClusterObserver } from "../observer.js";
import { finalClusterVersion } from "../plan/upgrades.js";
import type { SimulatedCluster } from "./simulated-cluster.js";

/**
 * Restarts each server at the time of its upgrade, and checks that the log never holds an entry that a server could not
 * apply, nor a command below the lowest cluster version that serves.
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
    const { cluster, core, plan } = this.#sim;
    if (core.others.length > 0 || this.#pinned.size > 0 || plan.kv.beginsAtFirstCall === true) return true;
    return core.servers.every(
      (server) => cluster.machine(server).kv?.replica.versions.cluster === finalClusterVersion(plan),
    );
  }

  started({ server, stored }: ClusterEventOf<"started">): void {
    if (this.#sim.cluster.machine(server).maxClusterVersion < finalClusterVersion(this.#sim.plan)) return;
    this.#pinned.delete(server);
    if (this.#sim.cluster.machine(server).isJoining) return;
    this.#mayBeNew ||= stored.snapshot === null && stored.entries.length === 0;
  }

  applied({ server, index, entry }: ClusterEventOf<"applied">): void {
    if (index <= this.#lastApplied) return;
    this.#lastApplied = index;
    if (entry[0] !== EntryKind.rules) {
      if (this.#version < MIN_SERVING_VERSION) this.#fail(`entry ${index} is a command of version ${this.#version}`);
      return;
    }

    // A rules entry with four fields carries the cluster version.
    if (entry.length === 4) this.#version = entry[TaggedRulesEntryAt.clusterVersion];
    if (this.#version <= CLUSTER_VERSION || this.#mayBeNew) return;
    // A server that has been removed no longer holds the version back.
    const members = this.#sim.cluster.machine(server).kv?.raft.members().committed.members;
    const pinned = [...this.#pinned].find((each) => members?.some(({ id }) => id === each) ?? true);
    if (pinned === undefined) return;
    this.#fail(`entry ${index} begins version ${this.#version}, but server ${pinned} supports only ${CLUSTER_VERSION}`);
  }

  #fail(message: string): void {
    this.#sim.fail("clusterVersion", message);
  }
}
