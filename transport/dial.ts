// The caller's side of the handshake (handshake.ts), over TCP or TLS. connection.ts makes a new `Dial` for each attempt
// to connect, and session.ts is the server's side.
//
// The caller checks three ids of the server's cluster (instance.ts):
//
//   clusterId         its configured name
//   clusterIdentity   a random id from its first start, which tells apart clusters of the same name
//   instanceId        an id that changes with each restore from a backup, which tells the copy from the original
//
// A failed attempt may show a vacancy: no process serves the address, because the port has refused the connection, or a
// proxy in front of it has hung up. A node takes that as a hint that its peer has crashed (vacancy.ts).

import { pausesOf, type Socket } from "../runtime/index.js";
import { chainOf, type Chain } from "./auth/authorities.js";
import { Channel, type ChannelOwner } from "./framing/channel.js";
import type { Credential } from "./auth/credentials.js";
import { authorityWithdrawn, DisconnectedError, FrameError, RefusedError } from "./errors.js";
import { FrameKind } from "./framing/frames.js";
import {
  decodeChallenge,
  decodeRefusal,
  decodeWelcome,
  encodeHello,
  encodeRefusal,
  makeNonce,
  RESERVE_HELLO_ID,
  onlyOneHasSecret,
  transcript,
} from "./handshake.js";
import type { ClaimedCaller, Role, Welcome } from "./handshake.js";
import { identityRefusal, instanceRefusal, isNamedRestore, type InstanceId } from "./instance.js";
import type { NameCache } from "./dns/name-cache.js";
import type { Endpoint } from "./settings.js";
import { resolvedTo } from "./sockets.js";
import { addressText } from "./text.js";
import { clientTls } from "./tls.js";
import { noteVacancy, vacancyOfSocketError, type Vacancy } from "./vacancy.js";

/** The server to call, and the identity with which to call it. */
export interface DialTarget extends Endpoint {
  readonly host: string;
  readonly port: number;
  /** The cache that resolves `host`, or undefined if the sockets take it as it is. */
  readonly names?: NameCache | undefined;
  readonly role: Role;
  /** The caller's node id, or "" for a client. */
  readonly name: string;
  /** The node id that the server must have, or "" to accept any. */
  readonly expectNodeId: string;
  /** Whether to ask for one of the connections that a server at its limit reserves for operators. */
  readonly useReserve?: boolean | undefined;
  /** The client whose requests this connection forwards. Replies are then returned undecoded. */
  readonly onBehalfOf?: ClaimedCaller;
  /** A calling node's own address. */
  readonly advertised?: string | undefined;
  /** See `ConnectOptions.isUntimed`. */
  readonly isUntimed?: ((method: string) => boolean) | undefined;
  /** See `ConnectOptions.backgroundMethod`. */
  readonly backgroundMethod?: string | undefined;
  /**
   * The history that all connections to this server share. The first `Dial` whose TCP connection is accepted sets
   * `wasAccepted`. The first that completes a handshake sets `hasHandshaken`, with which later ones explain failures.
   */
  readonly past: { wasAccepted: boolean; hasHandshaken: boolean };
}

/** The server, as its challenge describes it. */
export interface CalledNode {
  readonly nodeId: string;
  readonly instanceId: InstanceId;
  readonly clusterIdentity: string | null;
}

/** Receives the events of one attempt: either `onLost` alone, or `onReady`, any number of frames, and then `onLost`. */
export interface DialOwner extends Pick<ChannelOwner, "isUnused"> {
  /** Called when the handshake has succeeded. */
  onReady(channel: Channel, welcome: Welcome, called: CalledNode): void;
  onFrame(kind: number, id: number, body: Buffer): void;
  onLost(error: Error): void;
}

/** The socket is connecting, which includes the TLS handshake. */
interface Connecting {
  readonly name: "connecting";
}

/** The hello has been sent. */
interface AwaitingChallenge {
  readonly name: "awaitingChallenge";
  readonly channel: Channel;
  readonly helloBytes: Uint8Array;
}

/** The server's challenge has passed its checks, and the proof has been sent. */
interface AwaitingWelcome {
  readonly name: "awaitingWelcome";
  readonly channel: Channel;
  readonly called: CalledNode;
  /** The handshake bytes that both sides sign or HMAC. */
  readonly signedBytes: Uint8Array;
  readonly sentAtMs: number;
}

