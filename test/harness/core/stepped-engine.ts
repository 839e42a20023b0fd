import type {
  CommittedEntries,
  CoreOptions,
  ReplicaConfig,
  ReplicaState,
  RequestMessage,
} from "../../../consensus/core/index.js";
import type { Invariant } from "../../../tools/sweep/invariant-list.js";
import type { LogOracle } from "../../../tools/sweep/invariants/log-oracle.js";

/** What the cluster needs of a core, besides what a driver does. */
export interface SteppedState extends ReplicaState {
  readonly electionDeadline: number;
  readonly log: CommittedEntries & { readonly lastIndex: number };
}

/** What differs from engine to engine. */
export interface SteppedEngine<Q extends RequestMessage, C> {
  readonly config: ReplicaConfig;
  makeCore(options: CoreOptions): C;
  /** Creates the same oracle that the sweep uses for this engine. */
  makeOracle(servers: number, fail: (rule: Invariant, message: string) => void): LogOracle;
  /** The names of the oracle's events for a step and for a released effect. */
  readonly events: readonly ["stepped", "released"] | readonly ["paxosStepped", "paxosReleased"];
  senderOf(message: Q): number;
}
