// One incoming connection of a server (server.ts). It runs the server's side of the handshake (handshake.ts), which
// checks the caller's cluster and credentials, and then hands each request to requests.ts. It is unrelated to the
// client sessions with which a service recognizes retries.
//
// The handshake compares three ids of the cluster (instance.ts):
//
//   clusterId         its configured name
//   clusterIdentity   a random id from its first start, which tells apart clusters of the same name
//   instanceId        an id that changes with each restore from a backup, which tells the copy from the original

import type { Socket, TimerHandle } from "../runtime/index.js";
import type { Caller, Services } from "../labrpc/internal.js";
import {
  authMethodsFor,
  claimFor,
  clientNamesOf,
  isCurrent,
  refusalOrRetry,
  type AuthMethod,
  type AuthPolicy,
} from "./auth/auth-policy.js";
import type { Chain } from "./auth/authorities.js";
import { Channel, type ChannelOwner } from "./framing/channel.js";
import type { ConnectionBudget, CountedConnection } from "./limits/connection-budget.js";
import { DisconnectedError, FrameError, RefusedError } from "./errors.js";
import { Forwarder, type PeerOf } from "./forwarder.js";
import { FrameKind } from "./framing/frames.js";
import {
  decodeHello,
  decodeRefusal,
  encodeChallenge,
  encodeRefusal,
  encodeWelcome,
  makeNonce,
  onlyOneHasSecret,
  transcript,
  RESERVE_HELLO_ID,
} from "./handshake.js";
import type { ClaimedCaller, Hello, Role } from "./handshake.js";
import { identityRefusal, instanceRefusal, isNamedRestore } from "./instance.js";
import { HANDSHAKE_FRAME_BYTES } from "./limits/limits.js";
import { namesNode } from "./auth/certificates.js";
import { holderOf } from "./limits/memory.js";
import { Requests, type RequestHost } from "./requests.js";
import { addressText, clip, MAX_QUOTED_LENGTH } from "./text.js";

/** The server state that all incoming connections share. */
export interface SessionHost extends RequestHost {
  readonly authPolicy: AuthPolicy;
  readonly services: Readonly<Record<Role, Services>>;
  readonly advertised: { readonly host: string; readonly port: number };
  /** Set if this node forwards the requests of clients. See `ListenOptions`. */
  readonly forwarding: { readonly bootId: string; readonly peerOf: PeerOf } | undefined;
  /** The node's budget, in which the connections for forwarding count. */
  readonly connectionBudget: ConnectionBudget | undefined;
  /** Admits an authenticated caller and returns null, or returns the reason why it cannot be served at the moment. */
  admit(session: Session): RefusedError | null;
  /** Called when an authenticated caller is refused because it belongs to another cluster. */
  onStranger(hello: Hello): void;
  /** Called when a node of another instance calls. It has not authenticated, except by its certificate. */
  onOtherInstance(hello: Hello): void;
  onClose(session: Session, error: Error): void;
}

/** One accepted connection. It executes no request until its caller has authenticated and has been admitted. */
export class Session implements ChannelOwner, CountedConnection {
  readonly #host: SessionHost;
  readonly #channel: Channel;
  readonly remoteAddress: string;
  /** The caller's certificates, which the server has verified. */
  readonly chain: Chain;
  readonly sinceMs: number;
  /**
   * The caller's first message, once it has passed its checks. Its `proving` says which kind of secret the caller has.
   * A node that forwards for a client (`onBehalfOf`) has the role "peer" until it has authenticated, and then "client".
   */
  hello: Hello | null = null;
  isReady = false;
  /** The caller's identity, once authenticated. */
  caller: Caller | undefined;
  /** The name under which this connection counts against the shared limits. */
  holder: string;
  /**
   * The identity under which this node forwards the caller's requests. Every authenticated client that has connected
   * directly has one. It is null for a node, and for a client whose requests are already being forwarded.
   */
  #claim: ClaimedCaller | null = null;
  /** Whether the caller has asked for one of the connections that a full server reserves for operators. */
  #asksForReserve = false;
  #certificateNames: readonly string[] | undefined;
  /** Executes this connection's requests. It is created when the first one arrives. */
  #requests: Requests | null = null;
  /** The handshake bytes that both sides sign or HMAC to authenticate. */
  #transcript: Uint8Array = new Uint8Array(0);
  #handshakeTimer: TimerHandle | undefined;

