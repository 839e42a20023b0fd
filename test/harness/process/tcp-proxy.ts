import { connect, createServer, type AddressInfo, type Server, type Socket } from "node:net";

import type { Random } from "../../../runtime/index.js";

/** The link conditions of one direction. */
export interface Conditions {
  /**
   * If true, nothing arrives and no error is reported. The data are delivered once the block ends, as TCP would
   * retransmit them.
   */
  isBlocked: boolean;
  /** Each chunk is delayed by this, plus up to `jitterMs`. The order is preserved. */
  delayMs: number;
  jitterMs: number;
  /** The bandwidth, which all connections share. */
  bytesPerSecond: number;
  /** The most bytes in flight on one connection. Beyond that the sender waits, as with real buffers. */
  maxQueuedBytes: number;
}

/** One direction through the proxy. */
interface Direction extends Conditions {
  /** The time at which the link will have finished transmitting the bytes that it has accepted. */
  freeAt: number;
}

const CLEAR: Readonly<Conditions> = {
  isBlocked: false,
  delayMs: 0,
  jitterMs: 0,
  bytesPerSecond: Infinity,
  maxQueuedBytes: 256 << 10,
};

/** A slow link sends this many chunks per second, so that no connection waits long for another one. */
const PIECES_A_SECOND = 100;
/**
 * Timers fire a few milliseconds late. The link may make up for this much lost time, so that it still reaches its
 * bandwidth.
 */
const LATE_MS = 20;

interface Piece {
  /** A chunk of data, or the way in which the sender closed the connection. */
  content: Buffer | "end" | "reset";
  /** The earliest time at which the chunk may be delivered. */
  due: number;
}

