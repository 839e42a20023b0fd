// The public options and events of a node, as `startNode` and `KvNode` have them.

import type { Front, FrontOptions } from "../../etcd/index.js";
import type { Disk, Runtime, Sockets } from "../../runtime/index.js";
import type { StateMachine, Waiting } from "../../service/internal.js";
import type { Logger, TransportLimits } from "../../transport/index.js";
import type { NodeConfig } from "../config/settings.js";
import type { GroupSettings } from "./group/group.js";
import type { GroupWatcher } from "./group/observer.js";

/** The settings of a configuration file, plus the options that only a program can pass. */
export interface NodeOptions extends NodeConfig {
  /** The groups with a custom state machine, by name. Every node needs the same names. */
  // eslint-disable-next-line typescript/no-explicit-any -- each group has its own types, which only its user knows
  readonly stateMachines?: Readonly<Record<string, StateMachine<any, any, any, any>>>;
  /** The settings of the groups in `stateMachines`, by name. */
  readonly groupSettings?: Readonly<Record<string, GroupSettings>>;
  /** Whether to measure latencies for `metrics()`. The default is true if `httpPort` or `etcdPort` is set. */
  readonly measure?: boolean;
  /** A pino-compatible logger. By default nothing is logged. */
  readonly logger?: Logger;
  /** The clock and the randomness. The default is the real ones, and a simulation passes its own. */
  readonly runtime?: Runtime;
  /** The disk implementation. The default is the real file system. */
  readonly disk?: Disk;
  /** The socket implementation. The default is real TCP. */
  readonly sockets?: Sockets;
  /** The size limits and timeouts of the TCP transport. */
  readonly limits?: Partial<TransportLimits>;
  /** @internal For tests: returns hooks into the storage, engine and state machine of the named group. */
  readonly watch?: (group: string) => GroupWatcher | undefined;
  /**
   * @internal For the simulator: the bytes of committed entries, and the largest snapshot, that a group keeps in
   * memory.
   */
  readonly logMemoryBytes?: number | undefined;
  /** @internal For `kvraft cluster --shard-groups`: writes and watches wait until their group is sharded. */
  readonly awaitsShards?: boolean | undefined;
  /**
   * @internal For `kvraft cluster`: the program that starts this node updates `nodes` and `join` whenever the members
   * change, so a single node may grow without a restart.
   */
  readonly isManaged?: boolean | undefined;
  /** @internal For the simulator, which can neither load a module nor run an HTTP/2 server. */
  readonly openEtcdFront?: (options: FrontOptions) => Promise<Front>;
}

/** The events that a `KvNode` emits, with the arguments of their listeners. */
export interface NodeEvents {
  /** A group's leader has changed. `leader` is its node id, or null while no leader is known. */
  leader: [{ group: string; leader: number | null; term: number }];
  /** A group has a new snapshot: its own (`isInstalled` false), or the leader's. */
  snapshot: [{ group: string; index: number; bytes: number; isInstalled: boolean }];
  /**
   * Calls of this node's own clients have had no reply for three seconds. The event has the reason; the calls are still
   * retried.
   */
  waiting: [{ group: string } & Waiting];
  /** The node is no longer a member of the cluster, and closes by itself. `reason` says so in words. */
  removed: [{ reason: string }];
  /**
   * A group has stopped because its disk failed, its state machine threw or its data were lost. Other groups keep
   * running. As usual in Node.js, an "error" event without a listener crashes the process.
   */
  error: [error: Error, group: string];
}

/**
 * How long a closing node waits, in ms: `timeoutMs` for the leadership transfer and requests, `diskTimeoutMs` for the
 * disk.
 */
export interface CloseOptions {
  readonly timeoutMs?: number;
  readonly diskTimeoutMs?: number;
}
