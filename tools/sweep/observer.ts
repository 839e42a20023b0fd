// The events of a simulated run, and the interface through which invariant checkers, coverage counters and visualizers
// observe them. cluster/hub.ts delivers them.

import type { PaxosEffect, PaxosInput, PaxosState } from "../../paxos/internal.js";
import type { RaftEffect, RaftInput, RaftState, StorageWrite, StoredState } from "../../raft/internal.js";
import type { MemberList, ReplicaStatus } from "../../consensus/index.js";
import type { KVServerStatus } from "../../kvraft/internal.js";
import type { Results } from "../../service/internal.js";
import type { HistoryEvent, KvEntry, NetMessage, NetLoss } from "../../sim/internal.js";
import type { ClusterIntervention } from "./plan/actions.js";
import type { Fault } from "./plan/faults.js";
import type { MemberChange } from "./plan/members.js";
import type { Violation } from "./outcome.js";
import type { Mark } from "./marks.js";
import type { Operation } from "./plan/load.js";

/**
 * The observable events of a run. Their objects are live: an observer must not modify them, and must copy whatever it
 * keeps of a `RaftState` or a message. Servers are identified by number. The ends of links are "s0", "s1" ... for
 * servers, and "c0", "c1" ... for clients.
 */
export interface ClusterEvents {
  /** A message leaves its sender; `message.id` is the `seq` of this event. */
  sent: { readonly message: NetMessage };
  /** A message, or a duplicate of it, reaches its receiver. A paused receiver gets it when it resumes. */
  delivered: { readonly message: NetMessage };
  dropped: { readonly message: NetMessage; readonly why: NetLoss };
  /** The network makes a second copy. */
  duplicated: { readonly message: NetMessage };

  /** The process has started, and has recovered the state in `stored`. */
  started: { readonly server: number; readonly boot: number; readonly stored: StoredState; readonly tornBytes: number };
  /** The process is gone, with all it had in memory. `power`: the machine lost its power. */
  crashed: { readonly server: number; readonly boot: number; readonly power: boolean; readonly why: string };
  /** The server is down and has lost its disk, which ends `incarnation`. It starts again as a new, empty server. */
  wiped: { readonly server: number; readonly incarnation: string };
  paused: { readonly server: number };
  resumed: { readonly server: number };
  clockChanged: { readonly server: number; readonly rate: number; readonly jumpMs: number };
  /** The server ended itself, as it does when its disk fails; a supervisor starts it again. */
  failed: { readonly server: number; readonly error: Error };
  diskHealth: { readonly server: number; readonly health: "ok" | "full" | "failed" };

  /** The core has processed an input. Its effects have not been executed yet. */
  stepped: {
    readonly server: number;
    readonly input: RaftInput;
    readonly effects: readonly RaftEffect[];
    readonly state: RaftState;
  };
  /** A message or restore effect is executed, because the driver considers the writes that it waited for durable. */
  released: { readonly server: number; readonly effect: RaftEffect; readonly state: RaftState };
  /** The Paxos counterparts of `stepped` and `released`. */
  paxosStepped: {
    readonly server: number;
    readonly input: PaxosInput;
    readonly effects: readonly PaxosEffect[];
    readonly state: PaxosState;
  };
  paxosReleased: { readonly server: number; readonly effect: PaxosEffect; readonly state: PaxosState };
  /** A write is handed to the storage. */
  writing: { readonly server: number; readonly write: StorageWrite };
  /** The storage reports that the write is durable. */
  durable: { readonly server: number; readonly write: StorageWrite };

  /** The service has applied an entry. */
  applied: {
    readonly server: number;
    readonly index: number;
    readonly term: number;
    readonly entry: KvEntry;
    readonly answers: Results;
    /**
     * When the first server began to apply it. It is set only if the plan makes the apply loop pause within entries.
     */
    readonly begunAtMs?: number | undefined;
  };
  /** `isWhole` is true if no write that was applied while the chunks were taken leaked into the snapshot. */
  snapshotTaken: {
    readonly server: number;
    readonly index: number;
    readonly bytes: Uint8Array;
    /** The state that all replicas must agree on, if that is less than the whole snapshot. */
    readonly stateBytes?: Uint8Array | undefined;
    readonly isWhole: boolean;
  };
  snapshotRestored: { readonly server: number; readonly index: number; readonly bytes: Uint8Array };
  /** A periodic hash of the service's full state, after entry `index`. */
  stateHash: { readonly server: number; readonly index: number; readonly hash: number };

  /** `id` numbers all operations of the run; `process` is the caller's number in the linearizability history. */
  invoked: { readonly id: number; readonly client: number; readonly process: number; readonly operation: Operation };
  returned: { readonly id: number; readonly client: number; readonly process: number; readonly end: HistoryEvent };

  /** `number` is the fault's index in `plan.faults`. `servers` are its targets, if the plan left them open. */
  faultBegan: { readonly number: number; readonly fault: Fault; readonly servers: readonly number[] };
  faultEnded: { readonly number: number; readonly fault: Fault };
  /** The operator has made a change. Its `server` is never null. */
  changeRequested: { readonly change: MemberChange };
  /** A server has started, or its members have changed. It is emitted only if the plan has `members`. */
  membersChanged: { readonly server: number; readonly latest: MemberList; readonly committed: MemberList };
  /** A user's action has been applied. */
  intervened: { readonly intervention: ClusterIntervention };
  /** The run has reached a mark: a rare state that is counted for coverage. */
  reached: { readonly mark: Mark };
  /** A step of a sharded store, or a fault in one of its other groups or in a proxy, in words. */
  noted: { readonly text: string };
  phase: { readonly phase: "chaos" | "liveness" | "reading" | "settling" | "over" };
  violation: { readonly violation: Violation };
}

export type ClusterEventType = keyof ClusterEvents;

/** `seq` numbers the events of a run from 1, whether or not the run is observed. */
export type ClusterEventOf<T extends ClusterEventType> = ClusterEvents[T] & {
  readonly type: T;
  readonly seq: number;
  readonly atMs: number;
};

export type ClusterEvent = { [T in ClusterEventType]: ClusterEventOf<T> }[ClusterEventType];

/** One server at one moment, as plain data. */
export interface ServerView {
  /** Null while the server is down, as is `store`. */
  readonly log: ReplicaStatus | null;
  readonly store: KVServerStatus | null;
  /** The value of the key given to `look` in this server's own store, if the key is there. */
  readonly value?: string | Uint8Array | undefined;
  readonly isPaused: boolean;
  /** By server: whether messages sent there now get through. */
  readonly reaches: readonly boolean[];
}

/**
 * The servers of a run. They may be inspected during an event callback, and while the option `pace` of `runPlan` pauses
 * the run.
 */
export interface ClusterState {
  look(key?: string): readonly ServerView[];
}

/** The state of a server's core, whichever engine it has. It is live. */
export type CoreState = RaftState | PaxosState;

/** A read-only observer of a run, with a callback per event type of interest, or `any` for all of them. */
export type ClusterObserver = { readonly [T in ClusterEventType]?: (event: ClusterEventOf<T>) => void } & {
  readonly any?: (event: ClusterEvent) => void;
  /** Called once, before the first event. */
  readonly begins?: (cluster: ClusterState) => void;
  /** Called when a server has made its core, before the first step. This is no event, and has no number. */
  readonly coreBegins?: (server: number, state: CoreState, atMs: number) => void;
};