/** The handshake has succeeded, and frames go to the owner. */
interface Ready {
  readonly name: "ready";
  readonly channel: Channel;
  readonly called: CalledNode;
}

/** A dial passes these stages in order. A closed dial stays in its last stage, which helps to explain its failure. */
type Stage = Connecting | AwaitingChallenge | AwaitingWelcome | Ready;

/** Matches the error codes with which OpenSSL and Node report a rejected certificate. */
const TLS_CODE = /^ERR_(TLS|SSL)|^(CERT|SELF_SIGNED|UNABLE_TO|DEPTH_ZERO|INVALID_CA)|_CERT|CERT_/;

function connectionError(cause: NodeJS.ErrnoException, stage: Stage): Error {
  if (cause instanceof RefusedError) return cause;
  // A custom `sockets` option may try several addresses, and fail with an AggregateError, whose message is empty.
  const what = cause.message === "" ? (cause.code ?? cause.name) : cause.message;
  if (TLS_CODE.test(cause.code ?? "")) {
    return new RefusedError("auth", `TLS: ${what}; both sides need certificates signed by ca`);
  }
  const message = stage.name === "ready" ? `the connection failed: ${what}` : `cannot connect: ${what}`;
  return new DisconnectedError(message, { cause });
}

/** The client side of one connection attempt: connects, performs the handshake, and then forwards frames. */
export class Dial implements ChannelOwner {
  readonly #target: DialTarget;
  readonly #credential: Credential;
  readonly #owner: DialOwner;
  readonly #socket: Socket;
  #stage: Stage = { name: "connecting" };
  /** The server's certificate chain. It is empty without TLS. */
  #chain: Chain = [];
  #isClosed = false;
  #hasServerHungUp = false;
  /** The vacancy that the socket's error has shown, if any. */
  #socketVacancy: Vacancy | undefined;
  #hasTimedOut = false;
  readonly #handshakeTimer;

