import type { Message, PersistEffect, ReplicaEffect, RequestMessage } from "../../../consensus/core/index.js";
import type { RaftCore, Reply, Request } from "../../../raft/core/index.js";
import type { Persister } from "../../../storage/index.js";
import type { Packet } from "./core-packets.js";

export type Gated<Q extends RequestMessage = Request, A extends Message = Reply> = Extract<
  ReplicaEffect<Q, A>,
  { after: number }
>;

/** One server of an `EngineCluster`. */
export interface CoreNode<C = RaftCore, Q extends RequestMessage = Request, A extends Message = Reply> {
  core: C | null;
  /** Counts the starts of this server. */
  life: number;
  disk: Persister;
  isDiskHeld: boolean;
  writes: PersistEffect[];
  gated: Gated<Q, A>[];
  readonly open: Map<number, Packet<Q | A>>;
  appliedIndex: number;
}

/** One event that an observer of an `EngineCluster` receives. */
export type Sight<Q extends RequestMessage = Request, A extends Message = Reply> =
  | { readonly type: "arrives"; readonly packet: Packet<Q | A> }
  /** An effect when the core emits it, before any wait for durability. */
  | { readonly type: "effect"; readonly effect: ReplicaEffect<Q, A> };
