// Turns the messages of a core into RPCs, and back. A core cannot await a reply, so a reply, or its loss, comes back as
// an event. The handler of an incoming request stays pending until the core's reply is released, which may wait for a
// sync.
//
// An AppendEntries goes from here to raft/core/follower.ts on the other server.

import { assert, InvalidArgumentError, KvraftError, MICROTASK, RingMap } from "../runtime/index.js";
import { makeService, type Caller, type Service } from "../labrpc/internal.js";
import { isPaged } from "./core/index.js";
import type { Entry, Member, Message, ReplicaEvent, ReplicaState, RequestMessage, Slice } from "./core/index.js";
import type { Engine, EntryRun } from "./engine.js";
import { KilledError } from "./errors.js";
import type { Gate } from "./gate.js";
import type { MemberEnds } from "./member-ends.js";
import { MEMBERS_METHOD, reportMembers } from "./removal.js";

/** An incoming request whose reply is waiting for a disk write. */
interface OpenRequest {
  resolve(reply: unknown): void;
  reject(error: Error): void;
}

export interface MessengerOptions<Q extends RequestMessage, A extends Message> {
  /** Maps server ids to endpoints. */
  readonly peers: MemberEnds;
  /** Holds incoming entries while the log is full. */
  readonly gate: Gate;
  /**
   * Reads back the entries whose data is only on disk (paged entries). It is absent if the whole log stays in memory.
   */
  readonly readEntries: ((run: EntryRun) => Promise<Entry[]>) | undefined;
  /** Passes an event to the core. */
  readonly step: (event: ReplicaEvent<Q, A>) => void;
}

/** The RPC layer of a core: it sends the core's requests and replies, and turns incoming ones into events. */
export class Messenger<Q extends RequestMessage, A extends Message, S extends ReplicaState> {
  readonly service: Service;
  readonly #engine: Engine<Q, A, S>;
  readonly #id: number;
  readonly #peers: MemberEnds;
  readonly #gate: Gate;
  readonly #readEntries: MessengerOptions<Q, A>["readEntries"];
  /** By peer, the last request that waits for its entries to be read. */
  readonly #reading = new Map<number, Promise<Q>>();
  readonly #step: (event: ReplicaEvent<Q, A>) => void;
  /**
   * Incoming RPCs whose reply is still pending, by request number. An RPC that is answered synchronously is never
   * added.
   */
  readonly #open = new RingMap<OpenRequest>();
  /** The "Service.Method" name of each RPC, built once because a newly built string is slower to look up. */
  readonly #fullNames: ReadonlyMap<string, string>;
  #requests = 0;
  /** The number of the request that the core is handling now, or 0. A synchronous reply goes into `#currentReply`. */
  #current = 0;
  #currentReply: unknown;
  #isClosed = false;

  constructor(engine: Engine<Q, A, S>, state: S, { peers, gate, readEntries, step }: MessengerOptions<Q, A>) {
    this.#engine = engine;
    this.#id = state.me;
    this.#peers = peers;
    this.#gate = gate;
    this.#readEntries = readEntries;
    this.#step = step;
    this.#fullNames = new Map(Array.from(engine.wire.methods.keys(), (method) => [method, `${engine.name}.${method}`]));
    const handlers = [...engine.wire.methods].map(
      ([method, type]) => [method, (args: unknown, caller?: Caller) => this.#handle(type, args, caller)] as const,
    );
    this.service = makeService(engine.name, {
      ...Object.fromEntries(handlers),
      [MEMBERS_METHOD]: () => reportMembers(state),
    });
  }

  #handle(type: Q["type"], args: unknown, caller: Caller | undefined): unknown {
    if (this.#isClosed) throw new KilledError(this.#id);
    const message = this.#engine.wire.decodeRequest(type, args);
    const sender = this.#engine.senderOf(message);
    if (sender === this.#id || !this.#peers.accepts(sender)) {
      throw new InvalidArgumentError(
        `received a message from server ${sender}, which is not a peer of server ${this.#id}`,
      );
    }
    if (caller !== undefined && caller.name !== String(sender)) {
      throw new InvalidArgumentError(`node "${caller.name}" cannot send messages as server ${sender}`);
    }
    return this.#mustWait(message) ? this.#gate.hold(() => this.#answer(message)) : this.#answer(message);
  }

  #mustWait(message: Q | A): boolean {
    return !this.#gate.isOpen && Boolean(this.#engine.entriesIn?.(message));
  }

