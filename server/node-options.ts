import type { Disk, Runtime, Sockets } from "../runtime/index.js";
import type { Waiting } from "../service/index.js";
import type { DeprecatedNodeOptions, OpaqueOnePieceMachine } from "./deprecated.js";
import type { NodeConfig } from "./settings.js";
import type { AnyStateMachine, GroupSettings } from "./group.js";
import type { GroupWatcher } from "./observer.js";
import type { Logger, TransportLimits } from "../transport/index.js";

/** The settings of a configuration file, and what only a program can give. */
export interface NodeOptions extends NodeConfig, DeprecatedNodeOptions {
  /** Groups with a state machine of the user's, by name: the same names on every node. */
  readonly stateMachines?: Readonly<Record<string, AnyStateMachine | OpaqueOnePieceMachine>>;
  /** Settings of such groups, by name. */
  readonly groupSettings?: Readonly<Record<string, GroupSettings>>;
  /** Measure latencies, for `metrics()`. Default: true where there is an `httpPort`. */
  readonly measure?: boolean;
  /** Of pino's shape. Default: silence. */
  readonly logger?: Logger;
  readonly runtime?: Runtime;
  /** Default: the file system of this machine. */
  readonly disk?: Disk;
  /** Default: the TCP of this machine. */
  readonly sockets?: Sockets;
  readonly limits?: Partial<TransportLimits>;
  /** For tests: who watches a group from within, by its name. */
  readonly watch?: (group: string) => GroupWatcher | undefined;
}

export interface NodeEvents {
  /** A group's leader, by id, is known or has changed; null: it is not known now. */
  leader: [{ group: string; leader: number | null; term: number }];
  /** A group has a new snapshot: its own (`isInstalled` false), or the leader's. */
  snapshot: [{ group: string; index: number; bytes: number; isInstalled: boolean }];
  /** Calls of this node's own clients have had no answer for three seconds, and why. They are still being tried. */
  waiting: [{ group: string } & Waiting];
  /**
   * A group has stopped: its disk failed, its state machine threw, its data were lost. The other groups go on. As Node
   * has it, an error that nobody listens to ends the process.
   */
  error: [error: Error, group: string];
}

export interface CloseOptions {
  readonly timeoutMs?: number;
  readonly diskTimeoutMs?: number;
}
