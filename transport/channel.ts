import type { Clock, Runtime, Socket, TimerHandle } from "../runtime/index.js";
import { DisconnectedError, FrameError } from "./errors.js";
import { FrameDecoder, FrameKind } from "./frames.js";
import { Held, Memory } from "./memory.js";
import { Outbox } from "./outbox.js";
import { SlowFrameDetector } from "./slow-frames.js";

const LINGER_MS = 1000;
/** So much is read from one connection; then the others have their turn, and the timers. Node itself would read 2 MB. */
const TURN_BYTES = 256 << 10;

/** Where the runtime knows no turns, one ends with the promises that its message has settled. */
const SETTLED = Promise.resolve();
const afterPromises = (fn: () => void): void => void SETTLED.then(fn);

/** Numbers a ping, and so its answer. A pong that nobody has asked for has 0. */
const PING = 1;
const ROUND_TRIP_RISE = 1.05;

/** Where nobody wants to know. */
const UNCOUNTED = new Memory(Infinity);

/** Whoever speaks over a channel. */
export interface ChannelOwner {
  /** Whether the other side must send its frames at a least speed: see pace.ts. */
  readonly isHurried?: boolean;
  /** A frame other than ping and pong. What it throws closes the channel. The body is valid only during the call. */
  onFrame(kind: number, id: number, body: Buffer): void;
  /** Once, when nothing can be sent or received any more. */
  onClose(error: Error): void;
}

/** Frames both ways over one socket, and the signs of life on it. Any error closes it and goes no further. */
export class Channel {
  readonly #socket: Socket;
  readonly #owner: ChannelOwner;
  readonly #decoder: FrameDecoder;
  readonly #outbox: Outbox;
  readonly #clock: Clock;
  readonly #atTurnEnd: (fn: () => void) => void;
  #isClosed = false;
  #isPaused = false;
  /** Read since the others last had their turn. */
  #turnBytes = 0;
  /** Stop reading from who does not read: beyond so many queued bytes. Infinity where answers are not owed. */
  #pauseAtBytes = Infinity;
  /** Whether anything came, or was taken, since the last look. */
  #heard = false;
  #drained = false;
  #heardAtMs: number;
  #drainedAtMs: number;
  /** The total time for which this process was stalled while the channel was open. */
  #stalledMs = 0;
  #watch: TimerHandle | undefined;
  #pingedAtMs = 0;
  /** How long a ping takes to the other side and back: falls at once and rises slowly, for busy programs answer late. */
  roundTripMs = 0;
  readonly #pace = new SlowFrameDetector();
  /** Of an unfinished frame, and of what the other side does not take. */
  #frame = new Held(UNCOUNTED);
  /** The number of that frame. */
  #counted = 0;
  #queue = new Held(UNCOUNTED);

