import { integer } from "../../runtime/index.js";
import type { Caller } from "../../labrpc/index.js";
import type { Check, Entry } from "../entries.js";
import type { ServerOptions } from "./rsm.js";
import type { Results, OldFormat } from "./sessions.js";
import type { Replicated, StateLimits, StateMachine } from "../state-machine.js";
import { CLUSTER_VERSION, FIRST_RULES, type ClusterView, type Versions } from "../versions.js";

/**
 * How questions are made linearizable: "barrier" asks a majority whether this server still leads (dissertation §6.4), "log"
 * gives them an entry in the log, which costs a disk write everywhere.
 */
export type ReadMode = "barrier" | "log";

/** Says why a caller may not send something; null: it may. The leader asks. */
export interface Guard<C, Q> {
  /** False while the caller's permissions may be out of date. The server then tells it to try again. Default: true. */
  canJudge?(caller: Caller, commands?: readonly (C | null)[], queries?: readonly Q[]): boolean;
  command(caller: Caller, command: C): string | null;
  question(caller: Caller, question: Q): string | null;
}

export interface ServiceOptions<C, R, Q, A> extends ServerOptions {
  /** The name of the RPC service. Its clients must give the same one. */
  readonly name: string;
  readonly stateMachine: StateMachine<C, R, Q, A>;
  /** Default "barrier". */
  readonly readMode?: ReadMode;
  /** How many clients can write at a time; others take turns with them. Default 10,000. */
  readonly maxSessions?: number;
  /** A session that is idle for this long can be evicted. Must be equal on all servers. Default 30 s. */
  readonly sessionIdleMs?: number;
  /** How large the state may get. Default: no limits, but for those of the machine. */
  readonly limits?: StateLimits;
  /**
   * Whether the state machine can take what a client sends. A command at which `apply` throws stops all servers, so check
   * here what strangers can send. Default: everything.
   */
  readonly isCommand?: Check;
  readonly isQuery?: Check;
  /** @deprecated Use `isQuery`. */
  readonly isQuestion?: Check;
  /** Default: whoever reaches the service may send it everything. */
  readonly guard?: Guard<C, Q> | undefined;
  /**
   * The newest state machine version that this server supports. Raise it with every change to what `apply` does, and let `apply`
   * follow `context.rules`. It takes effect once all servers support it. Default 1.
   */
  readonly rules?: number;
  /** Holds the state machine version at this value or below, so that a server can go back to older code. */
  readonly maxRules?: number | undefined;
  /** Holds the cluster version at this value or below, so that a server can go back to an older release. */
  readonly maxClusterVersion?: number | undefined;
  /** Given by a node whose groups share one cluster version. */
  readonly clusterView?: ClusterView;
  readonly old?: OldFormat<C>;
  /** Puts something around the replicated state that watches it: every call must go through unchanged. */
  readonly watch?: (state: Replicated<Entry<C>, Results>) => Replicated<Entry<C>, Results>;
}

/** Returns the highest versions that a server supports and is allowed to use. @throws InvalidArgumentError */
export function maxVersionsOf(options: Pick<ServiceOptions<never, never, never, never>, VersionOption>): Versions {
  const { rules = FIRST_RULES, maxRules = rules, maxClusterVersion = CLUSTER_VERSION } = options;
  for (const [name, value] of Object.entries({ rules, maxRules, maxClusterVersion })) integer(1)(value, name);
  return { cluster: Math.min(maxClusterVersion, CLUSTER_VERSION), rules: Math.min(maxRules, rules) };
}

type VersionOption = "rules" | "maxRules" | "maxClusterVersion";
