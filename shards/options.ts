// The options that the clients and the controller of a sharded store share: how to reach the shard map and the groups.

import { checkOptions, Internal, mustBe, number, type Runtime } from "../runtime/index.js";
import type { ClientEnd } from "../labrpc/internal.js";
import type { ClerkOptions } from "../kvraft/internal.js";
import type { ShardGroup } from "./config.js";
import type { ShardOf } from "./folders.js";
import type { Clerk } from "../kvraft/internal.js";

/**
 * The RPC endpoints of a group's servers. If the list has a `close` method, it is called when they are no longer
 * needed.
 */
export type GroupEnds = readonly ClientEnd[] & {
  close?(): Promise<void>;
  /**
   * @internal Registers a function to call after the group was restored from a backup, and so has lost its sessions.
   */
  [Internal.onRestored]?(listener: () => void): void;
  /** @internal Registers a function to call when the last connection to the group is lost. */
  [Internal.onDisconnected]?(listener: () => void): void;
};

/** The options of `makeShardClerk` and `ShardController`. */
export interface ShardOptions extends Pick<ClerkOptions, "maxBytes" | "onWaiting"> {
  /** A client of the store that holds the shard map. Its creator must close it. */
  readonly map: Clerk;
  /**
   * Returns the endpoints of a group. It is called when the group is first needed, and again if its addresses change.
   */
  endsOf(group: ShardGroup): GroupEnds;
  readonly runtime: Runtime;
  /** Chooses the shard of a folder. All servers and clients of a store must use the same function. Default: FNV-1a. */
  readonly shardOf?: ShardOf | undefined;
  /**
   * How long a write waits for the reply of a group that has left the store. It then fails with `GroupLeftError`,
   * because only that group knows whether the write was applied. Default: 30,000.
   */
  readonly inDoubtMs?: number | undefined;
}

/**
 * A group that has left may be switched off after this time. By then its clients have their replies, or have stopped
 * waiting for them (`inDoubtMs`).
 */
export const LEAVE_GRACE_MS = 30_000;

/** @throws InvalidArgumentError */
export function checkShardOptions(call: string, options: ShardOptions): void {
  checkOptions(call, options, ["map", "endsOf", "runtime", "shardOf", "inDoubtMs", "maxBytes", "onWaiting"]);
  if (typeof options?.map?.list !== "function") {
    throw mustBe("map", "a clerk of the store with the shard map", options?.map);
  }
  if (typeof options.endsOf !== "function") throw mustBe("endsOf", "a function", undefined);
  if (options.inDoubtMs !== undefined) number(0, Infinity)(options.inDoubtMs, "inDoubtMs");
}
