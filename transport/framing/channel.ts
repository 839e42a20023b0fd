// The layer between a socket and the RPC code, on both sides of a connection: dial.ts and session.ts each own a
// `Channel`. It joins the frame decoder (frames.ts) and the send queue (outbox.ts), and detects a dead connection with
// pings.
//
// Only the calling side sends pings, and the serving side answers them. Both sides run a periodic check (`watch`) that
// closes the connection after the idle timeout. A channel is in one of these states:
//
//   active  -> dormant   A client's connection is unused, and the server has agreed to suspend the pings and checks.
//   dormant -> active    It sends or receives something, or it has been dormant for the longest time allowed.
//   either  -> closed    This state is final.

import { MIN_BYTES_PER_MS, type Clock, type Runtime, type Socket, type TimerHandle } from "../../runtime/index.js";
import { DisconnectedError, FrameError } from "../errors.js";
import { FrameDecoder, FrameKind } from "./frames.js";
import { BufferCharge, Memory } from "../limits/memory.js";
import { Outbox } from "./outbox.js";
import { SlowFrameDetector } from "./slow-frames.js";

/** After a graceful close, the socket is destroyed if the remote side has not closed its half within this time. */
const LINGER_MS = 1000;
/** After reading this many bytes, a connection yields to other connections and timers. Node alone would read 2 MB. */
const YIELD_BYTES = 256 << 10;

/** `Runtime.atTickEnd` runs a function at the end of the event-loop tick. If it is missing, a microtask stands in. */
const RESOLVED = Promise.resolve();
const inMicrotask = (fn: () => void): void => void RESOLVED.then(fn);

/** The frame id of a ping and of its pong. An unsolicited pong has id 0. */
const PING = 1;
/**
 * A client's idle connection asks to become dormant with the ping id `ASK_DORMANT`, and the server agrees with the pong
 * id `GRANT_DORMANT`. Both sides then stop their keep-alive timers until either sends something. A server that does
 * not agree echoes the id, so the pings go on.
 */
const ASK_DORMANT = 2;
const GRANT_DORMANT = 3;
/** A dormant client wakes and pings again after this many ping intervals. */
const DORMANT_PINGS = 20;
/**
 * A dormant server wakes after this many idle timeouts, which is no earlier than its client, because a ping interval is
 * at most a third of the idle timeout.
 */
const DORMANT_IDLE_TIMEOUTS = Math.ceil(DORMANT_PINGS / 3);
/** The largest factor by which one ping can raise the estimated round-trip time. */
const ROUND_TRIP_RISE = 1.05;

/** The unlimited memory budget of channels whose buffers are not accounted for. */
const UNCOUNTED = new Memory(Infinity);

