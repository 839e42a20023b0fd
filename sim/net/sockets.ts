// Simulated TCP, on which kvraft's real transport and users' services run in a simulation. It models flow control,
// resets, and reads that split or join writes. Each boot of a host has its own `TcpStack`.
//
// Data takes this path from one socket to its peer:
//
//   write -> #queue -> #pump -> #transmit ~~ link ~~> #receive -> #arrived -> #read -> "data" event
//
// The program is the code that uses the sockets. Its events and callbacks all run through `TcpStack.runInProgram`,
// which delays them while the program is paused.

import { EventEmitter } from "node:events";

import { Internal, type Listener, type Random, type Resolver, type Socket, type Sockets } from "../../runtime/index.js";
import type { Host, Stack } from "./host.js";
import { DirectedLink } from "./directed-link.js";
import { nameServerOf, SimResolver } from "./names.js";
import { proxyOf } from "./proxy.js";

/** The receive window: maximum bytes in flight to a program or waiting to be read by it. */
const WINDOW_BYTES = 1 << 20;
const SEGMENT_BYTES = 64 << 10;
const FIRST_FREE_PORT = 49_152;
const LAST_PORT = 65_535;
/** The maximum segment size on Ethernet. Longer data is far more likely to arrive in pieces. */
const MSS_BYTES = 1460;
const SPLIT_CHANCE = { short: 0.2, long: 0.7 };
const JOIN_CHANCE = 0.5;

/** The end-of-stream marker, like TCP's FIN. */
const END = Buffer.alloc(0);
/** A callback that is chained to this promise runs in a microtask. */
const NEXT_MICROTASK = Promise.resolve();

/**
 * A simulated socket offers these members beyond `Socket`. Its class stays private, so that the package's types need
 * none of Node's.
 */
export interface SimulatedSocket extends Socket {
  readonly remoteAddress: string;
  readonly remotePort: number;
  /** The local port of a socket that has dialled, once its SYN has arrived. Otherwise it is 0. */
  readonly ephemeralPort: number;
  allowHalfOpen: boolean;
  chunking: Random | undefined;
  observer: WriteObserver | undefined;
  reset(): void;
}

/** Observes what becomes of the data that a socket has written. */
export interface WriteObserver {
  /** The peer's program reads this many more bytes. */
  read(bytes: number): void;
  /** The rest of what has been written will never be read. */
  lost(): void;
}

/**
 * The simulated TCP stack of one boot of a host. Connections share the bandwidth of their links, and suffer the same
 * cuts and delays as messages. A process crash resets its connections; after a power loss or a cut, peers receive
 * nothing.
 */
class TcpStack implements Sockets, Stack {
  readonly host: Host;
  /** The sockets that still have data to send or receive. */
  readonly sockets = new Set<TcpSocket>();
  readonly listeners = new Map<number, TcpListener>();
  #lastPort = FIRST_FREE_PORT;
  #hasCrashed = false;
  #resolver: Resolver | undefined;

  constructor(host: Host) {
    this.host = host;
  }

