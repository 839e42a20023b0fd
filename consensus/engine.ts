// The parts with which the driver (driver.ts) starts a server: an `Engine`, which is Raft or Multi-Paxos, and the
// options of `makeRaft` and `makePaxos`.

import type { Runtime } from "../runtime/index.js";
import type { ClientEnd } from "../labrpc/internal.js";
import type {
  CoreOptions,
  Entry,
  Member,
  Message,
  ReplicaConfig,
  ReplicaCore,
  ReplicaState,
  RequestMessage,
  Wire,
} from "./core/index.js";
import type { ReplicaObserver } from "./observer.js";
import type { Storage } from "../storage/index.js";

/** A consensus algorithm that the driver can run: its deterministic core and its wire format. */
export interface Engine<Q extends RequestMessage, A extends Message, S extends ReplicaState> {
  /** The name of the RPC service. Error messages use it too. */
  readonly name: string;
  readonly wire: Wire<Q, A>;
  makeCore(options: CoreOptions): ReplicaCore<Q, A, S>;
  senderOf(message: Q): number;
  /** Returns a copy of a message that carries a snapshot chunk, filled with the chunk's bytes from disk. */
  filled<M extends Q | A>(message: M, data: Uint8Array): M;
  /** @internal Returns the entries that a message asks its recipient to store, or null if there are none. */
  entriesIn?(message: Q | A): EntryRun | null;
  /** @internal Returns a copy of `message` with `entries` in place of those that `entriesIn` returns. */
  withEntries?<M extends Q | A>(message: M, entries: readonly Entry[]): M;
}

/** Consecutive entries of a log. */
export interface EntryRun {
  readonly firstIndex: number;
  readonly entries: readonly Entry[];
}

/** The options that let the members of a log change. */
export interface MemberOptions {
  /**
   * Returns the endpoint of a member, or undefined if there is none yet. It replaces the endpoints in `peers`, and
   * makes this server answer servers that it does not know. The endpoint must reach only the given incarnation, because
   * a server that has lost its storage must not vote in its former place. The address is "" for the first members and
   * for unknown servers.
   */
  readonly endOf?: ((member: Member) => ClientEnd | undefined) | undefined;
  /**
   * Names this server's storage. The server campaigns only if its log names it with this incarnation. Default "": any.
   */
  readonly incarnation?: string | undefined;
  /**
   * True for a server that is not one of the first members. It starts with no members, and waits until a leader adds it
   * with its `incarnation`. Give the same value at every start from the same storage. An owner that decides only after
   * the start gives a function: the server then starts with `peers` as its members, and asks whenever it might
   * campaign.
   */
  readonly isJoining?: boolean | (() => boolean) | undefined;
}

export interface LogOptions extends MemberOptions {
  /** The endpoints of the first members, including this one. `peers[me]` is never called. */
  readonly peers: readonly ClientEnd[];
  /** This server's index in `peers`. */
  readonly me: number;
  /** `ids[i]` is the id of the server at `peers[i]`: a non-negative integer. Defaults to `i`. */
  readonly ids?: readonly number[];
  /** The storage of this server: the labs' `Persister`, or a durable one. */
  readonly persister: Storage;
  /** The clock and the randomness: those of `simulate`, or `realRuntime()`. */
  readonly runtime: Runtime;
  /** Timeouts and other settings of the consensus. */
  readonly config?: Partial<ReplicaConfig>;
  /**
   * Called once if the server stops itself because its storage failed (see `cause`) or an invariant is broken. Without
   * this handler the error becomes an unhandled rejection, which ends the process.
   */
  readonly onFailure?: (error: Error) => void;
  /** Called on the leader when a follower has lost entries, up to `index`, that it had acknowledged. */
  readonly onFollowerDataLoss?: (server: number, index: number) => void;
  /** @deprecated Use `onFollowerDataLoss`. */
  readonly onAmnesia?: (server: number, index: number) => void;
  /** @internal Whether all servers understand a checksum in the messages of a snapshot. Default: no. */
  readonly sendsChecksums?: () => boolean;
  /**
   * @internal Called when the snapshot up to `index` from `server` has arrived with a wrong checksum. It is transferred
   * again.
   */
  readonly onBadSnapshot?: (server: number, index: number) => void;
  /** @internal Backpressure: while this returns true, messages with entries wait. Heartbeats and votes do not. */
  readonly isFull?: () => boolean;
  /**
   * @internal The most compacted entries to retain for a follower that is away. Each takes heap, even if its data is on
   * disk.
   */
  readonly maxLogEntries?: number | undefined;
}

export interface ReplicaOptions<
  Q extends RequestMessage,
  A extends Message,
  S extends ReplicaState,
> extends LogOptions {
  /** Receives every input and effect of this server's core, for tests and tools. */
  readonly observer?: ReplicaObserver<Q, A, S>;
}