type State = "active" | "dormant" | "closed";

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
  #state: State = "active";
  /** Whether backpressure has paused reading. */
  #isPaused = false;
  /** Bytes read since this channel last yielded to the event loop. */
  #bytesSinceYield = 0;
  /**
   * Backpressure: reading pauses when this many outgoing bytes are queued. Infinity on the side that sends no replies.
   */
  #pauseAtBytes = Infinity;
  /** Whether data arrived, and whether the socket drained, since the last idle check. */
  #hasReceived = false;
  #hasDrained = false;
  #receivedAtMs: number;
  #drainedAtMs: number;
  /** The bytes of the last flush that the kernel did not take at once. */
  #undrainedBytes = 0;
  /** The total time for which this process was stalled while the channel was open. */
  #stalledMs = 0;
  /** The timer of the next idle check, or of the end of dormancy. */
  #checkTimer: TimerHandle | undefined;
  #idleMs = Infinity;
  /** The ping interval. It is null on the serving side, and until `watch` is called. */
  #pingMs: number | null = null;
  /** When the last ping was sent, or 0 if no ping awaits its pong. */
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
  /** The memory charged for an incomplete incoming frame. */
  #frameCharge = new BufferCharge(UNCOUNTED);
  /** The sequence number of that frame, or 0 if there is none. */
  #chargedFrameNumber = 0;
  /** The memory charged for outgoing bytes that the socket has not taken yet. */
  #queueCharge = new BufferCharge(UNCOUNTED);

  constructor(socket: Socket, owner: ChannelOwner, runtime: Runtime, maxFrameBytes: number, coalesce: boolean) {
    const { clock, atTickEnd = inMicrotask } = runtime;
    this.#socket = socket;
    this.#owner = owner;
    this.#clock = clock;
    this.#atTickEnd = atTickEnd;
    this.#decoder = new FrameDecoder(maxFrameBytes);
    this.#outbox = new Outbox(socket, coalesce ? atTickEnd : null, () => this.#onFlushed());
    this.#receivedAtMs = this.#drainedAtMs = clock.now();

    socket.on("data", this.#onData);
    socket.on("drain", this.#onDrain);
    socket.once("end", () => this.destroy(this.#endError()));
    socket.once("error", (cause: Error) =>
      this.destroy(new DisconnectedError(`the connection failed: ${cause.message}`, { cause })),
    );
    socket.once("close", () => this.destroy(this.#endError()));
  }

  get isClosed(): boolean {
    return this.#state === "closed";
  }

  get queuedBytes(): number {
    return this.#outbox.queuedBytes;
  }

  /** Bytes buffered for an incomplete incoming frame and for outgoing frames. */
  get heldBytes(): number {
    return this.#decoder.heldBytes + this.#outbox.queuedBytes;
  }

  /** Whether a frame has begun to arrive, and more of it has arrived in the last ping interval. */
  get isReceivingFrame(): boolean {
    return this.#decoder.pendingBytes > 0 && this.missedPings === 0;
  }

  /** Charges this channel's buffers to `memory`. Call it once, before anything is buffered. */
  countIn(memory: Memory): void {
    this.#frameCharge = new BufferCharge(memory);
    this.#queueCharge = new BufferCharge(memory);
  }

  /**
   * Returns this channel's eviction score: its buffered bytes times their age in milliseconds. A server that is out of
   * memory disconnects the clients with the highest scores.
   */
  costAt(nowMs: number): number {
    return this.#frameCharge.costAt(nowMs) + this.#queueCharge.costAt(nowMs);
  }

  send(kind: number, id: number, head: Uint8Array | null, payload: Uint8Array | null): void {
    if (this.#state === "dormant") this.#wake();
    this.#outbox.add(kind, id, head, payload);
    if (this.#outbox.isBlocked) this.#updateQueueCharge();
  }

  /** Raises the frame size limit after the handshake, and sets the backpressure threshold. */
  acceptFrames(maxBytes: number, pauseAtBytes: number): void {
    this.#decoder.maxBytes = maxBytes;
    this.#pauseAtBytes = pauseAtBytes;
  }

  // ---- the keep-alive -----------------------------------------------------------------------------------------------

  /**
   * Starts the keep-alive, a periodic check that closes the channel if it receives nothing for `idleMs`, or if the
   * caller does not read its replies. Each check also sends a ping, unless `pingMs` is null.
   */
  watch(idleMs: number, pingMs: number | null): void {
    this.#idleMs = idleMs;
    this.#pingMs = pingMs;
    this.#scheduleCheck();
  }

  /** Whether the keep-alive has started on the serving side, which is the side that sends no pings. */
  get #isServing(): boolean {
    return this.#checkTimer !== undefined && this.#pingMs === null;
  }

  #scheduleCheck(): void {
    const intervalMs = this.#pingMs ?? this.#idleMs / 4;
    const dueMs = this.#clock.now() + intervalMs;
    this.#checkTimer = this.#clock.setTimeout(() => this.#check(dueMs, intervalMs), intervalMs);
  }

  #check(dueMs: number, intervalMs: number): void {
    const nowMs = this.#clock.now();

    // A check that is late by more than an interval shows that this process has stalled. The other side is not to blame
    // for that time, so only a punctual check without data counts as a missed ping.
    const lateMs = nowMs - dueMs;
    const hasStalled = lateMs > intervalMs;
    if (hasStalled) this.#discountStall(lateMs);
    this.missedPings = this.#hasReceived || hasStalled ? 0 : this.missedPings + 1;

    // Record the progress in each direction since the last check.
    if (this.#hasReceived) this.#receivedAtMs = nowMs;
    if (this.#hasDrained || !this.#outbox.isBlocked) this.#drainedAtMs = nowMs;
    this.#hasReceived = this.#hasDrained = false;

    const error = this.#stuckError(nowMs);
    if (error !== null) return this.destroy(error);

    if (this.#pingMs !== null) {
      this.#ping(nowMs);
    } else if (this.#decoder.pendingBytes > 0) {
      // The remote side's pings are stuck behind the large frame that it is sending, so send an unsolicited pong.
      this.send(FrameKind.pong, 0, null, null);
    }
    this.#scheduleCheck();
  }

  /** Returns the error that closes the channel if either direction is stuck, and otherwise null. */
  #stuckError(nowMs: number): Error | null {
    const idleMs = this.#idleMs;

    // A socket reports progress only once the kernel has taken a whole flush, which takes long on a thin link. The
    // calling side needs no such check: a server that receives nothing closes its end, and so falls silent.
    const drainTimeoutMs = idleMs + Math.round(this.#undrainedBytes / MIN_BYTES_PER_MS);
    if (this.#isServing && nowMs - this.#drainedAtMs >= drainTimeoutMs) {
      return new DisconnectedError(`the other side took no data for ${drainTimeoutMs} ms`);
    }
    if (nowMs - this.#receivedAtMs >= idleMs && !this.#isPaused) {
      return new DisconnectedError(`the other side was silent for ${idleMs} ms`);
    }
    if (this.#isTooSlow(nowMs)) {
      return new FrameError(`${this.#decoder.pendingBytes} bytes into a frame, the rest arrived too slowly`);
    }
    return null;
  }

  #isTooSlow(nowMs: number): boolean {
    if (this.#owner.hasMinReadRate !== true) return false;

    // The sender is not to blame for this side's delays. So the detector's time leaves out the stalls, and while
    // reading is paused, the frame number 0 tells it that no frame is incomplete.
    const runningMs = nowMs - this.#stalledMs;
    const frameNumber = this.#isPaused ? 0 : this.#decoder.pendingFrameNumber;
    return this.#slowFrames.isTooSlow(frameNumber, this.#decoder.pendingBytes, runningMs);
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
    const isGranted = id === ASK_DORMANT && this.#isServing && !this.#outbox.isBlocked;
    this.send(FrameKind.pong, isGranted ? GRANT_DORMANT : id, null, null);
    if (isGranted) this.#sleep(DORMANT_IDLE_TIMEOUTS * this.#idleMs);
  }

  #sleep(ms: number): void {
    if (this.isClosed) return;
    this.#clock.clearTimeout(this.#checkTimer as TimerHandle);
    this.#state = "dormant";
    this.#outbox.shrink();
    this.#checkTimer = this.#clock.setTimeout(() => this.#wake(), ms);
  }

  /** Resumes the keep-alive. The immediate ping shows within one interval whether the server has died meanwhile. */
  #wake(): void {
    if (this.isClosed) return;
    this.#state = "active";
    this.#clock.clearTimeout(this.#checkTimer as TimerHandle);
    this.#hasReceived = false;
    this.#receivedAtMs = this.#drainedAtMs = this.#clock.now();
    this.#scheduleCheck();
    if (this.#pingMs !== null) this.#ping(this.#receivedAtMs);
  }

  #onPong(id: number): void {
    // Ignore an unsolicited pong, which has the id 0, and any pong for which no ping is waiting.
    if (id === 0 || this.#pingedAtMs === 0) return;
    if (id === GRANT_DORMANT && this.#owner.isUnused === true) this.#sleep(DORMANT_PINGS * (this.#pingMs as number));

    const tookMs = this.#clock.now() - this.#pingedAtMs;
    this.#pingedAtMs = 0;
    this.lastPingMs = tookMs;
    this.roundTripMs = this.roundTripMs === 0 ? tookMs : Math.min(tookMs, this.roundTripMs * ROUND_TRIP_RISE);
  }

  // ---- closing ------------------------------------------------------------------------------------------------------

  /**
   * Closes gracefully: first flushes as much as the socket takes at once, so that a final frame such as a refusal
   * arrives.
   */
  finish(error: Error): void {
    if (this.isClosed) return;
    this.#outbox.flush();
    this.#close(error);
    this.#socket.end();
    // A remote side that never closes its half must not keep this socket open.
    const timer = this.#clock.setTimeout(() => this.#socket.destroy(), LINGER_MS);
    this.#socket.once("close", () => this.#clock.clearTimeout(timer));
  }

  destroy(error: Error): void {
    if (!this.isClosed) this.#close(error);
    this.#socket.destroy();
  }

  #close(error: Error): void {
    this.#state = "closed";
    this.#outbox.close();
    this.#frameCharge.set(0);
    this.#queueCharge.set(0);
    if (this.#checkTimer !== undefined) this.#clock.clearTimeout(this.#checkTimer);
    this.#owner.onClose(error);
  }

  // ---- the socket's events ------------------------------------------------------------------------------------------

  readonly #onData = (chunk: Uint8Array): void => {
    if (this.isClosed) return;
    if (this.#state === "dormant") this.#wake();
    this.#hasReceived = true;
    this.missedPings = 0;
    try {
      this.#decoder.push(asBuffer(chunk), this.#onFrame);
    } catch (error) {
      this.destroy(error as Error);
      return;
    }

    // A ping or pong in this chunk may have made the channel dormant. If the start of another frame follows it, the
    // other side is awake again.
    if (this.#state === "dormant" && this.#decoder.pendingBytes > 0) this.#wake();

    this.#updateFrameCharge();
    this.#throttleReading(chunk.length);
  };

  #throttleReading(bytesRead: number): void {
    // Backpressure: stop reading requests while too many replies are queued. `#onFlushed` resumes at half the
    // threshold.
    if (this.#outbox.queuedBytes >= this.#pauseAtBytes && !this.#isPaused && !this.isClosed) {
      this.#isPaused = true;
      this.#socket.pause();
    }

    this.#bytesSinceYield += bytesRead;
    if (this.#bytesSinceYield >= YIELD_BYTES) this.#yield();
  }

  /** Sets the charge to the size of the incomplete frame's buffer, or to 0 if no frame is incomplete. */
  #updateFrameCharge(): void {
    if (this.isClosed) return;
    const { pendingFrameNumber, heldBytes } = this.#decoder;
    if (pendingFrameNumber !== this.#chargedFrameNumber) this.#frameCharge.restartAge(this.#clock.now());
    this.#chargedFrameNumber = pendingFrameNumber;
    this.#frameCharge.set(heldBytes);
  }

  /** Charges the outgoing queue to the memory budget. Bytes that the socket takes at once are never charged. */
  #updateQueueCharge(): void {
    const { isBlocked, queuedBytes } = this.#outbox;
    const bytes = isBlocked && !this.isClosed ? queuedBytes : 0;
    const before = this.#queueCharge.bytes;
    if (bytes === before) return;

    // Only a queue that makes no progress grows old.
    if (before === 0 || bytes < before) this.#queueCharge.restartAge(this.#clock.now());
    this.#queueCharge.set(bytes);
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
    if (this.#state === "dormant") this.#wake();
    // If this frame was reassembled, it is complete, so its charge drops to 0 before its handler makes its own.
    if (this.#frameCharge.bytes > 0) this.#updateFrameCharge();
    if (kind === FrameKind.ping) {
      this.#onPing(id);
    } else if (kind === FrameKind.pong) {
      this.#onPong(id);
    } else {
      this.#owner.onFrame(kind, id, body);
    }
    return !this.isClosed;
  };

  readonly #onDrain = (): void => {
    this.#hasDrained = true;
    this.#outbox.flush();
  };

  #onFlushed(): void {
    this.#undrainedBytes = this.#outbox.isBlocked ? this.#socket.writableLength : 0;
    this.#updateQueueCharge();
    if (!this.#isPaused || this.#outbox.queuedBytes >= this.#pauseAtBytes / 2) return;
    this.#isPaused = false;
    this.#receivedAtMs = this.#clock.now();
    this.#socket.resume();
  }

  #endError(): Error {
    const pending = this.#decoder.pendingBytes;
    if (pending > 0) return new FrameError(`the connection ended ${pending} bytes into a frame`);
    return new DisconnectedError("the other side closed the connection");
  }
}

/** Views a chunk as a Buffer without copying. Node's sockets already deliver Buffers. */
function asBuffer(chunk: Uint8Array): Buffer {
  return chunk instanceof Buffer ? chunk : Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
}
