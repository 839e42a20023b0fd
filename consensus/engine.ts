import type { Runtime } from "../runtime/index.js";
import type { ClientEnd } from "../labrpc/internal.js";
import type {
  CoreOptions,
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
  /** Returns a copy of `message` with the snapshot bytes that were read for its `Slice`. */
  filled<M extends Q | A>(message: M, data: Uint8Array): M;
}

export interface LogOptions {
  /** The endpoints of all servers, including this one. `peers[me]` is never called. */
  readonly peers: readonly ClientEnd[];
  /** This server's index in `peers`. */
  readonly me: number;
  /** `ids[i]` is the id of the server at `peers[i]`: a non-negative integer that is never reused. Defaults to `i`. */
  readonly ids?: readonly number[];
  /** The storage of this server: the labs' `Persister`, or a durable one. */
  readonly persister: Storage;
  readonly runtime: Runtime;
  readonly config?: Partial<ReplicaConfig>;
  /**
   * Called once if the server stops itself because its storage failed (see `cause`) or an invariant is broken. Without this
   * handler the error becomes an unhandled rejection, which ends the process.
   */
  readonly onFailure?: (error: Error) => void;
  /** Called on the leader when a follower has lost entries, up to `index`, that it had acknowledged. */
  readonly onFollowerDataLoss?: (server: number, index: number) => void;
  /** @deprecated Use `onFollowerDataLoss`. */
  readonly onAmnesia?: (server: number, index: number) => void;
}

export interface ReplicaOptions<
  Q extends RequestMessage,
  A extends Message,
  S extends ReplicaState,
> extends LogOptions {
  /** Receives every input and effect of this server's core, for tests and tools. */
  readonly observer?: ReplicaObserver<Q, A, S>;
}
