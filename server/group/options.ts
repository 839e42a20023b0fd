// The options from which a `Group` (group.ts) is built. A program passes only `GroupSettings`, and the node supplies
// the rest.

import type { ElectionReason, MemberOptions } from "../../consensus/index.js";
import type { Query, WriteOp } from "../../kvraft/internal.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import type { RaftConfig } from "../../raft/internal.js";
import type { Runtime } from "../../runtime/index.js";
import type { ClusterView, Guard, ServiceOptions, StateLimits, StateMachine } from "../../service/internal.js";
import type { Step, Write } from "../../service/internal.js";
import type { Logger } from "../../transport/index.js";
import type { ResolvedNode } from "../config/config.js";
import type { LogLimits } from "../config/state-limits.js";
import type { AdmissionFilter } from "../identity/admission.js";
import type { AuditLog } from "../audit/audit-log.js";
import type { GroupObserver, GroupWatcher } from "./observer.js";
import type { Engine } from "./engines.js";
import type { IntegritySettings } from "./integrity.js";
import type { GroupStorage } from "./storage.js";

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
  /**
   * Returns whether a command adds nothing to the state, like a delete. While the disk is full, only such commands are
   * accepted.
   */
  // eslint-disable-next-line typescript/no-explicit-any -- as above
  readonly addsNoData?: (command: any) => boolean;
}

/** A group's interface to its node's disk space; see ../space/. */
export interface GroupSpaceGate {
  /** Returns the middleware step that refuses writes while the disk is full, except those that add no data. */
  stepFor<C>(group: string, addsNoData: (command: C) => boolean): Step<Write<C>> | undefined;
  hasRoomForHistory(bytes: number): boolean;
  /** Returns the compaction that replaces a plain snapshot, if there is one. A disk with room can have one too. */
  compactIfTight(group: string): Promise<void> | undefined;
  refusesWrites(group: string): boolean;
  roomFor(group: string): number;
}

/** The consensus engine of a group, and its limits. */
export interface GroupEngineOptions {
  readonly engine: Engine;
  readonly config: Partial<RaftConfig> & { readonly electionTimeoutMaxMs: number };
  readonly logLimits: LogLimits;
  /** The maximum size of a message between nodes. */
  readonly maxFrameBytes: number;
}

/** The members of a group, and the means to reach them. */
export interface GroupPeerOptions {
  /** The ids of the first members, in ascending order. */
  readonly ids: readonly number[];
  readonly myid: number;
  /** The RPC endpoint of each peer, by id. */
  readonly ends: Pick<ReadonlyMap<number, ClientEnd>, "get">;
  readonly members: MemberOptions;
  /** Filters the consensus messages between this node and its peers. */
  readonly admission: AdmissionFilter;
  /**
   * Whether the group must not begin with `ids` as its members, because it was added to the cluster later; see
   * ../membership/group-starts.ts.
   */
  readonly isFenced: () => boolean;
  /** @internal Tells the peers that this leader has paused the preference for other leaders. */
  readonly announcePause?: () => void;
}

/** The options that the replicated service of every group takes, whatever its state machine. */
export interface GroupServiceOptions {
  readonly maxRaftState: number;
  readonly maxPendingBytes: number;
  readonly maxSessions: number;
  readonly limits: StateLimits;
  readonly maxClusterVersion: number | undefined;
  readonly clusterView: ClusterView;
}

/** The state of a key/value group. */
interface StoreOptions {
  readonly kind: "kv";
  /** Authorizes the requests. */
  readonly guard: Guard<WriteOp, Query> | undefined;
  readonly audit?: AuditLog;
  readonly settings: ResolvedNode;
}

/** The state of a group with a custom state machine. */
interface CustomOptions {
  readonly kind: "custom";
  readonly stateMachine: AnyStateMachine;
  readonly settings: GroupSettings;
}

export interface GroupOptions {
  readonly name: string;
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly listener: GroupListener;
  readonly observer: GroupObserver | undefined;
  /** Hooks around the group's storage, state machine and engine. The default ones measure latencies for `observer`. */
  readonly watcher: GroupWatcher | undefined;
  /** The open storage, which the group closes, or null to keep everything in memory. */
  readonly storage: GroupStorage | null;
  /** Admits writes by the disk space that is left. */
  readonly space: GroupSpaceGate;
  readonly consensus: GroupEngineOptions;
  readonly peers: GroupPeerOptions;
  readonly service: GroupServiceOptions;
  readonly integrity: IntegritySettings;
  readonly state: StoreOptions | CustomOptions;
}

export interface GroupListener {
  /** An engine that a program has written itself gives no reason. */
  onElection(group: string, term: number, reason?: ElectionReason): void;
  onLeader(group: string, leader: number | null, term: number): void;
  onSnapshot(group: string, index: number, bytes: number, isInstalled: boolean): void;
  onFailure(group: string, error: Error): void;
}
