// The layer between a socket and the RPC code, on both sides of a connection: dial.ts and session.ts each own a
// `Channel`. It joins the frame decoder (frames.ts) and the send queue (outbox.ts), and detects a dead connection with
// pings. A client's unused connection becomes dormant, which means that it pings far less often.

import type { Clock, Runtime, Socket, TimerHandle } from "../../runtime/index.js";
import { DisconnectedError, FrameError } from "../errors.js";
import { FrameDecoder, FrameKind } from "./frames.js";
import { Held, Memory } from "../limits/memory.js";
import { Outbox } from "./outbox.js";
import { SlowFrameDetector } from "./slow-frames.js";

/** After a graceful close, the socket is destroyed if the remote side has not closed its half within this time. */
const LINGER_MS = 1000;
/** After reading this many bytes, a connection yields to other connections and timers. Node alone would read 2 MB. */
const YIELD_BYTES = 256 << 10;

/** If the runtime has no `atTurnEnd`, a microtask stands in for the end of the event-loop tick. */
const SETTLED = Promise.resolve();
const inMicrotask = (fn: () => void): void => void SETTLED.then(fn);

/** The frame id of a ping and of its pong. An unsolicited pong has id 0. */
const PING = 1;
/**
 * A client's idle connection asks to become dormant with the ping id `ASK_DORMANT`, and the server agrees with the pong
 * id `GRANT_DORMANT`. Both sides then stop their keep-alive timers until either sends something. An older server echoes
 * the id, so the pings go on.
 */
const ASK_DORMANT = 2;
const GRANT_DORMANT = 3;
/** A dormant client pings after this many intervals. An interval is at most a third of the server's idle timeout. */
const DORMANT_PINGS = 20;
/** The server's side stays dormant for this many idle timeouts, which is at least as long as the client's does. */
const DORMANT_IDLE_TIMEOUTS = Math.ceil(DORMANT_PINGS / 3);
/** The largest factor by which one ping can raise the estimated round-trip time. */
const ROUND_TRIP_RISE = 1.05;

/** The unlimited memory budget of channels whose buffers are not accounted for. */
const UNCOUNTED = new Memory(Infinity);

/** Receives the frames and the close event of a channel. */
export interface ChannelOwner {
  /** Whether the remote side must send its frames at a minimum rate. See slow-frames.ts. */
  readonly hasMinReadRate?: boolean;
  /** Whether the connection is a client's, and has had no call in flight for a while, apart from a background poll. */
  readonly isUnused?: boolean;
  /** Handles any frame but ping and pong. Throwing closes the channel. `body` is valid only during the call. */
  onFrame(kind: number, id: number, body: Buffer): void;
  /** Called once, when the channel can neither send nor receive any more. */
  onClose(error: Error): void;
}

/**
 * Sends and receives frames over one socket, with keep-alive pings and backpressure. An error closes the channel and is
 * passed to its owner; it is never thrown.
 */
export class Channel {
  readonly #socket: Socket;
  readonly #owner: ChannelOwner;
  readonly #decoder: FrameDecoder;
  readonly #outbox: Outbox;
  readonly #clock: Clock;
  readonly #atTickEnd: (fn: () => void) => void;
  #isClosed = false;
  #isPaused = false;
  /** Bytes read since this channel last yielded to the event loop. */
  #bytesSinceYield = 0;
  /**
   * Backpressure: reading pauses when this many outgoing bytes are queued. Infinity on the side that sends no replies.
   */
  #pauseAtBytes = Infinity;
  /** Whether data arrived, and whether the socket drained, since the last idle check. */
  #received = false;
  #drained = false;
  #receivedAtMs: number;
  #drainedAtMs: number;
  /** The total time for which this process was stalled while the channel was open. */
  #stalledMs = 0;
  /** The timer of the next idle check, or of the end of dormancy. */
  #watch: TimerHandle | undefined;
  #idleMs = Infinity;
  #pingMs: number | null = null;
  #isDormant = false;
  #pingedAtMs = 0;
  /**
   * The estimated round-trip time of a ping. It falls at once but rises slowly, because a busy process replies late.
   */
  roundTripMs = 0;
  /** The time that the last ping has taken. */
  lastPingMs = 0;
  /** The ping intervals in a row that have passed without data, and without a stall of this process. */
  missedPings = 0;
  readonly #slowFrames = new SlowFrameDetector();
  /** The memory charged for an incomplete incoming frame. `#queue` is the charge for outgoing bytes not yet sent. */
  #frame = new Held(UNCOUNTED);
  /** The sequence number of the incomplete frame that `#frame` accounts for. */
  #counted = 0;
  #queue = new Held(UNCOUNTED);