  /** The DNS resolver, which is created on first use. It is undefined if the network has no name server. */
  get [Internal.resolver](): Resolver | undefined {
    const server = nameServerOf(this.host.network);
    return server && (this.#resolver ??= new SimResolver(this.host, server, (act) => this.runInProgram(act)));
  }

  /** Connects to `host`, or to the host that has one of `addresses`, if the caller has resolved the name already. */
  connect({ host, port }: { readonly host: string; readonly port: number }, addresses?: readonly string[]): Socket {
    const { network } = this.host;
    const targetName = addresses === undefined ? host : nameServerOf(network)?.ownerOf(addresses);
    const socket = new TcpSocket(this, network.host(targetName ?? host), port);
    // If no host has any of the addresses, the socket never connects. Nor does it after this boot has crashed.
    if (this.#hasCrashed || targetName === undefined) return socket;

    const resolver = this[Internal.resolver];
    if (resolver !== undefined && addresses === undefined) {
      socket.dialAfter(resolver.lookup(host));
    } else {
      socket.dial();
    }
    return socket;
  }

  makeListener(): Listener {
    return new TcpListener(this);
  }

  /** Cycles through the ephemeral ports, and skips those that listen. An old connection may still have the result. */
  freePort(): number {
    for (let tries = 0; tries <= LAST_PORT - FIRST_FREE_PORT; tries++) {
      this.#lastPort = this.#lastPort === LAST_PORT ? FIRST_FREE_PORT : this.#lastPort + 1;
      if (!this.listeners.has(this.#lastPort)) break;
    }
    return this.#lastPort;
  }

  end(losesPower: boolean): void {
    this.#hasCrashed = true;
    proxyOf(this.host)?.onCrash(losesPower);
    for (const socket of this.sockets) socket.die(losesPower);
    nameServerOf(this.host.network)?.onCrash(this.host.name);
  }

  /** Runs a callback of the program. It is deferred while the program is paused, and dropped after this boot ends. */
  runInProgram(act: () => void): void {
    if (this.#hasCrashed) return;
    if (this.host.gate === null) return act();
    this.host.gate(() => {
      if (!this.#hasCrashed) act();
    });
  }

  /** Like `runInProgram`, but in a separate event. */
  runInProgramLater(act: () => void): void {
    this.host.network.clock.setTimeout(() => this.runInProgram(act), 0);
  }
}

class TcpListener extends EventEmitter implements Listener {
  maxConnections = Infinity;
  readonly #stack: TcpStack;
  #boundTo: { readonly address: string; readonly port: number } | null = null;
  #connections = 0;
  #onClosed: (() => void) | null = null;

  constructor(stack: TcpStack) {
    super();
    this.#stack = stack;
  }

  listen({ host, port }: { readonly host: string; readonly port: number }, onListening: () => void): void {
    const { listeners } = this.#stack;
    if (listeners.has(port)) {
      return this.#stack.runInProgramLater(() => this.emit("error", failure("listen", "EADDRINUSE", host, port)));
    }
    const address = nameServerOf(this.#stack.host.network)?.addressOf(host) ?? host;
    this.#boundTo = { address, port: port === 0 ? this.#stack.freePort() : port };
    listeners.set(this.#boundTo.port, this);
    this.#stack.runInProgramLater(onListening);
  }

  address(): { readonly address: string; readonly port: number } | null {
    return this.#boundTo;
  }

  /** Accepts an incoming connection, or drops it if there are too many. */
  take(socket: TcpSocket): void {
    this.#stack.runInProgram(() => {
      if (this.#connections >= this.maxConnections) {
        socket.destroy();
        this.emit("drop", { remoteAddress: socket.remoteAddress });
        return;
      }
      this.#connections++;
      socket.once("close", () => {
        this.#connections--;
        this.#closeIfDone();
      });
      this.emit("connection", socket);
    });
  }

  close(onClosed: () => void): void {
    if (this.#boundTo !== null) this.#stack.listeners.delete(this.#boundTo.port);
    this.#onClosed = onClosed;
    this.#closeIfDone();
  }

  #closeIfDone(): void {
    if (this.#onClosed !== null && this.#connections === 0) this.#stack.runInProgramLater(this.#onClosed);
  }
}

class TcpSocket extends EventEmitter implements SimulatedSocket {
  readonly remoteAddress: string;
  readonly remotePort: number;
  ephemeralPort = 0;
  writableNeedDrain = false;
  /** Whether the socket stays writable after the peer has ended its side. */
  allowHalfOpen = false;
  /**
   * If present, it splits and joins the data that this socket receives. Otherwise a short write arrives as one read.
   */
  chunking: Random | undefined;
  observer: WriteObserver | undefined;
  readonly #stack: TcpStack;
  /** The direction from this socket to its peer. It delivers in order, and retransmits while the link is cut. */
  readonly #outbound: DirectedLink;
  /** The socket at the other end, or null until the connection is established. */
  #peer: TcpSocket | null = null;

  /** A closed socket receives nothing and emits no more events. */
  #isClosed = false;
  /**
   * Whether the socket has crashed, failed or been reset. Unlike a socket that is only closed, it sends no more data.
   */
  #isDead = false;

  // The sending side.
  /** The data that has been written but not sent. Its first `Host.sendBufferBytes` count as being in the kernel. */
  #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  /** The bytes sent that the peer's program has not read yet, as far as this side knows. */
  #unreadBytes = 0;
  /** Whether a segment has left the queue, and its arrival is not certain yet. The next segment waits for that. */
  #isSending = false;
  #corks = 0;
  /** After `end` or `destroy`, the socket is "ending" until it has sent its queue and the FIN. */
  #output: "open" | "ending" | "ended" = "open";

  // The receiving side.
  /** The number of segments that are on their way to this socket, and certain to arrive. */
  #incomingSegments = 0;
  #hasReadEnd = false;
  /** The data that has arrived but has not been read. */
  readonly #arrived: Buffer[] = [];
  #isPaused = false;
  #isReadScheduled = false;

  constructor(stack: TcpStack, to: Host, port: number) {
    super();
    this.#stack = stack;
    this.remoteAddress = to.name;
    this.remotePort = port;
    this.#outbound = new DirectedLink(stack.host.linkTo(to), () => this.#fail("read", "ETIMEDOUT"));
    stack.sockets.add(this);
  }

  /** The number of queued bytes that do not fit into the kernel's buffer. */
  get writableLength(): number {
    return Math.max(0, this.#queuedBytes - this.#stack.host.sendBufferBytes);
  }

  /**
   * Dials the remote port, which is the TCP handshake. The attempt is refused if nothing listens, and hangs if the host
   * is unreachable.
   */
  dial(): void {
    const { to } = this.#outbound.link;
    this.#outbound.carry(() => {
      // This runs when the SYN arrives at the remote host. A dark host is powered off, and does not answer.
      if (to.isDark) return;
      const stack = stackOf(to);
      this.ephemeralPort = this.#stack.freePort();
      const accepted = new TcpSocket(stack, this.#stack.host, this.ephemeralPort);
      accepted.#peer = this;

      // A host may have a proxy (proxy.ts) in front of its ports. It then decides whether a port is open.
      const listener = stack.listeners.get(this.remotePort);
      const proxy = proxyOf(to);
      const isListening = proxy ? proxy.isListening : listener !== undefined;
      if (!isListening) {
        accepted.#isClosed = true;
        stack.sockets.delete(accepted);
        accepted.#outbound.carry(() => this.#fail("connect", "ECONNREFUSED"));
        return;
      }

      accepted.#outbound.carry(() => this.#onConnected(accepted));
      // Without a listener, it was the proxy that accepted. It finds the program down, and closes the connection.
      if (listener === undefined) return proxy?.close(accepted);
      proxy?.relay(accepted);
      listener.take(accepted);
    });
  }

  /** Connects once a lookup has succeeded, as Node does with a host name. */
  dialAfter(lookup: Promise<unknown>): void {
    lookup.then(
      () => {
        if (!this.#isClosed) this.dial();
      },
      ({ code }: { code: string }) => this.#fail("getaddrinfo", code),
    );
  }

  #onConnected(accepted: TcpSocket): void {
    if (this.#isDead) return this.#sendReset(accepted);
    this.#peer = accepted;
    // The program may have written, ended or closed the socket during the handshake.
    this.#pump();
    if (!this.#isClosed) this.#stack.runInProgram(() => this.emit("connect"));
  }

  // ---- sending ------------------------------------------------------------------------------------------------------

  write(chunk: Uint8Array): boolean {
    if (this.#isClosed || this.#output !== "open" || chunk.length === 0) return true;
    this.#queue.push(chunk);
    this.#queuedBytes += chunk.length;
    this.#pump();
    if (this.writableLength > 0) this.writableNeedDrain = true;
    return !this.writableNeedDrain;
  }

  cork(): void {
    this.#corks++;
  }

  uncork(): void {
    if (this.#corks > 0) this.#corks--;
    this.#pump();
    if (this.writableLength === 0) this.#drain();
  }

  end(): void {
    if (this.#output === "open") this.#output = "ending";
    this.#pump();
  }

  /** Sends the next segment if the peer's window has room, or the FIN once the queue of an ending socket is empty. */
  #pump(): void {
    if (this.#isSending || this.#corks > 0 || this.#peer === null || this.#isDead) return;
    if (this.#queuedBytes === 0) return this.#sendEnd();
    const freeBytes = WINDOW_BYTES - this.#unreadBytes;
    if (freeBytes <= 0) return;

    const maxBytes = Math.min(freeBytes, SEGMENT_BYTES, this.#stack.host.sendBufferBytes, this.#queuedBytes);
    // The peer may choose a smaller size than would fit, so that its program sees the write split over several reads.
    const segmentBytes = this.#peer.#chooseSegmentSize(maxBytes);
    const segment = this.#dequeue(segmentBytes);
    const { link } = this.#outbound;
    // The size of every segment goes into the run's hash.
    link.from.network.note(segment.length);

    this.#unreadBytes += segment.length;
    this.#isSending = true;
    // `load` waits for this host's CPU and for the link's bandwidth.
    this.#outbound.load(segment.length, () => this.#transmit(segment));
  }

  /** Puts a segment on its way to the peer, and then goes on with the next. */
  #transmit(segment: Buffer): void {
    if (this.#isDead) return;
    const peer = this.#peer as TcpSocket;
    // A test may hold back certain requests to the peer's host, which stalls the whole connection.
    const heldMs = this.#outbound.link.to.heldMs(segment);
    if (heldMs > 0) this.#outbound.stall(heldMs);

    // This runs as soon as the arrival is certain: at once, unless the segment has to be retransmitted.
    const onSent = (): void => {
      peer.#incomingSegments++;
      this.#isSending = false;
      if (this.writableLength === 0) this.#drain();
      this.#pump();
    };
    const onArrival = (): void => peer.#receive(segment);
    this.#outbound.carry(onArrival, onSent);
  }

  #sendEnd(): void {
    if (this.#output !== "ending") return;
    this.#output = "ended";
    const peer = this.#peer as TcpSocket;
    this.#outbound.carry(() => peer.#receive(END));
    if (this.#isClosed) {
      this.#stack.sockets.delete(this);
    } else if (this.#hasReadEnd) {
      this.destroy();
    }
  }

  #drain(): void {
    if (!this.writableNeedDrain || this.#isClosed) return;
    this.writableNeedDrain = false;
    // The drain event is never emitted synchronously from `write`.
    void NEXT_MICROTASK.then(() => this.#stack.runInProgram(() => this.emit("drain")));
  }

  #dequeue(bytes: number): Buffer {
    const parts: Uint8Array[] = [];
    let taken = 0;
    while (taken < bytes && this.#queue.length > 0) {
      const first = this.#queue[0] as Uint8Array;
      const part = first.subarray(0, bytes - taken);
      if (part.length === first.length) {
        this.#queue.shift();
      } else {
        this.#queue[0] = first.subarray(part.length);
      }
      parts.push(part);
      taken += part.length;
    }
    this.#queuedBytes -= taken;

    const [only] = parts as [Uint8Array];
    return parts.length === 1 ? Buffer.from(only.buffer, only.byteOffset, only.length) : Buffer.concat(parts, taken);
  }

  // ---- receiving ----------------------------------------------------------------------------------------------------

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    void NEXT_MICROTASK.then(() => this.#scheduleRead());
  }

  /** Returns how many of the bytes that the peer can send go into its next segment. */
  #chooseSegmentSize(bytes: number): number {
    const chance = bytes > MSS_BYTES ? SPLIT_CHANCE.long : SPLIT_CHANCE.short;
    return this.chunking !== undefined && this.chunking.next() < chance ? this.chunking.int(1, bytes) : bytes;
  }

  #receive(segment: Buffer): void {
    if (segment !== END) this.#incomingSegments--;
    if (this.#isClosed) {
      if (segment !== END) this.#sendReset(this.#peer as TcpSocket);
    } else if (this.chunking === undefined || segment === END) {
      this.#arrived.push(segment);
      this.#scheduleRead();
    } else {
      this.#join(segment, this.chunking);
    }
  }

  /** Appends a segment to the unread data, and may delay the read until the next segment has arrived too. */
  #join(segment: Buffer, random: Random): void {
    const unread = this.#arrived.at(-1);
    if (unread === undefined || unread.length + segment.length > SEGMENT_BYTES) {
      this.#arrived.push(segment);
    } else {
      this.#arrived.splice(-1, 1, Buffer.concat([unread, segment]));
    }
    if (this.#incomingSegments === 0 || random.next() >= JOIN_CHANCE) this.#scheduleRead();
  }

  /**
   * Schedules one read, however much data arrives meanwhile, so that a busy program serves its sockets and timers
   * fairly.
   */
  #scheduleRead(): void {
    if (this.#isReadScheduled) return;
    this.#isReadScheduled = true;
    this.#stack.runInProgram(this.#read);
  }

  readonly #read = (): void => {
    this.#isReadScheduled = false;
    while (this.#arrived.length > 0 && !this.#isPaused && !this.#isClosed) {
      const segment = this.#arrived.shift() as Buffer;
      if (segment === END) {
        this.#hasReadEnd = true;
        this.emit("end");
        if (!this.allowHalfOpen) this.end();
        if (this.#output === "ended") this.destroy();
      } else {
        // Charge the CPU for decoding the data.
        this.#stack.host.computer?.code(segment.length);
        this.#reopenWindow(this.#peer as TcpSocket, segment.length);
        this.#peer?.observer?.read(segment.length);
        this.emit("data", segment);
      }
    }
  };

  #reopenWindow(sender: TcpSocket, bytes: number): void {
    const confirmed = (): void => {
      sender.#unreadBytes -= bytes;
      sender.#pump();
    };
    // If the sender is not blocked, the update's timing is unobservable. Applying it now saves an event for most
    // messages.
    if (sender.#queuedBytes === 0 && !this.#outbound.link.isCut) {
      confirmed();
    } else {
      this.#outbound.carry(confirmed);
    }
  }

  // ---- closing ------------------------------------------------------------------------------------------------------

  /** Closes the socket. Data that is already in the kernel's buffer is still sent. */
  destroy(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#peer?.observer?.lost();

    this.#truncateQueue(this.#stack.host.sendBufferBytes);
    this.#corks = 0;
    if (this.#output === "open") this.#output = "ending";
    if (this.#peer === null) this.#outbound.cancelRetransmissions();
    if (this.#peer === null || this.#output === "ended") this.#stack.sockets.delete(this);
    this.#pump();
    this.#stack.runInProgramLater(() => this.emit("close"));
  }

  /** Discards all queued data after the first `maxBytes`. */
  #truncateQueue(maxBytes: number): void {
    while (this.#queuedBytes > maxBytes) {
      const last = this.#queue.pop() as Uint8Array;
      const discarded = Math.min(last.length, this.#queuedBytes - maxBytes);
      this.#queuedBytes -= discarded;
      if (discarded < last.length) this.#queue.push(last.subarray(0, last.length - discarded));
    }
  }

  /** Closes the socket with a reset, and discards the data that it has not sent. */
  reset(): void {
    if (this.#isClosed) return;
    // To the peer, a reset looks the same as a crash of this process.
    this.die(/* losesPower */ false);
    this.#stack.sockets.delete(this);
    this.#stack.runInProgramLater(() => this.emit("close"));
  }

  /** Stops the socket as a crash of its process does. The peer gets a reset, unless the machine loses power too. */
  die(losesPower: boolean): void {
    // The system still sends what a socket held when its program closed it.
    if (this.#isClosed && !losesPower) return;
    this.#isClosed = true;
    this.#isDead = true;
    this.#outbound.cancelRetransmissions();
    if (!losesPower && this.#peer !== null) this.#sendReset(this.#peer);
  }

  /** Resets the peer, because this host does not know the connection. */
  #sendReset(peer: TcpSocket): void {
    peer.observer?.lost();
    if (!this.#stack.host.isDark) this.#outbound.carry(() => peer.#fail("read", "ECONNRESET"));
  }

  #fail(what: string, code: string): void {
    const wasClosed = this.#isClosed;
    this.#isClosed = true;
    this.#isDead = true;
    this.#outbound.cancelRetransmissions();
    this.#stack.sockets.delete(this);
    this.observer?.lost();
    this.#peer?.observer?.lost();
    if (wasClosed) return;
    this.#stack.runInProgram(() => {
      this.emit("error", failure(what, code, this.remoteAddress, this.remotePort));
      this.emit("close");
    });
  }
}

function failure(what: string, code: string, host: string, port: number): Error {
  return Object.assign(new Error(`${what} ${code} ${host}:${port}`), { code });
}

function stackOf(host: Host): TcpStack {
  return (host.stack ??= new TcpStack(host)) as TcpStack;
}

/** Returns the TCP sockets for the current boot of `host`. */
export function socketsOf(host: Host): Sockets {
  return stackOf(host);
}
