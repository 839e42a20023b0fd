import type { MemberOptions } from "../../consensus/index.js";
import type { Query, WriteOp } from "../../kvraft/internal.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import type { RaftConfig } from "../../raft/internal.js";
import type { Disk, Runtime } from "../../runtime/index.js";
import type { ClusterView, Guard, ServiceOptions, StateLimits, StateMachine } from "../../service/internal.js";
import type { LogWitness } from "../../storage/index.js";
import type { Logger } from "../../transport/index.js";
import type { LogLimits } from "../config/state-limits.js";
import type { AdmissionFilter } from "../identity/admission.js";
import type { GroupObserver, GroupWatcher } from "../monitoring/observer.js";
import type { Engine } from "./engines.js";

/** A custom state machine with any types. */
// eslint-disable-next-line typescript/no-explicit-any -- each group has its own types, which only its user knows
export type AnyStateMachine = StateMachine<any, any, any, any>;

// eslint-disable-next-line typescript/no-explicit-any -- as above
type AnyOptions = ServiceOptions<any, any, any, any>;

/** The settings of a group with a custom state machine. */
export interface GroupSettings extends Pick<
  AnyOptions,
  "isCommand" | "isQuery" | "isQuestion" | "old" | "rules" | "maxRules"
> {
  /** Overrides the node's `maxRaftState` for this group. */
  readonly maxRaftState?: number;
  /** Lets clients in other processes call the group, through any node. By default only the nodes may call it. */
  readonly isOpen?: boolean;
}

export interface GroupOptions {
  readonly name: string;
  /** The ids of the first members, in ascending order. */
  readonly ids: readonly number[];
  readonly myid: number;
  /** The RPC endpoint of each peer, by id. */
  readonly ends: Pick<ReadonlyMap<number, ClientEnd>, "get">;
  readonly members: MemberOptions;
  readonly runtime: Runtime;
  readonly engine: Engine;
  readonly config: Partial<RaftConfig> & { readonly electionTimeoutMaxMs: number };
  readonly maxRaftState: number;
  readonly maxPendingBytes: number;
  /** The maximum size of a message between nodes. */
  readonly maxFrameBytes: number;
  readonly maxSessions: number;
  readonly maxWatches: number | undefined;
  readonly limits: StateLimits;
  readonly logLimits: LogLimits;
  readonly maxClusterVersion: number | undefined;
  readonly clusterView: ClusterView;
  /** The group's directory, or null to keep everything in memory. */
  readonly dir: string | null;
  /** Records the newest log file outside the group's directory, so that the loss of that file is detected. */
  readonly witness: LogWitness;
  readonly disk: Disk;
  /** The custom state machine, or undefined for a key/value group. */
  readonly stateMachine: AnyStateMachine | undefined;
  /** Authorizes the requests to a key/value group. */
  readonly guard?: Guard<WriteOp, Query> | undefined;
  /** The group's own settings. Only a group with a custom state machine has them. */
  readonly settings?: GroupSettings | undefined;
  readonly observer: GroupObserver | undefined;
  /** Hooks around the group's storage, state machine and engine. The default ones measure latencies for `observer`. */
  readonly watcher: GroupWatcher | undefined;
  /** Filters the consensus messages between this node and its peers. */
  readonly admission: AdmissionFilter;
  /** Whether the group must not begin with `ids`; see group-starts.ts. */
  readonly isFenced?: () => boolean;
  readonly logger: Logger;
  readonly listener: GroupListener;
}

export interface GroupListener {
  onElection(group: string, term: number): void;
  onLeader(group: string, leader: number | null, term: number): void;
  onSnapshot(group: string, index: number, bytes: number, isInstalled: boolean): void;
  onFailure(group: string, error: Error): void;
}
