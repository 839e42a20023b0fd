import type { PaxosEffect, PaxosInput, PaxosState } from "../../../paxos/internal.js";
import type { RaftEffect, RaftInput, RaftState, StorageWrite, StoredState } from "../../../raft/internal.js";
import type { ReplicaStatus } from "../../../consensus/index.js";
import type { KVServerStatus } from "../../../kvraft/internal.js";
import type { Results } from "../../../service/internal.js";
import type { HistoryEvent, KvEntry, NetMessage, NetLoss } from "../../../sim/internal.js";
import type { ClusterIntervention } from "./actions.js";
import type { Fault } from "../plan/faults.js";
import type { Violation } from "../outcome.js";
import type { Mark } from "../marks.js";
import type { Operation } from "../plan/load.js";

/**
 * What can be seen of a run. Objects are live: who keeps something of a `RaftState` or a message copies it. Nothing in
 * here may be changed. Servers go by their number; an end of a link is "s0", "s1" ... for a server, "c0", "c1" ... for a
 * client.
 */
export interface ClusterEvents {
  /** A message leaves its sender; `message.id` is the `seq` of this event. */
  sent: { readonly message: NetMessage };
  /** A message, or a copy of it, reaches its receiver. A receiver that sleeps gets it when it wakes. */
  delivered: { readonly message: NetMessage };
  dropped: { readonly message: NetMessage; readonly why: NetLoss };
  /** The network makes a second copy. */
  duplicated: { readonly message: NetMessage };

  /** The process runs: it has recovered what `stored` holds. */
  started: { readonly server: number; readonly boot: number; readonly stored: StoredState; readonly tornBytes: number };
  /** The process is gone, with all it had in memory. `power`: the machine lost its power. */
  crashed: { readonly server: number; readonly boot: number; readonly power: boolean; readonly why: string };
  paused: { readonly server: number };
  resumed: { readonly server: number };
  clockChanged: { readonly server: number; readonly rate: number; readonly jumpMs: number };
  /** The server ended itself, as it does when its disk fails; a supervisor starts it again. */
  failed: { readonly server: number; readonly error: Error };
  diskHealth: { readonly server: number; readonly health: "ok" | "full" | "failed" };

  /** The core has dealt with an input. The effects are not carried out yet. */
  stepped: {
    readonly server: number;
    readonly input: RaftInput;
    readonly effects: readonly RaftEffect[];
    readonly state: RaftState;
  };
  /** A message or restore effect takes place now: what it waited for is durable, says the driver. */
  released: { readonly server: number; readonly effect: RaftEffect; readonly state: RaftState };
  /** The same two where Paxos is the engine. */
  paxosStepped: {
    readonly server: number;
    readonly input: PaxosInput;
    readonly effects: readonly PaxosEffect[];
    readonly state: PaxosState;
  };
  paxosReleased: { readonly server: number; readonly effect: PaxosEffect; readonly state: PaxosState };
  /** A write is handed to the storage. */
  writing: { readonly server: number; readonly write: StorageWrite };
  /** The storage says that the write is durable. */
  durable: { readonly server: number; readonly write: StorageWrite };

  /** The service has carried out an entry. */
  applied: {
    readonly server: number;
    readonly index: number;
    readonly term: number;
    readonly entry: KvEntry;
    readonly answers: Results;
  };
  /** `isWhole`: writes that came while its parts were taken are not in it. */
  snapshotTaken: {
    readonly server: number;
    readonly index: number;
    readonly bytes: Uint8Array;
    readonly isWhole: boolean;
  };
  snapshotRestored: { readonly server: number; readonly index: number; readonly bytes: Uint8Array };
  /** A hash of the whole state of the service after entry `index`; now and then. */
  stateHash: { readonly server: number; readonly index: number; readonly hash: number };

  /** `id` numbers all operations of the run; `process` is the history's. */
  invoked: { readonly id: number; readonly client: number; readonly process: number; readonly operation: Operation };
  returned: { readonly id: number; readonly client: number; readonly process: number; readonly end: HistoryEvent };

  /** `number`: its place in `plan.faults`. `servers`: whom it struck, where that was open. */
  faultBegan: { readonly number: number; readonly fault: Fault; readonly servers: readonly number[] };
  faultEnded: { readonly number: number; readonly fault: Fault };
  /** A person's action has taken place. */
  intervened: { readonly intervention: ClusterIntervention };
  /** A client that coordinates with others has come to a rare state. */
  reached: { readonly mark: Mark };
  phase: { readonly phase: "chaos" | "liveness" | "reading" | "settling" | "over" };
  violation: { readonly violation: Violation };
}

export type ClusterEventType = keyof ClusterEvents;

/** `seq` counts the events of a run from 1, the same whether anybody watches or not. */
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
  readonly isPaused: boolean;
  /** By server: whether messages sent there now get through. */
  readonly reaches: readonly boolean[];
}

/** The servers of a run. They may be looked at while an event is told, and while the pace of the run holds it up. */
export interface ClusterState {
  look(): readonly ServerView[];
}

/** The state of a server's core, whichever engine it has. It is live. */
export type CoreState = RaftState | PaxosState;

/** Watches a run: a function for each type of event that it cares for, or `any` for all of them. It changes nothing. */
export type ClusterObserver = { readonly [T in ClusterEventType]?: (event: ClusterEventOf<T>) => void } & {
  readonly any?: (event: ClusterEvent) => void;
  /** Called once, before the first event. */
  readonly begins?: (cluster: ClusterState) => void;
  /** Called when a server has made its core, before the first step. This is no event, and has no number. */
  readonly coreBegins?: (server: number, state: CoreState, atMs: number) => void;
};
