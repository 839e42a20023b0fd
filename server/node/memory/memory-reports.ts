// Keeps the size limits of a key/value group in step with the memory of its members. While a node leads such a group,
// it polls its peers for their memory, and commits to the group's log the limits that default-limits.ts derives from
// the replies. On a node without a disk, the same periodic poll also warns if a store is about to outgrow the memory.

import { Internal } from "../../../runtime/index.js";
import { type MemoryReport, type StateLimits } from "../../../service/internal.js";
import type { NodeShardServer } from "../../../shards/internal.js";
import { reportTo, singleFlight, type SingleFlight } from "../../../transport/index.js";
import type { NodeParts } from "../parts.js";
import { memoryOf, stateLimitsOf, withRoomForUncounted } from "../../config/state-limits.js";
import { JOINING_SERVICE, type Standing } from "../../protocol/standing.js";
import { sharedLimits } from "./default-limits.js";

export const MEMORY_POLL_MS = 1000;

type Parts = Pick<NodeParts, "id" | "config" | "groups" | "identity" | "logger" | "peers" | "runtime">;

export class MemoryReports {
  readonly #parts: Parts;
  /**
   * The groups that this node leads, with the reports since its election. A report from before the election may be
   * older than the one in the log.
   */
  readonly #led = new Map<NodeShardServer, Map<number, MemoryReport>>();
  readonly #inBackground: SingleFlight<number | NodeShardServer>;

  /** Takes over the limits of the node's key/value groups. Returns null if the runtime does not know its memory. */
  static start(parts: Parts): MemoryReports | null {
    const { heapBytes, memoryBytes } = memoryOf(parts.config, parts.runtime);
    return Math.min(heapBytes, memoryBytes) === Infinity ? null : new MemoryReports(parts);
  }

  private constructor(parts: Parts) {
    this.#parts = parts;
    this.#inBackground = singleFlight(reportTo(parts, "adapting the limits to the members' memory has failed"));
    for (const { kv } of parts.groups.values()) {
      if (kv === null) continue;
      // The proposer is the internal part of a service that writes a leader's entries. It asks `limitPolicy` which
      // limits to put into force.
      const { proposer } = kv.replica;
      proposer.limitPolicy = () => this.#limitsOf(kv);
      kv.raft.onStateChange(() => this.#onStateChange(kv));
      this.#onStateChange(kv);
    }
  }

  poll(): void {
    this.#askPeers();
    this.#updateSoleVoters();
  }

  /**
   * A peer's report triggers an update, but a sole voter may have no peer. It must update too, because the default
   * limits in its log may date from former members, or from a run with another heap size.
   */
  #updateSoleVoters(): void {
    for (const server of this.#led.keys()) {
      // Limits that a setting gives have no bound on the heap.
      const hasDefaultLimits = server.replica.state.limits.heapBytes !== undefined;
      if (server.raft.status().members.length === 1 && hasDefaultLimits) this.#update(server);
    }
  }

  #askPeers(): void {
    if (this.#led.size === 0) return;
    const { peers } = this.#parts;
    for (const id of peers.ids) if (peers.isConnected(id)) this.#inBackground(id, () => this.#ask(id));
  }

  #update(server: NodeShardServer): void {
    if (server.replica.state.isServing) this.#inBackground(server, () => server.replica.proposer.updateLimits());
  }

  #onStateChange(server: NodeShardServer): void {
    if (!server.raft.getState().isLeader) {
      this.#led.delete(server);
    } else if (!this.#led.has(server)) {
      this.#led.set(server, new Map());
      this.#askPeers();
    }
  }

  async #ask(id: number): Promise<void> {
    const standing = await this.#parts.peers.call<Standing>(id, `${JOINING_SERVICE}.Standing`, []);
    if (standing?.memory === undefined || !standing.isAdmitted) return;
    for (const [server, heard] of this.#led) {
      heard.set(id, { id, incarnation: standing.incarnation, ...standing.memory });
      this.#update(server);
    }
  }

  #limitsOf(server: NodeShardServer): StateLimits {
    const { id, config, identity, runtime } = this.#parts;
    const { committed, latest } = server.raft.members();
    const store = server.status();
    const limits = sharedLimits({
      leader: { id, incarnation: identity.memberIncarnation, ...memoryOf(config, runtime) },
      heard: [...(this.#led.get(server)?.values() ?? [])],
      // The basis is the set of reports from which the limits in force were derived. It is in the log with them.
      logged: server.replica.state.limits[Internal.basis],
      lists: [committed, latest],
      store,
      // `maxMemoryBytes` states this node's own memory, so it must not override the memory that a member has reported.
      limitsOn: (node) => stateLimitsOf({ ...config, maxMemoryBytes: undefined }, node),
    });
    // Long text values take more memory than the store's size counts for them, so leave room for the difference.
    return withRoomForUncounted(limits, store);
  }
}
