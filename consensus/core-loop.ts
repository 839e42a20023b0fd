// The I/O loop around a deterministic core, like the Ready loop of etcd's raft library.
//
// The loop turns timers and completed writes into events for the core, and executes the effects that the core returns.
// It writes to storage itself, and hands all other effects to its host. An effect that depends on a write is held back
// until that write is durable. The core makes all decisions. It is never re-entered, and no call into it spans an
// await.
//
// For example, a new log entry reaches the disk as a `persist` effect, which goes to `write` in storage/storage.ts.
// Writes are numbered. If the entry is in write 12, a follower's acknowledgement of it is a `reply` effect with
// `after: 12`. The host is the driver (driver.ts), which passes messages to messenger.ts and commits to
// apply-channel.ts.
//
// `Q` is the type of the core's requests, `A` of its replies, and `S` of its state.

import { InvariantError, MICROTASK, type Runtime, type TimerHandle } from "../runtime/index.js";
import type { Storage } from "../storage/index.js";
import type { Message, ReplicaCore, ReplicaEffect, ReplicaEvent, ReplicaState, RequestMessage } from "./core/index.js";

/** An effect that must wait until the write with the number `after` is durable. */
export type Gated<Q extends RequestMessage, A extends Message> = Extract<ReplicaEffect<Q, A>, { after: number }>;
/** An effect that only tells the host something, and waits for no write. */
export type Notice<Q extends RequestMessage, A extends Message> = Exclude<
  ReplicaEffect<Q, A>,
  { after: number } | { type: "persist" }
>;

export interface LoopHost<Q extends RequestMessage, A extends Message> {
  /** Performs a send, a reply or a restore, once the write that it depends on is durable. */
  release(effect: Gated<Q, A>): void;
  notify(effect: Notice<Q, A>): void;
  /**
   * Lets the host sample its replication lag. Called after the core has handled a peer's request or a `tick` event,
   * before the effects of that event run.
   */
  onRequestOrTick(): void;
  /** Called when all effects have run. */
  onEffectsDone(): void;
  /** Called each time that the loop's timer fires. */
  onTimer(): void;
  /** The server cannot go on, and the host must call `stop`. The loop rethrows the error. */
  onBroken(error: Error): void;
  /** A write has failed, and the host must call `stop`. */
  onWriteFailed(error: Error): void;
}

export class CoreLoop<Q extends RequestMessage, A extends Message, S extends ReplicaState> {
  readonly #core: ReplicaCore<Q, A, S>;
  readonly #storage: Storage;
  readonly #runtime: Runtime;
  readonly #host: LoopHost<Q, A>;
  /** Effects that are held back until their write is durable, in write order. */
  #gated: Gated<Q, A>[] = [];
  #isRunning = false;
  #isFlushScheduled = false;
  #isStopped = false;
  #timer: TimerHandle | null = null;
  /** The time for which `#timer` was set. */
  #timerAt = Infinity;

  constructor(core: ReplicaCore<Q, A, S>, storage: Storage, runtime: Runtime, host: LoopHost<Q, A>) {
    this.#core = core;
    this.#storage = storage;
    this.#runtime = runtime;
    this.#host = host;
  }

  start(): void {
    this.#armTimer();
  }

  /** Drops the timer and the effects that are held back. No effect runs after this. */
  stop(): void {
    this.#isStopped = true;
    if (this.#timer !== null) this.#runtime.clock.clearTimeout(this.#timer);
    this.#timer = null;
    this.#gated = [];
  }

  #now(): number {
    return this.#runtime.clock.now();
  }

  /** Passes an event to the core, and runs its effects. */
  step(event: ReplicaEvent<Q, A>): void {
    try {
      this.#core.step(this.#now(), event);
    } catch (error) {
      this.#failIfBroken(error);
      // The core also throws to refuse an invalid message, which does not stop the server. It may have adopted the
      // message's higher term first, so its effects must still run.
      this.runEffects();
      throw error;
    }
    if (event.type === "request" || event.type === "tick") this.#host.onRequestOrTick();
    this.runEffects();
  }

  /** Stops this server on a broken invariant, so that the damage cannot spread. The caller rethrows the error. */
  #failIfBroken(error: unknown): void {
    if (error instanceof InvariantError) this.#host.onBroken(error);
  }

  /** Runs the effects that the core has queued. Call it after every direct call into the core. */
  runEffects(): void {
    // A write that completes synchronously re-enters this method. The outer call then runs the new effects.
    if (this.#isRunning) return;

    this.#isRunning = true;
    try {
      while (this.#core.effects.length > 0 && !this.#isStopped) {
        for (const effect of this.#core.takeEffects()) if (!this.#isStopped) this.#perform(effect);
      }
    } catch (error) {
      // The core assumes that all its effects (writes, messages) run, but the rest are now lost. Stop the server.
      this.#host.onBroken(error as Error);
      throw error;
    } finally {
      this.#isRunning = false;
    }

    if (this.#isStopped) return;
    this.#armTimer();
    this.#host.onEffectsDone();
  }

  #perform(effect: ReplicaEffect<Q, A>): void {
    switch (effect.type) {
      case "persist":
        this.#storage.write(effect, (error) => this.#onPersisted(effect.write, error));
        break;
      case "send":
      case "reply":
      case "restore":
        if (effect.after > this.#core.state.durableWrite) {
          this.#gated.push(effect);
        } else {
          this.#release(effect);
        }
        break;
      default:
        this.#host.notify(effect);
    }
  }

  #onPersisted(write: number, error: Error | null): void {
    if (this.#isStopped) return;
    if (error !== null) return this.#host.onWriteFailed(error);
    this.step({ type: "persisted", write });

    // Release the effects that were waiting for this write or an earlier one.
    const durable = this.#core.state.durableWrite;
    let count = 0;
    while (count < this.#gated.length && (this.#gated[count] as Gated<Q, A>).after <= durable) count++;
    if (count > 0) {
      for (const effect of this.#gated.splice(0, count)) this.#release(effect);
    }
  }

  #release(effect: Gated<Q, A>): void {
    if (!this.#isStopped) this.#host.release(effect);
  }

  /**
   * Schedules one `flush` for the end of this turn of the event loop, so that all commands and reads of the turn are
   * sent as a batch.
   */
  scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    if (this.#runtime.atTickEnd !== undefined) {
      this.#runtime.atTickEnd(this.flush);
    } else {
      void MICROTASK.then(this.flush);
    }
  }

  /** Makes the core create the messages for the commands and reads since the last flush, and then runs its effects. */
  readonly flush = (): void => {
    this.#isFlushScheduled = false;
    if (this.#isStopped) return;
    try {
      this.#core.flush(this.#now());
    } catch (error) {
      this.#failIfBroken(error);
      throw error;
    }
    this.runEffects();
  };

  /**
   * Keeps a single timer for the core's deadline. If the deadline moves later, the timer fires early and is then set
   * again.
   */
  #armTimer(): void {
    const at = this.#core.deadline();
    if (at >= this.#timerAt && this.#timer !== null) return;

    const { clock } = this.#runtime;
    if (this.#timer !== null) clock.clearTimeout(this.#timer);
    this.#timerAt = at;
    this.#timer = clock.setTimeout(this.#onTimer, Math.max(0, at - clock.now()));
  }

  readonly #onTimer = (): void => {
    this.#timer = null;
    if (this.#isStopped) return;
    if (this.#now() >= this.#core.deadline()) {
      this.step({ type: "tick" });
    } else {
      this.#armTimer();
    }
    if (!this.#isStopped) this.#host.onTimer();
  };
}
