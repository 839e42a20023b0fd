import type {
  CommittedEntries,
  CoreOptions,
  ReplicaConfig,
  ReplicaState,
  RequestMessage,
} from "../../consensus/core/index.js";
import type { LogOracle } from "../../tools/sweep/invariants/log-oracle.js";
import type { Invariant } from "../../tools/sweep/invariant-list.js";

/** What the cluster needs of a core, besides what a driver does. */
export interface SteppedState extends ReplicaState {
  readonly electionDeadline: number;
  readonly log: CommittedEntries & { readonly lastIndex: number };
}

/** What differs from engine to engine. */
export interface SteppedEngine<Q extends RequestMessage, C> {
  readonly config: ReplicaConfig;
  makeCore(options: CoreOptions): C;
  /** The sweep's own. */
  makeOracle(servers: number, fail: (rule: Invariant, message: string) => void): LogOracle;
  /** Under these names it hears of steps, and of what leaves. */
  readonly events: readonly ["stepped", "released"] | readonly ["paxosStepped", "paxosReleased"];
  senderOf(message: Q): number;
}
