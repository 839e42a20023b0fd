// Simulated TCP, on which kvraft's real transport and users' services run in a simulation. It models flow control,
// resets, and reads that split or join writes. Each boot of a host has its own `TcpStack`.

import { EventEmitter } from "node:events";

import { Internal, type Listener, type Random, type Resolver, type Socket, type Sockets } from "../../runtime/index.js";
import type { Host, Stack } from "./host.js";
import { DirectedLink } from "./directed-link.js";
import { nameServerOf, SimResolver } from "./names.js";
import { proxyOf } from "./proxy.js";

/** The receive window: maximum bytes in flight to a program or waiting to be read by it. */
const WINDOW_BYTES = 1 << 20;
/** The size of the sender's kernel buffer. Further data waits in the program. */
const SEND_BUFFER_BYTES = 1 << 20;
const SEGMENT_BYTES = 64 << 10;
const FIRST_FREE_PORT = 49_152;
/** The maximum segment size on Ethernet. Longer data is far more likely to arrive in pieces. */
const MSS_BYTES = 1460;
const SPLIT_CHANCE = { short: 0.2, long: 0.7 };
const JOIN_CHANCE = 0.5;

/** The end-of-stream marker, like TCP's FIN. */
const END = Buffer.alloc(0);
const SETTLED = Promise.resolve();

/**
 * A simulated socket offers these members beyond `Socket`. Its class stays private, so that the package's types need
 * none of Node's.
 */
export interface SimulatedSocket extends Socket {
  readonly remoteAddress: string;
  readonly remotePort: number;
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
  #isOver = false;
  #resolver: Resolver | undefined;

  constructor(host: Host) {
    this.host = host;
  }