  constructor(socket: Socket, owner: ChannelOwner, runtime: Runtime, maxFrameBytes: number, coalesce: boolean) {
    const { clock, atTurnEnd = inMicrotask } = runtime;
    this.#socket = socket;
    this.#owner = owner;
    this.#clock = clock;
    this.#atTickEnd = atTurnEnd;
    this.#decoder = new FrameDecoder(maxFrameBytes);
    this.#outbox = new Outbox(socket, coalesce ? atTurnEnd : null, () => this.#onFlushed());
    this.#receivedAtMs = this.#drainedAtMs = clock.now();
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

  /** Bytes buffered for an incomplete incoming frame and for outgoing frames. */
  get heldBytes(): number {
    return this.#decoder.heldBytes + this.#outbox.queuedBytes;
  }

  /** Charges this channel's buffers to `memory`. Call it once, before anything is buffered. */
  countIn(memory: Memory): void {
    this.#frame = new Held(memory);
    this.#queue = new Held(memory);
  }

  /** Returns the eviction score of this channel: its buffered bytes multiplied by their age in milliseconds. */
  costAt(nowMs: number): number {
    return this.#frame.costAt(nowMs) + this.#queue.costAt(nowMs);
  }

  send(kind: number, id: number, head: Uint8Array | null, payload: Uint8Array | null): void {
    if (this.#isDormant) this.#wake();
    this.#outbox.add(kind, id, head, payload);
    if (this.#outbox.isBlocked) this.#countQueue();
  }

  /** Raises the frame size limit after the handshake, and sets the backpressure threshold. */
  acceptFrames(maxBytes: number, pauseAtBytes: number): void {
    this.#decoder.maxBytes = maxBytes;
    this.#pauseAtBytes = pauseAtBytes;
  }

  /**
   * Closes the channel if it receives nothing, or cannot send, for `idleMs`. Sends a ping every `pingMs` unless that is
   * null.
   */
  watch(idleMs: number, pingMs: number | null): void {
    this.#idleMs = idleMs;
    this.#pingMs = pingMs;
    const intervalMs = pingMs ?? idleMs / 4;
    const dueMs = this.#clock.now() + intervalMs;
    this.#watch = this.#clock.setTimeout(() => {
      const nowMs = this.#clock.now();
      if (nowMs - dueMs > intervalMs) this.#discountStall(nowMs - dueMs);
      const isSilent = !this.#received && nowMs - dueMs <= intervalMs;
      this.missedPings = isSilent ? this.missedPings + 1 : 0;
      if (this.#received) this.#receivedAtMs = nowMs;
      if (this.#drained || !this.#outbox.isBlocked) this.#drainedAtMs = nowMs;
      this.#received = this.#drained = false;
      if (nowMs - this.#drainedAtMs >= idleMs) {
        this.destroy(new DisconnectedError(`the other side took no data for ${idleMs} ms`));
      } else if (nowMs - this.#receivedAtMs >= idleMs && !this.#isPaused) {
        this.destroy(new DisconnectedError(`the other side was silent for ${idleMs} ms`));
      } else if (this.#isTooSlow(nowMs - this.#stalledMs)) {
        this.destroy(new FrameError(`${this.#decoder.pendingBytes} bytes into a frame, the rest arrived too slowly`));
      } else {
        if (pingMs !== null) {
          this.#ping(nowMs);
        } else if (this.#decoder.pendingBytes > 0) {
          // The remote side's pings are stuck behind the large frame that it is sending, so send an unsolicited pong.
          this.send(FrameKind.pong, 0, null, null);
        }
        this.watch(idleMs, pingMs);
      }
    }, intervalMs);
  }

  /**
   * Keeps a stall of this process from counting towards the idle timeout. A stalled process neither reads nor pings,
   * and its timers fire before it reads again, so the remote side would wrongly seem silent.
   */
  #discountStall(ms: number): void {
    this.#receivedAtMs = Math.min(this.#receivedAtMs + ms, this.#clock.now());
    this.#drainedAtMs += ms;
    this.#stalledMs += ms;
  }

  #ping(nowMs: number): void {
    this.#pingedAtMs = nowMs;
    this.send(FrameKind.ping, this.#owner.isUnused === true ? ASK_DORMANT : PING, null, null);
  }

  #onPing(id: number): void {
    // The serving side is the one that checks for idleness, but sends no pings.
    const isServing = this.#watch !== undefined && this.#pingMs === null;
    const isGranted = id === ASK_DORMANT && isServing && !this.#outbox.isBlocked;
    this.send(FrameKind.pong, isGranted ? GRANT_DORMANT : id, null, null);
    if (isGranted) this.#sleep(DORMANT_IDLE_TIMEOUTS * this.#idleMs);
  }

  #sleep(ms: number): void {
    if (this.#isClosed) return;
    this.#clock.clearTimeout(this.#watch as TimerHandle);
    this.#isDormant = true;
    this.#outbox.shrink();
    this.#watch = this.#clock.setTimeout(() => this.#wake(), ms);
  }

  /** Resumes the keep-alive. The immediate ping shows within one interval whether the server has died meanwhile. */
  #wake(): void {
    this.#isDormant = false;
    if (this.#isClosed) return;
    this.#clock.clearTimeout(this.#watch as TimerHandle);
    this.#received = false;
    this.#receivedAtMs = this.#drainedAtMs = this.#clock.now();
    this.watch(this.#idleMs, this.#pingMs);
    if (this.#pingMs !== null) this.#ping(this.#receivedAtMs);
  }

  #onPong(id: number): void {
    if (id === 0 || this.#pingedAtMs === 0) return;
    if (id === GRANT_DORMANT && this.#owner.isUnused === true) this.#sleep(DORMANT_PINGS * (this.#pingMs as number));
    const tookMs = this.#clock.now() - this.#pingedAtMs;
    this.#pingedAtMs = 0;
    this.lastPingMs = tookMs;
    this.roundTripMs = this.roundTripMs === 0 ? tookMs : Math.min(tookMs, this.roundTripMs * ROUND_TRIP_RISE);
  }

  #isTooSlow(nowMs: number): boolean {
    if (this.#owner.hasMinReadRate !== true) return false;
    // Skip the minimum-rate check while this side has paused reading, because the delay is not the sender's fault.
    return this.#slowFrames.isTooSlow(this.#isPaused ? 0 : this.#decoder.unfinished, this.#decoder.pendingBytes, nowMs);
  }

  /**
   * Closes gracefully: first flushes as much as the socket takes at once, so that a final frame such as a refusal
   * arrives.
   */
  finish(error: Error): void {
    if (this.#isClosed) return;
    this.#outbox.flush();
    this.#close(error);
    this.#socket.end();
    // A remote side that never closes its half must not keep this socket open.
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
    if (this.#isDormant) this.#wake();
    this.#received = true;
    this.missedPings = 0;
    try {
      this.#decoder.push(asBuffer(chunk), this.#onFrame);
    } catch (error) {
      this.destroy(error as Error);
      return;
    }
    if (this.#isDormant && this.#decoder.pendingBytes > 0) this.#wake();
    if (this.#decoder.unfinished !== this.#counted || this.#decoder.heldBytes !== this.#frame.bytes) this.#countFrame();
    if (this.#outbox.queuedBytes >= this.#pauseAtBytes && !this.#isPaused && !this.#isClosed) {
      this.#isPaused = true;
      this.#socket.pause();
    }
    this.#bytesSinceYield += chunk.length;
    if (this.#bytesSinceYield >= YIELD_BYTES) this.#yield();
  };

  #countFrame(): void {
    if (this.#isClosed) return;
    const { unfinished, heldBytes } = this.#decoder;
    const isNew = unfinished !== this.#counted;
    this.#counted = unfinished;
    this.#frame.set(heldBytes, isNew ? this.#clock.now() : undefined);
  }

  /** Charges the outgoing queue to the memory budget. Bytes that the socket takes at once are never charged. */
  #countQueue(): void {
    const { isBlocked, queuedBytes } = this.#outbox;
    const bytes = isBlocked && !this.#isClosed ? queuedBytes : 0;
    const before = this.#queue.bytes;
    if (bytes === before) return;
    const isMoving = before === 0 || bytes < before;
    this.#queue.set(bytes, isMoving ? this.#clock.now() : undefined);
  }

  /**
   * Yields to the event loop. Otherwise large values from many clients would delay a leader's heartbeats and depose it.
   */
  #yield(): void {
    this.#bytesSinceYield = 0;
    this.#socket.pause();
    this.#atTickEnd(() => {
      if (!this.#isPaused) this.#socket.resume();
    });
  }

  readonly #onFrame = (kind: number, id: number, body: Buffer): boolean => {
    // A frame in the same chunk as the grant of dormancy shows that the other side is awake again.
    if (this.#isDormant) this.#wake();
    // The reassembly buffer passes to the frame's handler, so stop charging it to this channel.
    if (this.#frame.bytes > 0) this.#countFrame();
    if (kind === FrameKind.ping) {
      this.#onPing(id);
    } else if (kind === FrameKind.pong) {
      this.#onPong(id);
    } else {
      this.#owner.onFrame(kind, id, body);
    }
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
    this.#receivedAtMs = this.#clock.now();
    this.#socket.resume();
  }

  #ended(): Error {
    const pending = this.#decoder.pendingBytes;
    if (pending > 0) return new FrameError(`the connection ended ${pending} bytes into a frame`);
    return new DisconnectedError("the other side closed the connection");
  }
}

/** Views a chunk as a Buffer without copying. Node's sockets already deliver Buffers. */
function asBuffer(chunk: Uint8Array): Buffer {
  return chunk instanceof Buffer ? chunk : Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
}