  #answer(message: Q): unknown {
    if (this.#isClosed) throw new KilledError(this.#id);
    const request = ++this.#requests;
    this.#current = request;
    this.#currentReply = undefined;
    this.#step({ type: "request", request, message });
    this.#current = 0;
    if (this.#currentReply !== undefined) return this.#currentReply;
    if (this.#isClosed) throw new KilledError(this.#id);
    return new Promise((resolve, reject) => this.#open.set(request, { resolve, reject }));
  }

  reply(request: number, message: A, slice?: Slice): void {
    const { wire } = this.#engine;
    const filling = this.#fill(message, slice);
    const reply = filling === null ? wire.encode(message) : filling.then((filled) => wire.encode(filled));
    if (request === this.#current) {
      this.#currentReply = reply;
      return;
    }
    const open = this.#open.get(request);
    assert(open !== undefined, () => `request ${request} was answered already`);
    this.#open.delete(request);
    open.resolve(reply);
  }

  send(to: number, message: Q, slice?: Slice, member?: Member): void {
    const peer = this.#peers.get(to, member);
    const { type, seq } = message;
    const reportLost = (): void => {
      if (!this.#isClosed) this.#step({ type: "unanswered", to, seq });
    };
    // The log may name a member for which this server has no endpoint yet. The core hears that after its current step,
    // and retries.
    if (peer === undefined) return void MICROTASK.then(reportLost);
    const { wire } = this.#engine;
    const call = (sent: Q): Promise<unknown> =>
      peer.call(this.#fullNames.get(wire.methodOf(sent)) as string, wire.encode(sent));
    const filling = slice === undefined ? this.#fillInOrder(to, message) : this.#fill(message, slice);
    const replied = filling === null ? call(message) : filling.then(call);
    replied.then(
      (reply) => {
        if (this.#isClosed) return;
        const event = this.#eventOf(to, type, seq, reply);
        if (event.type !== "reply" || !this.#mustWait(event.message)) return this.#step(event);
        return this.#gate.hold(() => {
          if (!this.#isClosed) this.#step(event);
        });
      },
      // The peer refused the request or is not ready. Treat that as a lost reply, so that its fault cannot stop this
      // server.
      reportLost,
    );
  }

  /** Reads the parts of a message that are on disk. Returns null if there are none. */
  #fill<M extends Q | A>(message: M, slice?: Slice): Promise<M> | null {
    const { filled, entriesIn, withEntries } = this.#engine;
    if (slice !== undefined) return read(slice).then((data) => filled(message, data));
    if (!this.#readEntries) return null;
    const run = entriesIn?.(message);
    if (!run || !run.entries.some(isPaged)) return null;
    return this.#readEntries(run).then((entries) => withEntries?.(message, entries) as M);
  }

  /** Like `#fill`, but entries never overtake earlier ones for the same peer, which would reject them. */
  #fillInOrder(to: number, message: Q): Promise<Q> | null {
    const before = this.#reading.get(to);
    const fill = (): Promise<Q> | Q => this.#fill(message) ?? message;
    const filling = before && this.#engine.entriesIn?.(message) ? before.then(fill, fill) : this.#fill(message);
    if (filling === null) return null;
    const forget = (): void => {
      if (this.#reading.get(to) === filling) this.#reading.delete(to);
    };
    this.#reading.set(to, filling);
    filling.then(forget, forget);
    return filling;
  }

  #eventOf(to: number, type: Q["type"], seq: number, reply: unknown): ReplicaEvent<Q, A> {
    if (reply !== null) {
      try {
        return { type: "reply", from: to, message: this.#engine.wire.decodeReply(type, reply) };
      } catch {
        // A malformed reply counts as a lost one.
      }
    }
    return { type: "unanswered", to, seq };
  }

  close(): void {
    this.#isClosed = true;
    this.#gate.flush();
    for (const [, { reject }] of this.#open) reject(new KilledError(this.#id));
    this.#open.clear();
  }
}

/**
 * Reads a chunk of a snapshot. While its message waits for a write, a newer snapshot may make storage close the file.
 */
async function read({ data, offset, length }: Slice): Promise<Uint8Array> {
  try {
    return await data.read(offset, length);
  } catch (cause) {
    // The core notices that too, and goes on with the newest snapshot.
    throw data.isGone ? new KvraftError("BUSY", "the snapshot has just been replaced; ask again", { cause }) : cause;
  }
}