  get [Internal.resolver](): Resolver | undefined {
    const server = nameServerOf(this.host.network);
    return server && (this.#resolver ??= new SimResolver(this.host, server, (act) => this.tell(act)));
  }

  connect({ host, port }: { readonly host: string; readonly port: number }, addresses?: readonly string[]): Socket {
    const { network } = this.host;
    const owner = addresses === undefined ? host : nameServerOf(network)?.ownerOf(addresses);
    const socket = new TcpSocket(this, network.host(owner ?? host), port);
    // An address that no host has never answers.
    if (this.#isOver || owner === undefined) return socket;
    const resolver = this[Internal.resolver];
    if (resolver !== undefined && addresses === undefined) {
      socket.callAfter(resolver.lookup(host));
    } else {
      socket.call();
    }
    return socket;
  }

  makeListener(): Listener {
    return new TcpListener(this);
  }

  freePort(): number {
    return ++this.#lastPort;
  }

  end(power: boolean): void {
    this.#isOver = true;
    proxyOf(this.host)?.onCrash(power);
    for (const socket of this.sockets) socket.die(power);
    nameServerOf(this.host.network)?.onCrash(this.host.name);
  }

  /** Runs a callback of the program. It is deferred while the program is paused, and dropped after this boot ends. */
  tell(act: () => void): void {
    if (this.#isOver) return;
    if (this.host.gate === null) return act();
    this.host.gate(() => {
      if (!this.#isOver) act();
    });
  }

  /** Like `tell`, but in a separate event. */
  tellLater(act: () => void): void {
    this.host.network.clock.setTimeout(() => this.tell(act), 0);
  }
}

class TcpListener extends EventEmitter implements Listener {
  maxConnections = Infinity;
  readonly #stack: TcpStack;
  #at: { readonly address: string; readonly port: number } | null = null;
  #connections = 0;
  #onClosed: (() => void) | null = null;

  constructor(stack: TcpStack) {
    super();
    this.#stack = stack;
  }

  listen({ host, port }: { readonly host: string; readonly port: number }, onListening: () => void): void {
    const { listeners } = this.#stack;
    if (listeners.has(port)) {
      return this.#stack.tellLater(() => this.emit("error", failure("listen", "EADDRINUSE", host, port)));
    }
    const address = nameServerOf(this.#stack.host.network)?.addressOf(host) ?? host;
    this.#at = { address, port: port === 0 ? this.#stack.freePort() : port };
    listeners.set(this.#at.port, this);
    this.#stack.tellLater(onListening);
  }

  address(): { readonly address: string; readonly port: number } | null {
    return this.#at;
  }

  take(socket: TcpSocket): void {
    this.#stack.tell(() => {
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
    if (this.#at !== null) this.#stack.listeners.delete(this.#at.port);
    this.#onClosed = onClosed;
    this.#closeIfDone();
  }

  #closeIfDone(): void {
    if (this.#onClosed !== null && this.#connections === 0) this.#stack.tellLater(this.#onClosed);
  }
}

class TcpSocket extends EventEmitter implements SimulatedSocket {
  readonly remoteAddress: string;
  readonly remotePort: number;
  writableNeedDrain = false;
  /** Whether the socket stays writable after the other side has ended. */
  allowHalfOpen = false;
  /**
   * If present, it splits and joins the data that this socket receives. Otherwise a short write arrives as one read.
   */
  chunking: Random | undefined;
  observer: WriteObserver | undefined;
  readonly #stack: TcpStack;
  /** The direction from this socket to its peer. */
  readonly #way: DirectedLink;
  #other: TcpSocket | null = null;
  /** A closed socket receives nothing and emits no more events. */
  #isClosed = false;
  /** Whether the socket's process or machine has crashed. */
  #isDead = false;
  #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  /** The bytes sent that the peer's program has not read yet, as far as this side knows. */
  #unreadBytes = 0;
  /** The number of segments that are on their way to this socket, and certain to arrive. */
  #incoming = 0;
  #isSending = false;
  #corks = 0;
  #isEnding = false;
  #hasSentEnd = false;
  #hasReadEnd = false;
  /** The data that has arrived but has not been read. */
  readonly #arrived: Buffer[] = [];
  #isPaused = false;
  /** Whether a read is already scheduled for the program. */
  #isReadable = false;

  constructor(stack: TcpStack, to: Host, port: number) {
    super();
    this.#stack = stack;
    this.remoteAddress = to.name;
    this.remotePort = port;
    this.#way = new DirectedLink(stack.host.linkTo(to), () => this.#fail("read", "ETIMEDOUT"));
    stack.sockets.add(this);
  }

  get writableLength(): number {
    return Math.max(0, this.#queuedBytes - SEND_BUFFER_BYTES);
  }

  /**
   * Connects to the port. The attempt is refused if nothing listens, and hangs if the host is unreachable. A proxy
   * listens even while the program does not.
   */
  call(): void {
    const { to } = this.#way.link;
    this.#way.carry(() => {
      if (to.isDark) return;
      const stack = stackOf(to);
      const called = new TcpSocket(stack, this.#stack.host, this.#stack.freePort());
      called.#other = this;
      const listener = stack.listeners.get(this.remotePort);
      const proxy = proxyOf(to);
      const isListening = proxy?.isListening ?? listener !== undefined;
      if (!isListening) {
        called.#isClosed = true;
        stack.sockets.delete(called);
        called.#way.carry(() => this.#fail("connect", "ECONNREFUSED"));
        return;
      }
      called.#way.carry(() => this.#onConnected(called));
      if (listener === undefined) return proxy?.close(called);
      proxy?.relay(called);
      listener.take(called);
    });
  }

  /** Connects once a lookup has succeeded, as Node does with a host name. */
  callAfter(lookup: Promise<unknown>): void {
    lookup.then(
      () => {
        if (!this.#isClosed) this.call();
      },
      ({ code }: { code: string }) => this.#fail("getaddrinfo", code),
    );
  }

  #onConnected(called: TcpSocket): void {
    if (this.#isDead) return this.#refuse(called);
    this.#other = called;
    if (this.#isClosed) {
      this.#pump();
    } else {
      this.#stack.tell(() => this.emit("connect"));
    }
  }

  // ---- sending ------------------------------------------------------------------------------------------------------

  write(chunk: Uint8Array): boolean {
    if (this.#isClosed || this.#isEnding || chunk.length === 0) return true;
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
    this.#isEnding = true;
    this.#pump();
  }

  #pump(): void {
    if (this.#isSending || this.#corks > 0 || this.#other === null || this.#isDead) return;
    if (this.#queuedBytes === 0) return this.#sendEnd();
    const freeBytes = WINDOW_BYTES - this.#unreadBytes;
    if (freeBytes <= 0) return;
    const segment = this.#take(this.#other.#split(Math.min(freeBytes, SEGMENT_BYTES, this.#queuedBytes)));
    const { link } = this.#way;
    link.from.network.note(segment.length);
    this.#unreadBytes += segment.length;
    this.#isSending = true;
    this.#way.load(segment.length, () => this.#launch(segment));
  }

  #launch(segment: Buffer): void {
    if (this.#isDead) return;
    const other = this.#other as TcpSocket;
    const heldMs = this.#way.link.to.heldMs(segment);
    if (heldMs > 0) this.#way.stall(heldMs);
    this.#way.carry(
      () => other.#receive(segment),
      () => {
        other.#incoming++;
        this.#isSending = false;
        if (this.writableLength === 0) this.#drain();
        this.#pump();
      },
    );
  }

  #sendEnd(): void {
    if (!this.#isEnding || this.#hasSentEnd) return;
    this.#hasSentEnd = true;
    const other = this.#other as TcpSocket;
    this.#way.carry(() => other.#receive(END));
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
    void SETTLED.then(() => this.#stack.tell(() => this.emit("drain")));
  }

  #take(bytes: number): Buffer {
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
    void SETTLED.then(() => this.#announce());
  }

  /** Returns how many of the bytes that the peer can send go into its next segment. */
  #split(bytes: number): number {
    const chance = bytes > MSS_BYTES ? SPLIT_CHANCE.long : SPLIT_CHANCE.short;
    return this.chunking !== undefined && this.chunking.next() < chance ? this.chunking.int(1, bytes) : bytes;
  }

  #receive(segment: Buffer): void {
    if (segment !== END) this.#incoming--;
    if (this.#isClosed) {
      if (segment !== END) this.#refuse(this.#other as TcpSocket);
    } else if (this.chunking === undefined || segment === END) {
      this.#arrived.push(segment);
      this.#announce();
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
    if (this.#incoming === 0 || random.next() >= JOIN_CHANCE) this.#announce();
  }

  /**
   * Schedules one read, however much data arrives meanwhile, so that a busy program serves its sockets and timers
   * fairly.
   */
  #announce(): void {
    if (this.#isReadable) return;
    this.#isReadable = true;
    this.#stack.tell(this.#read);
  }

  readonly #read = (): void => {
    this.#isReadable = false;
    while (this.#arrived.length > 0 && !this.#isPaused && !this.#isClosed) {
      const segment = this.#arrived.shift() as Buffer;
      if (segment === END) {
        this.#hasReadEnd = true;
        this.emit("end");
        if (!this.allowHalfOpen) this.end();
        if (this.#hasSentEnd) this.destroy();
      } else {
        this.#stack.host.computer?.code(segment.length);
        this.#confirm(this.#other as TcpSocket, segment.length);
        this.#other?.observer?.read(segment.length);
        this.emit("data", segment);
      }
    }
  };

  /** Reopens the sender's window by the number of bytes read. */
  #confirm(sender: TcpSocket, bytes: number): void {
    const confirmed = (): void => {
      sender.#unreadBytes -= bytes;
      sender.#pump();
    };
    // If the sender is not blocked, the update's timing is unobservable. Applying it now saves an event for most
    // messages.
    if (sender.#queuedBytes === 0 && !this.#way.link.isCut) {
      confirmed();
    } else {
      this.#way.carry(confirmed);
    }
  }

  // ---- closing ------------------------------------------------------------------------------------------------------

  /** Closes the socket. Data that is already in the kernel's buffer is still sent. */
  destroy(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#other?.observer?.lost();
    while (this.writableLength > 0) {
      const last = this.#queue.pop() as Uint8Array;
      const left = Math.max(0, last.length - this.writableLength);
      this.#queuedBytes -= last.length - left;
      if (left > 0) this.#queue.push(last.subarray(0, left));
    }
    this.#corks = 0;
    this.#isEnding = true;
    if (this.#other === null) this.#way.forget();
    if (this.#other === null || this.#hasSentEnd) this.#stack.sockets.delete(this);
    this.#pump();
    this.#stack.tellLater(() => this.emit("close"));
  }

  /** Closes the socket with a reset, and discards the data that it has not sent. */
  reset(): void {
    if (this.#isClosed) return;
    this.die(false);
    this.#stack.sockets.delete(this);
    this.#stack.tellLater(() => this.emit("close"));
  }

  /** Called when the socket's process crashes. If `power` is true, its machine lost power too. */
  die(power: boolean): void {
    // The system still sends what a socket held when its program closed it.
    if (this.#isClosed && !power) return;
    this.#isClosed = true;
    this.#isDead = true;
    this.#way.forget();
    if (!power && this.#other !== null) this.#refuse(this.#other);
  }

  /** Resets the peer, because this host does not know the connection. */
  #refuse(other: TcpSocket): void {
    other.observer?.lost();
    if (!this.#stack.host.isDark) this.#way.carry(() => other.#fail("read", "ECONNRESET"));
  }

  #fail(what: string, code: string): void {
    const wasClosed = this.#isClosed;
    this.#isClosed = true;
    this.#isDead = true;
    this.#way.forget();
    this.#stack.sockets.delete(this);
    this.observer?.lost();
    this.#other?.observer?.lost();
    if (wasClosed) return;
    this.#stack.tell(() => {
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
