// Forwarding: a node passes a client's request on to another node, and relays the reply.
//
// A client asks for it by prefixing the method with "@<node id>/". Each client connection gets its own upstream
// connection to that node, whose handshake names the client. The other node therefore treats it as the client's
// connection: permissions, fair queuing and limits apply as usual, and heartbeats never wait behind it. Requests are
// passed on undecoded and are never repeated here. A node ignores the prefix on such a connection, so a request takes
// at most one hop.

import type { TimerHandle } from "../runtime/index.js";
import { RemoteError } from "../labrpc/internal.js";
import { SentRequest, type Connection } from "./connection.js";
import type { ConnectionBudget, CountedConnection } from "./limits/connection-budget.js";
import type { NodeEnd } from "./end.js";
import type { ClaimedCaller } from "./handshake.js";
import { BufferCharge } from "./limits/memory.js";
import type { Endpoint } from "./settings.js";

/** The first character of a method that is addressed to a node. */
export const ADDRESS_MARK = "@";
/**
 * An unused upstream connection closes after one to two times this long, because it counts against the other node's
 * limits.
 */
const IDLE_MS = 5000;
/** A request gives the length of its method in two bytes. */
const MAX_METHOD_BYTES = 0xff_ff;

/** Returns this node's connections to a peer, or undefined if it has no such peer. */
export type PeerOf = (nodeId: string) => NodeEnd | undefined;

/** Receives the encoded reply, an error, or null if the other node cannot be reached or is busy. */
type OnReply = (reply: Uint8Array | RemoteError | null) => void;

interface ForwardedClient {
  /** The client's identity, as this node reports it to the other node. */
  readonly claim: ClaimedCaller;
  /** The name under which the client counts against the shared limits. */
  readonly holder: string;
  /** Whether the client may use the connections that a full node reserves for operators. */
  readonly mayUseReserve: boolean;
  /**
   * Whether this node can vouch for `claim` at the moment. It cannot if the claim rests on a check that the other node
   * is unable to repeat, and this node's list of users may be stale. session.ts has the details.
   */
  readonly canVouch: () => boolean;
}

/** A client's connection from this node to another node. */
interface Upstream extends CountedConnection {
  readonly connection: Connection;
  /** Whether a request was sent since the last check for idle connections. */
  wasUsed: boolean;
}

/** Forwards the requests of one client connection. */
export class Forwarder {
  /** The requests in flight, charged to the node's memory budget. */
  readonly held: BufferCharge;
  readonly #endpoint: Endpoint;
  readonly #peerOf: PeerOf;
  readonly #client: ForwardedClient;
  readonly #budget: ConnectionBudget | undefined;
  readonly #upstreams = new Map<NodeEnd, Upstream>();
  #timer: TimerHandle | undefined;

  constructor(endpoint: Endpoint, peerOf: PeerOf, client: ForwardedClient, budget?: ConnectionBudget) {
    this.#endpoint = endpoint;
    this.#peerOf = peerOf;
    this.#client = client;
    this.#budget = budget;
    this.held = new BufferCharge(endpoint.memory);
  }

  /** Sends a request to node `nodeId`. `args` is valid only during the call. */
  send(nodeId: string, method: string, args: Uint8Array, onReply: OnReply): void {
    const { limits, runtime } = this.#endpoint;
    const { held } = this;
    const peer = this.#peerOf(nodeId);
    const methodBytes = Buffer.byteLength(method);
    const bytes = 2 + methodBytes + args.length;

    // If the request cannot be forwarded, fail at once, so that the client can try another node.
    if (peer === undefined || !peer.isResponsive) return onReply(null);
    const fits = held.bytes + bytes <= limits.maxQueuedBytes && methodBytes <= MAX_METHOD_BYTES;
    if (!fits) return onReply(null);
    if (!this.#client.canVouch()) return onReply(null);
    const upstream = this.#upstreams.get(peer) ?? this.#open(peer);
    if (upstream === undefined) return onReply(null);
    upstream.wasUsed = true;

    // Copy the request out of the client's frame: two bytes with the method's length, the method, and the arguments.
    const copy = Buffer.allocUnsafe(bytes);
    copy.writeUInt16BE(methodBytes, 0);
    copy.write(method, 2);
    copy.set(args, 2 + methodBytes);

    const onError = (error: Error): void =>
      onReply(error instanceof RemoteError ? error : new RemoteError("HANDLER_FAILED", error.message));

    // Charge the copy to the memory budget until the request settles.
    const release = (): void => held.set(held.bytes - bytes);
    if (held.bytes === 0) held.restartAge(runtime.clock.now());
    held.set(held.bytes + bytes);

    const route = copy.subarray(0, 2 + methodBytes);
    const payload = copy.subarray(2 + methodBytes);
    upstream.connection.send(new SentRequest(route, payload, onReply as (reply: unknown) => void, onError, release));
  }

  close(): void {
    if (this.#timer !== undefined) this.#endpoint.runtime.clock.clearTimeout(this.#timer);
    for (const upstream of this.#upstreams.values()) upstream.evict();
  }

  /**
   * Opens an upstream connection, or returns undefined if the budget has no room. The budget counts upstream
   * connections apart from the clients' own, which could otherwise take all the room.
   */
  #open(peer: NodeEnd): Upstream | undefined {
    const { claim, holder, mayUseReserve } = this.#client;
    const upstream: Upstream = {
      connection: peer.connectFor(claim, mayUseReserve),
      wasUsed: true,
      evict: () => {
        this.#upstreams.delete(peer);
        this.#budget?.release(upstream);
        upstream.connection.close();
      },
    };
    this.#upstreams.set(peer, upstream);
    this.#timer ??= this.#endpoint.runtime.clock.setTimeout(this.#closeIdle, IDLE_MS);

    const hasRoom = this.#budget?.admit(upstream, `forwarding ${holder}`, mayUseReserve) ?? true;
    // To make room, `admit` may have evicted this very client, whose `close` has then emptied `#upstreams`.
    const isClientOpen = this.#upstreams.has(peer);
    if (hasRoom && isClientOpen) return upstream;

    upstream.evict();
    return undefined;
  }

  readonly #closeIdle = (): void => {
    for (const upstream of this.#upstreams.values()) {
      if (!upstream.wasUsed && upstream.connection.inFlight === 0) upstream.evict();
      upstream.wasUsed = false;
    }
    const { clock } = this.#endpoint.runtime;
    this.#timer = this.#upstreams.size === 0 ? undefined : clock.setTimeout(this.#closeIdle, IDLE_MS);
  };
}
