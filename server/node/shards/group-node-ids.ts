// Fetches the ids of the nodes in the groups of this node's shard maps, so that their certificates count as nodes' here
// (../ports/known-nodes.ts). It asks only when a caller's id is unknown, which an ordinary store never sees.

import { groupsOf, type ShardGroup } from "../../../shards/internal.js";
import { reportTo, singleFlight, type SingleFlight } from "../../../transport/index.js";
import type { Group } from "../group/group.js";
import type { NodeParts } from "../parts.js";
import { clientOf } from "./node-shards.js";

const CALL_TIMEOUT_MS = 2000;
/** The ids count as recent for this long, which covers the pause before a refused client tries again. */
const RECENT_MS = 5000;

type Parts = Pick<NodeParts, "config" | "transportOptions" | "listed" | "clients" | "runtime" | "logger" | "shutdown">;

export class GroupNodeIds {
  readonly #parts: Parts;
  /** An id stays, as that of a removed member does. */
  readonly #ids = new Set<string>();
  #fetchedAtMs = -Infinity;
  readonly #inBackground: SingleFlight<"fetch">;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#inBackground = singleFlight(reportTo(parts, "asking the shard groups for their nodes has failed"));
  }

  has(id: string): boolean {
    return this.#ids.has(id);
  }

  /** Returns whether the ids are recent. If they are not, it begins to fetch them. */
  refresh(): boolean {
    const { listed, runtime } = this.#parts;
    const maps = [...listed.values()].filter(({ holdsMap }) => holdsMap);
    if (maps.length === 0 || runtime.clock.now() - this.#fetchedAtMs < RECENT_MS) return true;
    this.#inBackground("fetch", () => this.#fetch(maps));
    return false;
  }

  /** If a group does not reply, the ids stay outdated, so that a caller with one of its ids keeps trying. */
  async #fetch(maps: readonly Group[]): Promise<void> {
    const groups = (await Promise.all(maps.map((map) => this.#groupsIn(map)))).flat();
    const results = await Promise.allSettled(groups.map((group) => this.#fetchGroup(group)));
    for (const result of results) if (result.status === "rejected") throw result.reason as Error;
    this.#fetchedAtMs = this.#parts.runtime.clock.now();
  }

  async #groupsIn(map: Group): Promise<ShardGroup[]> {
    const { clients, shutdown: signal } = this.#parts;
    const state = await clients.routesOf(map).controller().state({ signal, timeoutMs: CALL_TIMEOUT_MS });
    return [...groupsOf(state).values()];
  }

  async #fetchGroup(group: ShardGroup): Promise<void> {
    const client = clientOf(this.#parts, group);
    try {
      for (const { id } of await client.statusOfAll(CALL_TIMEOUT_MS)) this.#ids.add(String(id));
    } finally {
      await client.close();
    }
  }
}
