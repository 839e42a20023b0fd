// The connections with which the dashboard and `kvraft status` poll the shard groups of a sharded store, which are the
// clusters that hold its shards.

import { getOrMake, type Clock, type TimerHandle } from "../../runtime/index.js";
import type { ShardGroup } from "../../shards/internal.js";
import type { Sample } from "../protocol/status.js";

interface StatusClient {
  statusOfAll(timeoutMs: number): Promise<Sample[]>;
  close(): Promise<void>;
}

interface OpenClient {
  readonly client: StatusClient;
  timer?: TimerHandle;
}

const IDLE_MS = 30_000;

/**
 * Keeps a client for each shard group that is being polled, because every new connection is a login in that group's
 * audit log.
 */
export class GroupClients {
  readonly #connectTo: (group: ShardGroup) => StatusClient;
  readonly #clock: Clock;
  readonly #open = new Map<string, OpenClient>();

  constructor(connectTo: (group: ShardGroup) => StatusClient, clock: Clock) {
    this.#connectTo = connectTo;
    this.#clock = clock;
  }

  /** Returns the status of each node of a group. @throws KvraftError if it reaches none. */
  async samplesOf(group: ShardGroup, timeoutMs: number): Promise<Sample[]> {
    const key = JSON.stringify(group);
    const open = getOrMake(this.#open, key, (): OpenClient => ({ client: this.#connectTo(group) }));
    if (open.timer !== undefined) this.#clock.clearTimeout(open.timer);
    open.timer = this.#clock.setTimeout(() => void this.#close(key), timeoutMs + IDLE_MS);
    return await open.client.statusOfAll(timeoutMs);
  }

  async close(): Promise<void> {
    await Promise.all(Array.from(this.#open.keys(), (key) => this.#close(key)));
  }

  async #close(key: string): Promise<void> {
    const open = this.#open.get(key);
    this.#open.delete(key);
    if (open?.timer !== undefined) this.#clock.clearTimeout(open.timer);
    await open?.client.close();
  }
}
