// The options from which a `Group` (group.ts) is built. A program passes only `GroupSettings`, and the node supplies
// the rest.

import type { ElectionReason, MemberOptions } from "../../../consensus/index.js";
import type { Query, WriteOp } from "../../../kvraft/internal.js";
import type { ClientEnd } from "../../../labrpc/internal.js";
import type { RaftConfig } from "../../../raft/internal.js";
import type { Runtime } from "../../../runtime/index.js";
import type { ClusterView, Guard, ServiceOptions, StateLimits, StateMachine } from "../../../service/internal.js";
import type { Step, Write } from "../../../service/internal.js";
import type { Logger } from "../../../transport/index.js";
import type { ResolvedNode } from "../../config/config.js";
import type { LogLimits } from "../../config/state-limits.js";
import type { AdmissionFilter } from "../joining/admission-filter.js";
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

/**
 * The settings of a group with a custom state machine. These come from `ServiceOptions`:
 *
 * - `isCommand` and `isQuery` validate what clients send.
 * - `rules` is a version number: that of the newest rules by which this node's state machine can apply commands.
 *   `maxRules` caps the version in use.
 */
export interface GroupSettings extends Pick<AnyOptions, "isCommand" | "isQuery" | "old" | "rules" | "maxRules"> {
  /** Overrides the node's `maxRaftState` for this group. */
  readonly maxRaftState?: number;
  /** Opens the group to clients in other processes, which may call it through any node. By default only nodes may. */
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
  /** Whether a snapshot that begins now may include this many bytes of the store's change history. */
  hasRoomForHistory(bytes: number): boolean;
  /**
   * Called before a snapshot. Returns a log compaction that takes the snapshot's place, or undefined if the snapshot
   * should go ahead. The usual reason is a nearly full disk, but a compaction that is already planned is returned too.
   */
  compactInstead(group: string): Promise<void> | undefined;
  /** Whether this node leads the group, and refuses its writes for lack of space. */
  refusesWrites(group: string): boolean;
  /** Returns by how many bytes the group can still grow on the disks of a majority, or Infinity if that is unknown. */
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
   * Whether this node must not bootstrap the group with `ids` as its first member list. That is the case if the group
   * was added to the configuration after the cluster's members had changed; see ../membership/group-starts.ts.
   */
  readonly isFenced: () => boolean;
  /** @internal Returns what the cluster waits for before it can begin, if anything. */
  readonly whyNotBegun?: () => string | undefined;
  /** @internal Tells the peers that this leader has paused the preference for other leaders. */
  readonly announcePause?: () => void;
}

/** The options that the replicated service of every group takes, whatever its state machine. */
export interface GroupServiceOptions {
  readonly maxRaftState: number;
  readonly maxPendingBytes: number;
  readonly maxSessions: number;
  readonly limits: StateLimits;
  /** Caps the cluster version, which is the version of kvraft's own formats, so that a downgrade stays possible. */
  readonly maxClusterVersion: number | undefined;
  /** The version information that the node's groups share, so that they all use one cluster version. */
  readonly clusterView: ClusterView;
}

/** The options of a group whose state machine is the built-in key/value store. */
interface StoreOptions {
  readonly kind: "kv";
  /** Authorizes the requests. */
  readonly guard: Guard<WriteOp, Query> | undefined;
  readonly audit?: AuditLog;
  readonly settings: ResolvedNode;
}

/** The options of a group with a custom state machine. */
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
  /** Which state machine the group runs, with its options. */
  readonly state: StoreOptions | CustomOptions;
}

export interface GroupListener {
  /**
   * Called once for each term in which this node campaigns or leads. `reason` is undefined if the group runs a custom
   * consensus engine.
   */
  onElection(group: string, term: number, reason?: ElectionReason): void;
  onLeader(group: string, leader: number | null, term: number): void;
  onSnapshot(group: string, index: number, bytes: number, isInstalled: boolean): void;
  onFailure(group: string, error: Error): void;
}
