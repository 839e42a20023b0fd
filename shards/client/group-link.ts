// A client's link to one replicated group of a sharded store. The router and the mover each keep one per group.

import { ignoreExpected, Internal } from "../../runtime/index.js";
import { BatcherPool, Client, type ChangingServers, type ClientOptions } from "../../service/internal.js";
import { KV_SERVICE, sizeOf } from "../../kvraft/internal.js";
import type { ShardGroup } from "../config.js";
import type { GroupEnds, ShardOptions } from "../options.js";

export type LinkOptions = Pick<ShardOptions, "endsOf" | "runtime" | "maxBytes" | "onWaiting">;

/** A client of one group, whose commands and results are those of protocol.ts. */
export type GroupClient = Client<unknown, unknown, unknown>;

/**
 * The number of request batchers per group. A process's calls are spread over all groups, so more would make batches
 * too small.
 */
const BATCHERS = 2;

/** The connections and sessions of one process at one group. Its calls survive a change of the group's addresses. */
export class GroupLink {
  readonly pool: BatcherPool;
  /** Called after the group was restored from a backup. */
  onRestored: (() => void) | undefined;
  /** Called when the last connection to the group is lost. */
  onDisconnected: (() => void) | undefined;
  #group: ShardGroup;
  #ends: GroupEnds;
  readonly #options: LinkOptions;
  readonly #clientOptions: ClientOptions;

  constructor(group: ShardGroup, options: LinkOptions) {
    const { runtime, maxBytes, onWaiting } = options;
    this.#group = group;
    this.#options = options;
    this.#ends = options.endsOf(group);
    const servers = Object.assign([...this.#ends], { ids: (this.#ends as Partial<ChangingServers>).ids });
    this.#clientOptions = { name: KV_SERVICE, servers, runtime, sizeOf };
    this.pool = new BatcherPool({ ...this.#clientOptions, ...(maxBytes && { maxBytes }), onWaiting }, BATCHERS);
    this.#follow(this.#ends);
  }

  get name(): string {
    return this.#group.name;
  }

  /** Creates a client whose commands keep their order. It needs no closing. */
  newClient(): GroupClient {
    return new Client(this.#clientOptions, { pool: this.pool });
  }

  /**
   * Takes the group's addresses from a newer map. If the store `isRestored` from a backup, the link connects anew even
   * to the same addresses, because the old connection ignores those whose members have been removed.
   */
  update(group: ShardGroup, isRestored = false): void {
    if (!isRestored && JSON.stringify(group) === JSON.stringify(this.#group)) return;
    const old = this.#ends;
    this.#group = group;
    this.pool.servers = this.#ends = this.#options.endsOf(group);
    this.#follow(this.#ends);
    // Another group may have taken the name. It would not know this client's sessions, so the next writes would fail
    // with an unknown outcome. They get new sessions instead.
    this.pool.retireSessions();
    old.close?.().catch(ignoreExpected);
  }

  /** Ends the sessions, if the group replies, and closes the connections. No call may be pending. */
  async close(endsSessions = true): Promise<void> {
    await this.pool.close(endsSessions).catch(ignoreExpected);
    await this.#ends.close?.();
  }

  #follow(ends: GroupEnds): void {
    (ends as Partial<ChangingServers>).onChange?.((changed) => {
      if (this.#ends === ends) this.pool.servers = changed;
    });
    ends[Internal.onDisconnected]?.(() => {
      // A write that first needs a session is not sent until the group replies. So it is not in doubt if the group
      // never returns.
      this.pool.retireSessions();
      this.onDisconnected?.();
    });
    ends[Internal.onRestored]?.(() => {
      this.pool.retireSessions();
      this.onRestored?.();
    });
  }
}
