import type { Runtime } from "../runtime/index.js";
import type { ClientEnd } from "../labrpc/index.js";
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

/** What makes a consensus algorithm of the driver: the core that decides, and its messages. */
export interface Engine<Q extends RequestMessage, A extends Message, S extends ReplicaState> {
  /** Of the RPC service; also how errors call its servers. */
  readonly name: string;
  readonly wire: Wire<Q, A>;
  makeCore(options: CoreOptions): ReplicaCore<Q, A, S>;
  senderOf(message: Q): number;
  /** A message with the bytes of a snapshot that it was made without: see `Slice`. */
  filled<M extends Q | A>(message: M, data: Uint8Array): M;
}

export interface LogOptions {
  /** All servers, this one among them; peers[me] is never called. */
  readonly peers: readonly ClientEnd[];
  /** This server's place in `peers`. */
  readonly me: number;
  /** ids[i] is the id of the server behind peers[i], a whole number that is never reused. Default: i. */
  readonly ids?: readonly number[];
  /** The storage of this server: the labs' `Persister`, or a durable one. */
  readonly persister: Storage;
  readonly runtime: Runtime;
  readonly config?: Partial<ReplicaConfig>;
  /**
   * Called once if this server stops by itself: its storage failed (the cause), or an invariant does not hold. Without it the
   * error is an unhandled rejection, which ends the process.
   */
  readonly onFailure?: (error: Error) => void;
  /** Called where a follower lacks entries, up to `index`, that it had acknowledged: its data were lost. */
  readonly onFollowerDataLoss?: (server: number, index: number) => void;
  /** @deprecated Use `onFollowerDataLoss`. */
  readonly onAmnesia?: (server: number, index: number) => void;
}

export interface ReplicaOptions<
  Q extends RequestMessage,
  A extends Message,
  S extends ReplicaState,
> extends LogOptions {
  /** Watches this server from inside. */
  readonly observer?: ReplicaObserver<Q, A, S>;
}