  constructor(host: SessionHost, socket: Socket, remoteAddress: string, chain: Chain = []) {
    this.#host = host;
    this.chain = chain;
    this.remoteAddress = remoteAddress;
    this.holder = holderOf(undefined, remoteAddress);
    const { runtime, limits, coalesce } = host.endpoint;
    const { clock } = runtime;
    const { handshakeMs } = limits;
    this.sinceMs = clock.now();
    this.#channel = new Channel(socket, this, runtime, HANDSHAKE_FRAME_BYTES, coalesce);
    this.#channel.countIn(host.endpoint.memory);
    this.#handshakeTimer = clock.setTimeout(
      () => this.#channel.destroy(new DisconnectedError(`no handshake within ${handshakeMs} ms`)),
      handshakeMs,
    );
  }

  /** The caller's role, or null until the handshake has finished. */
  get role(): Role | null {
    return this.isReady ? (this.hello as Hello).role : null;
  }

  /** The number of requests queued or in progress. */
  get running(): number {
    return this.#requests?.count ?? 0;
  }

  /** The bytes buffered for incomplete frames, requests and outgoing data. */
  get heldBytes(): number {
    return this.#channel.heldBytes + (this.#requests?.bytes ?? 0);
  }

  /**
   * Clients must send at a minimum rate, because a slow frame holds memory. Nodes are trusted, and so exempt.
   */
  get hasMinReadRate(): boolean {
    return this.role === "client";
  }

  /** Returns the eviction score: the bytes that closing this connection would free, times their age in milliseconds. */
  costAt(nowMs: number): number {
    return this.#channel.costAt(nowMs) + (this.#requests?.costAt(nowMs) ?? 0);
  }

  /** Closes the connection at once, discarding queued data. */
  destroy(error: Error): void {
    this.#channel.destroy(error);
  }

  evict(): void {
    this.destroy(new RefusedError("busy", "another user needs a connection, and this one's user has the most"));
  }

  get mayUseReserve(): boolean {
    return this.#asksForReserve && this.caller?.role === "operator";
  }

  /** Whether the caller has authenticated as a user with a secret of its own. */
  get hasUserSecret(): boolean {
    return this.hello?.proving === "user";
  }

  /** The names in the caller's certificate, if that has decided which user it is. */
  get certificateNames(): readonly string[] {
    // A direct client that has a user name, but has proved no secret of that user, was identified by its certificate.
    const isByCertificate = this.#claim !== null && this.#claim.name !== "" && !this.hasUserSecret;
    if (!isByCertificate) return [];

    this.#certificateNames ??= clientNamesOf(this.chain[0]);
    return this.#certificateNames;
  }

  /** Sends what is queued, as far as the socket takes it, and closes. */
  finish(error: Error): void {
    this.#channel.finish(error);
  }

  onClose(error: Error): void {
    if (this.#handshakeTimer !== undefined) this.#host.endpoint.runtime.clock.clearTimeout(this.#handshakeTimer);
    this.#requests?.close();
    this.#host.onClose(this, error);
  }

  onFrame(kind: number, id: number, body: Buffer): void {
    if (this.isReady && kind === FrameKind.request) {
      // A node that had no data at the handshake may have joined another cluster since, so check again.
      const refusal = this.#instanceRefusal(this.hello as Hello) ?? this.#identityRefusal(this.hello as Hello);
      if (refusal !== null) return this.destroy(refusal);
      this.#requests ??= this.#makeRequests();
      this.#requests.take(id, body);
      return;
    }
    try {
      this.#onHandshake(kind, id, body);
    } catch (error) {
      if (!(error instanceof RefusedError)) throw error;
      this.#channel.send(FrameKind.refused, 0, null, encodeRefusal(error));
      this.#channel.finish(error);
    }
  }

  #makeRequests(): Requests {
    const { role, name, maxFrameBytes, onBehalfOf } = this.hello as Hello;
    const { knownNodes } = this.#host.authPolicy;
    const sender = {
      caller: this.caller as Caller,
      services: this.#host.services[role],
      maxFrameBytes,
      forwarder: this.#makeForwarder(),
      isForwarded: onBehalfOf !== undefined,
      mayCall: role === "peer" && knownNodes ? (route: string) => knownNodes.mayCall(name, route) : undefined,
    };
    return new Requests(this.#host, this.#channel, sender);
  }

  /** Returns null if this node forwards no requests, or none for this caller. */
  #makeForwarder(): Forwarder | null {
    const { endpoint, forwarding, connectionBudget, authPolicy } = this.#host;
    const claim = this.#claim;
    if (!forwarding || claim === null) return null;

    // A certificate may name only one user, so it becomes invalid if another of its names becomes a user. The node that
    // gets a forwarded request never sees those names. So this node must check them, which takes a current list of
    // users.
    const needsCurrentUsers = this.certificateNames.some((name) => name !== claim.name);
    const canVouch = (): boolean => (needsCurrentUsers ? isCurrent(authPolicy.users) : true);

    const { holder, mayUseReserve } = this;
    return new Forwarder(endpoint, forwarding.peerOf, { claim, holder, mayUseReserve, canVouch }, connectionBudget);
  }

  // ---- the handshake ------------------------------------------------------------------------------------------------

  #onHandshake(kind: number, id: number, body: Buffer): void {
    if (kind === FrameKind.hello && this.hello === null) {
      this.#asksForReserve = id === RESERVE_HELLO_ID;
      this.#onHello(body);
    } else if (kind === FrameKind.proof && this.hello !== null && !this.isReady) {
      this.#onProof(this.hello, body);
    } else if (kind === FrameKind.refused) {
      // The caller has refused this node and sent its reason, so that both sides can log it.
      const { reason, message, detail } = decodeRefusal(body, "the caller");
      this.#channel.destroy(new RefusedError(reason, clip(message, MAX_QUOTED_LENGTH), detail));
    } else {
      throw new FrameError(`unexpected frame of kind ${kind}`);
    }
  }

  #onHello(body: Buffer): void {
    const { endpoint, nodeId } = this.#host;
    const { clusterId, engine } = endpoint;
    const hello = decodeHello(body);
    if (hello.clusterId !== clusterId) {
      const message = `this node belongs to cluster "${clusterId}", the caller to "${hello.clusterId}"`;
      throw new RefusedError("cluster", message);
    }

    // A client that expects another cluster is refused now, because an error about this cluster's node ids or users
    // would mislead it. A peer of another cluster is refused only in `#onProof`, once it has authenticated. The node
    // may then dial the address in that peer's hello (`onStranger`), which it must not do for just any caller.
    const otherClusterRefusal = hello.role === "client" ? this.#identityRefusal(hello) : null;
    if (otherClusterRefusal !== null) throw otherClusterRefusal;

    // A restore may give an address another node id or engine, so this comes before those checks.
    if (this.#isNodeOfOtherInstance(hello)) this.#host.onOtherInstance(hello);

    if (hello.expectNodeId !== "" && hello.expectNodeId !== nodeId) {
      const message = `this is node "${nodeId}", not "${hello.expectNodeId}"; one of the addresses is wrong`;
      throw new RefusedError("node", message);
    }

    // A peer must not have this node's id, unless the members can change (`anyNodeId`). A member can then be replaced
    // by a new node with the same id, and the two may talk to each other.
    const isDuplicateId = hello.name === nodeId && this.#host.authPolicy.anyNodeId !== true;
    if (hello.role === "peer" && (hello.name === "" || isDuplicateId)) {
      const message = `a peer of node "${nodeId}" must have a different node id, got "${hello.name}"`;
      throw new RefusedError("node", message);
    }
    if (hello.role === "peer" && hello.engine !== engine) {
      const message = `this node runs the engine "${engine}", the caller "${hello.engine}"; all nodes must run the same engine`;
      throw new RefusedError("engine", message);
    }
    const refusal = this.#instanceRefusal(hello);
    if (refusal !== null) throw refusal;

    const wantsSecret = endpoint.keyring.secret !== undefined;
    const callerHasSecret = hello.proving !== "none";
    if (callerHasSecret !== wantsSecret) {
      throw new RefusedError("auth", onlyOneHasSecret(wantsSecret ? "called" : "caller"));
    }

    // This throws if no method fits, which refuses the caller early. The result is not kept, because the users may
    // change before the proof arrives.
    this.#authMethodsOrThrow(hello);

    this.hello = hello;
    const challenge = encodeChallenge({
      clusterId,
      nodeId,
      proving: wantsSecret ? "secret" : "none",
      nonce: makeNonce(endpoint.runtime),
      instanceId: endpoint.instanceId(),
      clusterIdentity: endpoint.clusterIdentity(),
    });
    this.#transcript = transcript(body, challenge);
    this.#channel.send(FrameKind.challenge, 0, null, challenge);
  }

  #isNodeOfOtherInstance(hello: Hello): boolean {
    if (hello.role !== "peer" || this.#instanceRefusal(hello) === null) return false;
    const [certificate] = this.chain;
    return certificate === undefined || namesNode(certificate, hello.name, this.#host.endpoint.keyring.tls?.nodeName);
  }

  /** Checks a calling node's instance id, which changes with each restore from a backup (instance.ts). */
  #instanceRefusal({ role, onBehalfOf, instanceId = null }: Hello): RefusedError | null {
    const isNode = role === "peer" || onBehalfOf !== undefined;
    return isNode ? instanceRefusal(this.#host.endpoint.instanceId(), instanceId) : null;
  }

  /** Checks that the caller expects this cluster's identity, which tells apart clusters that have the same name. */
  #identityRefusal({ role, onBehalfOf, clusterIdentity = null }: Hello): RefusedError | null {
    const { endpoint, advertised } = this.#host;
    const own = endpoint.clusterIdentity();
    if (own === clusterIdentity) return null;

    // A cluster that was restored from a backup without an identity has a new one, which its clients cannot know.
    // So it lets them in, and each client decides whether to use it.
    if (role === "client" && onBehalfOf === undefined && isNamedRestore(endpoint.instanceId())) return null;
    return identityRefusal(own, clusterIdentity, addressText(advertised));
  }

  #authMethodsOrThrow(hello: Hello): readonly AuthMethod[] {
    return authMethodsFor(hello, this.#host.authPolicy, this.chain[0]);
  }

  #onProof(hello: Hello, body: Buffer): void {
    const { endpoint, advertised } = this.#host;
    const { limits } = endpoint;

    // Find the credential with which the caller has made its proof.
    const signedBytes = this.#transcript;
    const method = this.#authMethodsOrThrow(hello).find(({ credential }) =>
      credential.check("caller", signedBytes, body),
    );
    if (method === undefined) {
      const whose = hello.proving === "user" ? `user "${hello.name}"` : `a ${hello.role}`;
      // A user's secret may be newer than this node's list of users. If that list may be stale, `refusalOrRetry` tells
      // the caller to try again instead. A shared secret does not depend on the list.
      throw refusalOrRetry(
        hello.proving === "user" ? this.#host.authPolicy.users : undefined,
        `the caller does not know the secret of ${whose}; give both sides the same secret`,
      );
    }

    // A valid proof may still lead to a refusal, for example if the caller's certificate names a removed user.
    if (method.caller instanceof RefusedError) throw method.caller;
    const otherClusterRefusal = this.#identityRefusal(hello);
    if (otherClusterRefusal !== null) {
      this.#host.onStranger(hello);
      throw otherClusterRefusal;
    }

    const { onBehalfOf } = hello;
    const address = onBehalfOf === undefined ? this.remoteAddress : `${onBehalfOf.address} via node ${hello.name}`;
    this.caller = { ...method.caller, address };
    this.holder = holderOf(this.caller.name, this.caller.address);
    if (onBehalfOf === undefined) {
      this.#claim = claimFor(this.caller, this.#host.authPolicy);
    } else {
      // The caller is a node that forwards for a client. From here on, the connection counts as that client's, and gets
      // a client's services and limits.
      this.hello = { ...hello, role: "client" };
    }

    const refusal = this.#host.admit(this);
    if (refusal !== null) throw refusal;

    this.isReady = true;
    this.#host.endpoint.runtime.clock.clearTimeout(this.#handshakeTimer as TimerHandle);
    const maxFrameBytes = this.role === "peer" ? limits.maxFrameBytes : limits.maxClientFrameBytes;
    this.#channel.acceptFrames(maxFrameBytes, limits.maxQueuedBytes);
    // Start the idle timeout. Only the caller sends pings.
    this.#channel.watch(limits.idleMs, /* pingMs */ null);

    const welcome = encodeWelcome({
      proof: method.credential.prove("called", signedBytes),
      advertised: addressText(advertised),
      maxFrameBytes,
      idleMs: limits.idleMs,
      bootId: this.#host.forwarding?.bootId,
    });
    this.#channel.send(FrameKind.welcome, 0, null, welcome);
  }
}