  /** `address` is an IP address of the target's host name, if the caller has resolved it. */
  constructor(target: DialTarget, credential: Credential, owner: DialOwner, address?: string) {
    this.#target = target;
    this.#credential = credential;
    this.#owner = owner;
    const { host, port, limits, runtime, sockets } = target;
    const { tls } = target.keyring;
    this.#handshakeTimer = pausesOf(runtime.clock).clock.setTimeout(() => {
      this.#hasTimedOut = true;
      this.close(new DisconnectedError(`no connection within ${limits.handshakeMs} ms`));
    }, limits.handshakeMs);

    if (tls === undefined) {
      this.#socket = address ? sockets.connect({ host, port }, [address]) : sockets.connect({ host, port });
      this.#socket.once("connect", () => this.#onConnect());
    } else {
      const socket = process.getBuiltinModule("node:tls").connect({
        host,
        port,
        ...resolvedTo(address),
        ...clientTls(tls, host, target.expectNodeId),
      });
      socket.setNoDelay(true);
      socket.once("secureConnect", () => this.#onConnect());
      this.#socket = socket;
    }

    this.#socket.once("connect", () => (target.past.wasAccepted = true));
    // "end" means that the server has hung up. During a TLS handshake, Node's own listener reports that as an
    // ECONNRESET error, which the "error" listener below handles.
    this.#socket.once("end", () => (this.#hasServerHungUp = true));
    this.#socket.once("error", (cause: NodeJS.ErrnoException) => {
      this.#socketVacancy = vacancyOfSocketError(cause);
      this.close(connectionError(cause, this.#stage));
    });
    this.#socket.once("close", () => this.close(new DisconnectedError("the connection ended")));
  }

  /** Aborts the connection at any stage. `onLost` receives the error, unless it has been called already. */
  close(error: Error): void {
    if (this.#stage.name === "connecting") {
      this.#socket.destroy();
    } else {
      this.#stage.channel.destroy(error);
    }
    this.onClose(error);
  }

  /** Closes the connection if the authority of the server's certificate has been withdrawn. */
  checkAuthority(): void {
    if (!this.#target.keyring.stillTrusts(this.#chain)) this.close(authorityWithdrawn());
  }

  onClose(error: Error): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    pausesOf(this.#target.runtime.clock).clock.clearTimeout(this.#handshakeTimer);

    const vacancy = this.#vacancyOf(error);
    const explained = this.#withLikelyCause(error, vacancy);
    // Attach the vacancy to the error, so that the node can use it as a hint that this peer has crashed.
    noteVacancy(explained, vacancy);
    this.#owner.onLost(explained);
  }

  #vacancyOf(error: Error): Vacancy | undefined {
    if (this.hasChallenge || !(error instanceof DisconnectedError)) return undefined;
    return this.#hasServerHungUp ? "hung up" : this.#socketVacancy;
  }

  /** Adds the likely cause to the error of a connection that ended before the server's challenge. */
  #withLikelyCause(error: Error, vacancy: Vacancy | undefined): Error {
    const advice = this.#tlsAdvice(error);
    if (advice !== null) {
      return new DisconnectedError(`${error.message} before the server identified itself; ${advice}`, { cause: error });
    }

    // If this server has worked before, a hang-up probably comes from a proxy whose node is down.
    if (this.#hasWorkedBefore && vacancy === "hung up" && !this.#hasCompletedTls) {
      const message = "cannot connect: the other side hung up before the server identified itself";
      return new DisconnectedError(message, { cause: error });
    }
    return error;
  }

  /** Returns advice on the TLS settings if they may be why the hello got no answer, and otherwise null. */
  #tlsAdvice(error: Error): string | null {
    const isHelloUnanswered = this.#stage.name === "awaitingChallenge" && error instanceof DisconnectedError;
    // A timeout gets no advice, because a server that rejects a client hangs up. A silent server is only busy.
    if (!isHelloUnanswered || this.#hasTimedOut) return null;

    // In TLS 1.3 the client finishes its handshake before the server checks the client's certificate, and a Node server
    // that rejects it just hangs up. Even a certificate that has worked before may have expired.
    if (this.#hasCompletedTls) return "does its ca accept our certificate?";

    // This side uses no TLS, and a server that does hangs up on a plain hello. A proxy whose node is down hangs up too,
    // so this is only advice, and no `RefusedError`.
    if (this.#hasServerHungUp && !this.#hasWorkedBefore) return "if it uses TLS, set the tls options on this side too";
    return null;
  }

  get #hasWorkedBefore(): boolean {
    return this.#target.past.hasHandshaken;
  }

  /** Whether the TLS handshake has finished. Only the node itself can finish it, and not a proxy in front of it. */
  get #hasCompletedTls(): boolean {
    return this.#target.keyring.tls !== undefined && this.#stage.name !== "connecting";
  }

  get isUnused(): boolean {
    return this.#owner.isUnused === true;
  }

  /** Whether the server has answered the hello. */
  get hasChallenge(): boolean {
    return this.#stage.name === "awaitingWelcome" || this.#stage.name === "ready";
  }

  #onConnect(): void {
    this.#chain = chainOf(this.#socket);
    this.checkAuthority();
    if (this.#isClosed) return;

    const { runtime, clusterId, role, name, expectNodeId, engine, limits, coalesce } = this.#target;
    const credential = this.#credential;
    const channel = new Channel(this.#socket, this, runtime, limits.maxFrameBytes, coalesce);
    const helloBytes = encodeHello({
      clusterId,
      role,
      name: role === "client" ? (credential.name ?? this.#target.keyring.nodeId ?? "") : name,
      expectNodeId,
      proving: credential.proving,
      nodesKey: credential.nodesKey,
      maxFrameBytes: limits.maxFrameBytes,
      nonce: makeNonce(runtime),
      engine,
      onBehalfOf: this.#target.onBehalfOf,
      instanceId: this.#target.instanceId(),
      clusterIdentity: this.#target.clusterIdentity(),
      advertised: this.#target.advertised,
    });

    this.#stage = { name: "awaitingChallenge", channel, helloBytes };
    const id = this.#target.useReserve === true ? RESERVE_HELLO_ID : 0;
    channel.send(FrameKind.hello, id, null, helloBytes);
  }

  onFrame(kind: number, id: number, body: Buffer): void {
    // Frames come from the channel, which exists only once the socket has connected.
    const stage = this.#stage as Exclude<Stage, Connecting>;
    if (stage.name !== "ready") return this.#onHandshakeFrame(stage, kind, body);

    // At the handshake, this side may not have known its cluster's instance id and identity yet. An empty node learns
    // them when it joins, and a new client when it chooses a cluster. So compare them again for each frame.
    const refusal = this.#instanceRefusal(stage.called) ?? this.#identityRefusal(stage.called);
    if (refusal === null) {
      this.#owner.onFrame(kind, id, body);
    } else {
      this.close(refusal);
    }
  }

  #onHandshakeFrame(stage: AwaitingChallenge | AwaitingWelcome, kind: number, body: Buffer): void {
    const { channel } = stage;
    if (kind === FrameKind.refused) {
      channel.destroy(decodeRefusal(body, "the called node"));
      return;
    }
    try {
      if (kind === FrameKind.challenge && stage.name === "awaitingChallenge") {
        this.#onChallenge(stage, body);
      } else if (kind === FrameKind.welcome && stage.name === "awaitingWelcome") {
        this.#onWelcome(stage, body);
      } else {
        throw new FrameError(`unexpected frame of kind ${kind} during the handshake`);
      }
    } catch (error) {
      if (!(error instanceof RefusedError)) throw error;
      // Send the refusal to the server, so that both sides log the reason.
      channel.send(FrameKind.refused, 0, null, encodeRefusal(error));
      channel.finish(error);
    }
  }

  #onChallenge({ channel, helloBytes }: AwaitingChallenge, body: Buffer): void {
    const { clusterId, expectNodeId } = this.#target;
    const credential = this.#credential;
    const challenge = decodeChallenge(body);
    if (challenge.clusterId !== clusterId) {
      const message = `the called node belongs to cluster "${challenge.clusterId}", the caller to "${clusterId}"`;
      throw new RefusedError("cluster", message);
    }
    if (expectNodeId !== "" && challenge.nodeId !== expectNodeId) {
      throw new RefusedError("node", `the called node is "${challenge.nodeId}", not "${expectNodeId}"`);
    }

    // Both sides must agree on using a secret. Otherwise an impostor server could simply not ask for one.
    const callerHasSecret = credential.proving !== "none";
    const serverHasSecret = challenge.proving === "secret";
    if (callerHasSecret !== serverHasSecret) {
      throw new RefusedError("auth", onlyOneHasSecret(serverHasSecret ? "called" : "caller"));
    }

    const { nodeId, instanceId = null, clusterIdentity = null } = challenge;
    const called = { nodeId, instanceId, clusterIdentity };
    const refusal = this.#instanceRefusal(called);
    if (refusal !== null) throw refusal;

    const signedBytes = transcript(helloBytes, body);
    this.#stage = { name: "awaitingWelcome", channel, called, signedBytes, sentAtMs: this.#target.runtime.clock.now() };
    channel.send(FrameKind.proof, 0, null, credential.prove("caller", signedBytes));
  }

  #instanceRefusal(called: CalledNode): RefusedError | null {
    const { role, instanceId } = this.#target;
    return role === "peer" ? instanceRefusal(called.instanceId, instanceId()) : null;
  }

  #identityRefusal(called: CalledNode): RefusedError | null {
    const { role, clusterIdentity, host, port } = this.#target;
    const own = clusterIdentity();
    if (called.clusterIdentity === own) return null;

    // A restore normally keeps the cluster's identity. But if the backup holds none, the restored cluster gets a new
    // identity, and has only its `clusterId` in common with the original. A client must not refuse it here.
    if (role === "client" && isNamedRestore(called.instanceId)) return null;
    return identityRefusal(called.clusterIdentity, own, addressText({ host, port }));
  }

  #onWelcome({ channel, called, signedBytes, sentAtMs }: AwaitingWelcome, body: Buffer): void {
    const { limits, runtime } = this.#target;
    const credential = this.#credential;
    const welcome = decodeWelcome(body);
    if (!credential.check("called", signedBytes, welcome.proof)) {
      throw new RefusedError("auth", "the called node does not know the secret; it may not be what it claims to be");
    }
    const refusal = this.#identityRefusal(called);
    if (refusal !== null) throw refusal;

    this.#stage = { name: "ready", channel, called };
    this.#target.past.hasHandshaken = true;
    pausesOf(runtime.clock).clock.clearTimeout(this.#handshakeTimer);

    // Infinity turns backpressure off: a caller keeps reading replies, however much it has queued for sending.
    channel.acceptFrames(limits.maxFrameBytes, Infinity);
    // Start the keep-alive. It pings at least three times within the server's idle timeout.
    // The first ping may already meet a flood, so the estimate begins with the handshake's last round trip.
    channel.roundTripMs = this.#target.runtime.clock.now() - sentAtMs;
    channel.watch(limits.idleMs, Math.min(limits.pingMs, welcome.idleMs / 3));
    this.#owner.onReady(channel, welcome, called);
  }
}