/** One direction of one connection. */
class Flow {
  readonly #from: Socket;
  readonly #to: Socket;
  readonly #way: Direction;
  readonly #random: Random;
  readonly #queue: Piece[] = [];
  #queuedBytes = 0;
  #lastDue = 0;
  /** The time at which the link will have transmitted the first queued chunk. */
  #arrival: number | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(from: Socket, to: Socket, way: Direction, random: Random) {
    this.#from = from;
    this.#to = to;
    this.#way = way;
    this.#random = random;
    from.on("data", (bytes) => {
      this.#queuedBytes += bytes.length;
      if (this.#queuedBytes > way.maxQueuedBytes) from.pause();
      this.#push(bytes);
    });
    from.once("end", () => this.#push("end"));
    from.once("close", () => {
      if (!from.readableEnded) this.#push("reset");
    });
  }

  /** Delivers the chunks that are due. */
  pass(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const { isBlocked, bytesPerSecond } = this.#way;
    if (isBlocked || this.#to.destroyed) return;
    for (let piece = this.#queue[0]; piece !== undefined; piece = this.#queue[0]) {
      const now = performance.now();
      if (piece.due > now) return this.#passLater(piece.due - now);
      const { content } = piece;
      if (typeof content === "string") {
        this.#queue.shift();
        if (content === "end") {
          this.#to.end();
        } else {
          this.#to.resetAndDestroy();
        }
        continue;
      }
      const part = content.subarray(0, Math.ceil(bytesPerSecond / PIECES_A_SECOND));
      // Reserve time on the link before waiting, so that no connection starves.
      this.#arrival ??= this.#way.freeAt =
        Math.max(this.#way.freeAt, now - LATE_MS) + (1000 * part.length) / bytesPerSecond;
      if (this.#arrival > now) return this.#passLater(this.#arrival - now);
      this.#arrival = undefined;
      this.#to.write(part);
      this.#queuedBytes -= part.length;
      if (part.length === content.length) {
        this.#queue.shift();
      } else {
        piece.content = content.subarray(part.length);
      }
      if (this.#queuedBytes <= this.#way.maxQueuedBytes / 2 && !this.#from.destroyed) this.#from.resume();
    }
  }

  stop(): void {
    clearTimeout(this.#timer);
  }

  #push(content: Piece["content"]): void {
    const { delayMs, jitterMs } = this.#way;
    const delay = delayMs + this.#random.next() * jitterMs;
    this.#lastDue = Math.max(this.#lastDue, performance.now() + delay);
    this.#queue.push({ content, due: this.#lastDue });
    if (this.#timer === undefined) this.pass();
  }

  #passLater(ms: number): void {
    this.#timer = setTimeout(() => this.pass(), ms);
  }
}

interface Connection {
  readonly sockets: readonly Socket[];
  readonly flows: readonly Flow[];
}

/** A TCP proxy that simulates network conditions: delay, limited bandwidth, black holes and resets. */
export class TcpProxy {
  /** `forward` carries the bytes from the connecting side to the listening side, and `backward` those in return. */
  readonly forward: Direction = { ...CLEAR, freeAt: 0 };
  readonly backward: Direction = { ...CLEAR, freeAt: 0 };
  /** If true, new connections are reset at once, as if the target were not listening. */
  isRefusing = false;
  readonly #server: Server;
  readonly #target: number;
  readonly #random: Random;
  readonly #connections = new Set<Connection>();
  /** Connections that were accepted while `forward` is blocked, and so have not been passed to the target yet. */
  readonly #callers = new Set<Socket>();

  private constructor(target: number, random: Random) {
    this.#target = target;
    this.#random = random;
    this.#server = createServer({ allowHalfOpen: true, pauseOnConnect: true }, (socket) => this.#accept(socket));
  }

  /** Starts a proxy that forwards to the port `target` on loopback. */
  static async listen(target: number, random: Random): Promise<TcpProxy> {
    const proxy = new TcpProxy(target, random);
    await new Promise<void>((resolve) => proxy.#server.listen(0, "127.0.0.1", resolve));
    return proxy;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** Blocks both directions, as if the cable were pulled. */
  block(): void {
    this.forward.isBlocked = true;
    this.backward.isBlocked = true;
  }

  /** Restores normal conditions in both directions, and delivers the data that were held back. */
  heal(): void {
    Object.assign(this.forward, CLEAR);
    Object.assign(this.backward, CLEAR);
    this.isRefusing = false;
    this.conditionsChanged();
  }

  /** Call this after improving the conditions, to deliver the data that were held back. */
  conditionsChanged(): void {
    if (!this.forward.isBlocked) for (const caller of this.#callers) this.#dial(caller);
    for (const { flows } of this.#connections) for (const flow of flows) flow.pass();
  }

  /** Resets every connection at both ends. Data in flight are lost. */
  reset(): void {
    for (const { sockets } of this.#connections) for (const socket of sockets) socket.resetAndDestroy();
    for (const caller of this.#callers) caller.resetAndDestroy();
  }

  async close(): Promise<void> {
    this.reset();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #accept(caller: Socket): void {
    // Ignore errors here, because each is followed by "close", whose handler cleans up.
    caller.on("error", () => {});
    if (this.isRefusing) return void caller.resetAndDestroy();
    this.#callers.add(caller);
    caller.once("close", () => this.#callers.delete(caller));
    if (!this.forward.isBlocked) this.#dial(caller);
  }

  #dial(caller: Socket): void {
    this.#callers.delete(caller);
    const called = connect({ port: this.#target, host: "127.0.0.1", allowHalfOpen: true, noDelay: true });
    caller.setNoDelay(true);
    const flows = [
      new Flow(caller, called, this.forward, this.#random),
      new Flow(called, caller, this.backward, this.#random),
    ];
    const connection: Connection = { sockets: [caller, called], flows };
    this.#connections.add(connection);
    called.on("error", () => {});
    for (const socket of connection.sockets) {
      socket.once("close", () => {
        if (!connection.sockets.every((each) => each.destroyed)) return;
        for (const flow of flows) flow.stop();
        this.#connections.delete(connection);
      });
    }
    caller.resume();
  }
}