  constructor(socket: Socket, owner: ChannelOwner, runtime: Runtime, maxFrameBytes: number, coalesce: boolean) {
    const { clock, atTurnEnd = afterPromises } = runtime;
    this.#socket = socket;
    this.#owner = owner;
    this.#clock = clock;
    this.#atTurnEnd = atTurnEnd;
    this.#decoder = new FrameDecoder(maxFrameBytes);
    this.#outbox = new Outbox(socket, coalesce ? atTurnEnd : null, () => this.#onFlushed());
    this.#heardAtMs = this.#drainedAtMs = clock.now();
    socket.on("data", this.#onData);
    socket.on("drain", this.#onDrain);
    socket.once("end", () => this.destroy(this.#ended()));
    socket.once("error", (cause: Error) =>
      this.destroy(new DisconnectedError(`the connection failed: ${cause.message}`, { cause })),
    );
    socket.once("close", () => this.destroy(this.#ended()));
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get queuedBytes(): number {
    return this.#outbox.queuedBytes;
  }

  /** Of a frame that has not arrived completely, and of what waits to be sent. */
  get heldBytes(): number {
    return this.#decoder.heldBytes + this.#outbox.queuedBytes;
  }

  /** From now on what this channel keeps counts there. Call it once, before there is anything. */
  countIn(memory: Memory): void {
    this.#frame = new Held(memory);
    this.#queue = new Held(memory);
  }

  /** What it keeps, times how long it has done so: in bytes times milliseconds. */
  costAt(nowMs: number): number {
    return this.#frame.costAt(nowMs) + this.#queue.costAt(nowMs);
  }

  send(kind: number, id: number, head: Uint8Array | null, payload: Uint8Array | null): void {
    this.#outbox.add(kind, id, head, payload);
    if (this.#outbox.isBlocked) this.#countQueue();
  }

  /** After the handshake: frames may be larger from now on. */
  acceptFrames(maxBytes: number, pauseAtBytes: number): void {
    this.#decoder.maxBytes = maxBytes;
    this.#pauseAtBytes = pauseAtBytes;
  }

  /** Closes the channel when it is silent, or stuck, for `idleMs`. With `pingMs` it says so often that it is there. */
  watch(idleMs: number, pingMs: number | null): void {
    const intervalMs = pingMs ?? idleMs / 4;
    const dueMs = this.#clock.now() + intervalMs;
    this.#watch = this.#clock.setTimeout(() => {
      const nowMs = this.#clock.now();
      if (nowMs - dueMs > intervalMs) this.#discountStall(nowMs - dueMs);
      if (this.#heard) this.#heardAtMs = nowMs;
      if (this.#drained || !this.#outbox.isBlocked) this.#drainedAtMs = nowMs;
      this.#heard = this.#drained = false;
      if (nowMs - this.#drainedAtMs >= idleMs) {
        this.destroy(new DisconnectedError(`the other side took no data for ${idleMs} ms`));
      } else if (nowMs - this.#heardAtMs >= idleMs && !this.#isPaused) {
        this.destroy(new DisconnectedError(`the other side was silent for ${idleMs} ms`));
      } else if (this.#isTooSlow(nowMs - this.#stalledMs)) {
        this.destroy(new FrameError(`${this.#decoder.pendingBytes} bytes into a frame the rest came too slowly`));
      } else {
        if (pingMs !== null) this.#ping(nowMs);
        // The other side cannot ask for a sign of life while it sends a large frame.
        else if (this.#decoder.pendingBytes > 0) this.send(FrameKind.pong, 0, null, null);
        this.watch(idleMs, pingMs);
      }
    }, intervalMs);
  }

  /** A stalled process neither reads nor pings, and its timers fire before it reads again. That time is not the peer's silence. */
  #discountStall(ms: number): void {
    this.#heardAtMs = Math.min(this.#heardAtMs + ms, this.#clock.now());
    this.#drainedAtMs += ms;
    this.#stalledMs += ms;
  }

  #ping(nowMs: number): void {
    this.#pingedAtMs = nowMs;
    this.send(FrameKind.ping, PING, null, null);
  }

  #onPong(id: number): void {
    if (id !== PING || this.#pingedAtMs === 0) return;
    const tookMs = this.#clock.now() - this.#pingedAtMs;
    this.#pingedAtMs = 0;
    this.roundTripMs = this.roundTripMs === 0 ? tookMs : Math.min(tookMs, this.roundTripMs * ROUND_TRIP_RISE);
  }

  #isTooSlow(nowMs: number): boolean {
    if (this.#owner.isHurried !== true) return false;
    // While we do not read, no time passes for the other side.
    return this.#pace.isTooSlow(this.#isPaused ? 0 : this.#decoder.unfinished, this.#decoder.pendingBytes, nowMs);
  }

  /** Sends what is queued, as far as the socket takes it at once, and then closes. For last words. */
  finish(error: Error): void {
    if (this.#isClosed) return;
    this.#outbox.flush();
    this.#close(error);
    this.#socket.end();
    // Who does not close its side in turn must not keep ours.
    const timer = this.#clock.setTimeout(() => this.#socket.destroy(), LINGER_MS);
    this.#socket.once("close", () => this.#clock.clearTimeout(timer));
  }

  destroy(error: Error): void {
    if (!this.#isClosed) this.#close(error);
    this.#socket.destroy();
  }

  #close(error: Error): void {
    this.#isClosed = true;
    this.#outbox.close();
    this.#frame.set(0);
    this.#queue.set(0);
    if (this.#watch !== undefined) this.#clock.clearTimeout(this.#watch);
    this.#owner.onClose(error);
  }

  readonly #onData = (chunk: Uint8Array): void => {
    if (this.#isClosed) return;
    this.#heard = true;
    try {
      this.#decoder.push(asBuffer(chunk), this.#onFrame);
    } catch (error) {
      this.destroy(error as Error);
      return;
    }
    if (this.#decoder.unfinished !== this.#counted || this.#decoder.heldBytes !== this.#frame.bytes) this.#countFrame();
    if (this.#outbox.queuedBytes >= this.#pauseAtBytes && !this.#isPaused && !this.#isClosed) {
      this.#isPaused = true;
      this.#socket.pause();
    }
    this.#turnBytes += chunk.length;
    if (this.#turnBytes >= TURN_BYTES) this.#giveWay();
  };

  #countFrame(): void {
    if (this.#isClosed) return;
    const { unfinished, heldBytes } = this.#decoder;
    const isNew = unfinished !== this.#counted;
    this.#counted = unfinished;
    this.#frame.set(heldBytes, isNew ? this.#clock.now() : undefined);
  }

  /** What the socket takes at once never counts. */
  #countQueue(): void {
    const { isBlocked, queuedBytes } = this.#outbox;
    const bytes = isBlocked && !this.#isClosed ? queuedBytes : 0;
    const before = this.#queue.bytes;
    if (bytes === before) return;
    const isMoving = before === 0 || bytes < before;
    this.#queue.set(bytes, isMoving ? this.#clock.now() : undefined);
  }

  /** Heartbeats depend on timers: a leader that reads large values from many clients would be deposed. */
  #giveWay(): void {
    this.#turnBytes = 0;
    this.#socket.pause();
    this.#atTurnEnd(() => {
      if (!this.#isPaused) this.#socket.resume();
    });
  }

  readonly #onFrame = (kind: number, id: number, body: Buffer): boolean => {
    // What it was put together in now belongs to whoever takes it.
    if (this.#frame.bytes > 0) this.#countFrame();
    if (kind === FrameKind.ping) this.send(FrameKind.pong, id, null, null);
    else if (kind === FrameKind.pong) this.#onPong(id);
    else this.#owner.onFrame(kind, id, body);
    return !this.#isClosed;
  };

  readonly #onDrain = (): void => {
    this.#drained = true;
    this.#outbox.flush();
  };

  #onFlushed(): void {
    this.#countQueue();
    if (!this.#isPaused || this.#outbox.queuedBytes >= this.#pauseAtBytes / 2) return;
    this.#isPaused = false;
    this.#heardAtMs = this.#clock.now();
    this.#socket.resume();
  }

  #ended(): Error {
    const pending = this.#decoder.pendingBytes;
    if (pending > 0) return new FrameError(`the connection ended ${pending} bytes into a frame`);
    return new DisconnectedError("the other side closed the connection");
  }
}

/** The sockets of Node give Buffers anyway. */
function asBuffer(chunk: Uint8Array): Buffer {
  return chunk instanceof Buffer ? chunk : Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
}
