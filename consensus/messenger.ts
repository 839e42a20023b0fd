// Turns the messages of a core into RPCs, and back. A core cannot await a reply, so a reply, or its loss, comes back as
// an event. The handler of an incoming request stays pending until the core's reply is released, which may wait for a
// sync.
//
// The core does no I/O, so its messages may lack bytes that are only on disk: a range of a snapshot (a `Slice`), or the
// data of old log entries ("paged" entries). The messenger reads those bytes into the message before it sends it.
//
// An AppendEntries goes from here to raft/core/follower.ts on the other server. `Q` is the type of an engine's
// requests, `A` of its replies, and `S` of its state.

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
  /** For each peer id, the latest outgoing request whose entries are still being read from disk. */
  readonly #lastLoads = new Map<number, Promise<Q>>();
  readonly #step: (event: ReplicaEvent<Q, A>) => void;
  /**
   * Incoming RPCs whose reply is still pending, by request number. An RPC that is answered synchronously is never
   * added.
   */
  readonly #openRequests = new RingMap<OpenRequest>();
  /** The "Service.Method" name of each RPC, built once because a newly built string is slower to look up. */
  readonly #fullNames: ReadonlyMap<string, string>;
  #requestCount = 0;
  /** The number of the request that the core is handling now, or 0 if there is none. */
  #currentRequest = 0;
  /** The reply to `#currentRequest`, or undefined while there is none. A synchronous reply thus needs no promise. */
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

    // The wire format maps each RPC method, such as "AppendEntries", to the `type` of the core's message.
    const handlers: Record<string, (args: unknown, caller?: Caller) => unknown> = {};
    for (const [method, messageType] of engine.wire.methods) {
      handlers[method] = (args, caller) => this.#handle(messageType, args, caller);
    }
    this.service = makeService(engine.name, { ...handlers, [MEMBERS_METHOD]: () => reportMembers(state) });
  }

  /** Handles an incoming RPC. Returns the encoded reply, or a promise of it. */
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

    return this.#mustWait(message) ? this.#gate.hold(() => this.#passToCore(message)) : this.#passToCore(message);
  }

  /** Whether an incoming message must wait at the gate: it carries entries, and the log has no room for them yet. */
  #mustWait(message: Q | A): boolean {
    return !this.#gate.isOpen && this.#carriesEntries(message);
  }

  #carriesEntries(message: Q | A): boolean {
    return Boolean(this.#engine.entriesIn?.(message));
  }

  /** Passes a peer's request to the core. Returns the encoded reply, or a promise of it. */
  #passToCore(message: Q): unknown {
    if (this.#isClosed) throw new KilledError(this.#id);

    // If the core's reply waits for no write, the driver calls `reply` during this step, which sets `#currentReply`.
    const request = ++this.#requestCount;
    this.#currentRequest = request;
    this.#currentReply = undefined;
    this.#step({ type: "request", request, message });
    this.#currentRequest = 0;
    if (this.#currentReply !== undefined) return this.#currentReply;

    // Otherwise `reply` is called later, and resolves this promise.
    if (this.#isClosed) throw new KilledError(this.#id);
    return new Promise((resolve, reject) => this.#openRequests.set(request, { resolve, reject }));
  }

  /** Sends the core's reply to the incoming request with the number `request`. */
  reply(request: number, message: A, slice?: Slice): void {
    const { wire } = this.#engine;
    const loading = slice === undefined ? this.#loadEntries(message) : this.#loadChunk(message, slice);
    const reply = loading === null ? wire.encode(message) : loading.then((loaded) => wire.encode(loaded));

    if (request === this.#currentRequest) {
      this.#currentReply = reply;
      return;
    }

    const open = this.#openRequests.get(request);
    assert(open !== undefined, () => `request ${request} was answered already`);
    this.#openRequests.delete(request);
    open.resolve(reply);
  }

  /**
   * Sends a request of the core to server `to`. Its outcome returns to the core as a `reply` or an `unanswered` event.
   * The core passes `member` if it knows a newer address of that server than its member list does.
   */
  send(to: number, message: Q, slice?: Slice, member?: Member): void {
    const peer = this.#peers.get(to, member);
    const { type, seq } = message;
    const reportLost = (): void => {
      if (!this.#isClosed) this.#step({ type: "unanswered", to, seq });
    };
    if (peer === undefined) {
      // The log names a member for which this server has no endpoint yet. The core must not be re-entered, so it hears
      // of the loss in a microtask, and then retries.
      void MICROTASK.then(reportLost);
      return;
    }

    const { wire } = this.#engine;
    const call = (sent: Q): Promise<unknown> =>
      peer.call(this.#fullNames.get(wire.methodOf(sent)) as string, wire.encode(sent));
    const loading = slice === undefined ? this.#loadEntriesInOrder(to, message) : this.#loadChunk(message, slice);
    const replied = loading === null ? call(message) : loading.then(call);

    replied.then(
      (reply) => {
        if (this.#isClosed) return;
        const event = this.#eventOf(to, type, seq, reply);
        // In Paxos a reply can carry entries too, so it may have to wait for room in the log.
        const mustWait = event.type === "reply" && this.#mustWait(event.message);
        if (!mustWait) return this.#step(event);
        return this.#gate.hold(() => {
          if (!this.#isClosed) this.#step(event);
        });
      },
      // The peer refused the request or is not ready. Treat that as a lost reply, so that its fault cannot stop this
      // server.
      reportLost,
    );
  }

  /** Returns a copy of `message` with the bytes of its snapshot chunk read from disk. */
  #loadChunk<M extends Q | A>(message: M, slice: Slice): Promise<M> {
    const { filled } = this.#engine;
    return readSlice(slice).then((chunkBytes) => filled(message, chunkBytes));
  }

  /** Returns a copy of `message` with its paged entries read from disk, or null if it can be sent as it is. */
  #loadEntries<M extends Q | A>(message: M): Promise<M> | null {
    if (!this.#readEntries) return null;
    const { entriesIn, withEntries } = this.#engine;
    const run = entriesIn?.(message);
    if (!run || !run.entries.some(isPaged)) return null;
    // An engine that has `entriesIn` has `withEntries` too.
    return this.#readEntries(run).then((entries) => withEntries?.(message, entries) as M);
  }

  /**
   * Like `#loadEntries`, but a message with entries also waits until the earlier ones for the same peer are loaded. If
   * it overtook them, the peer would see a gap in its log and reject it.
   */
  #loadEntriesInOrder(to: number, message: Q): Promise<Q> | null {
    const previous = this.#lastLoads.get(to);
    const mustQueue = previous !== undefined && this.#carriesEntries(message);
    const loading = mustQueue ? this.#loadEntriesAfter(previous, message) : this.#loadEntries(message);
    if (loading === null) return null;

    const forget = (): void => {
      if (this.#lastLoads.get(to) === loading) this.#lastLoads.delete(to);
    };
    this.#lastLoads.set(to, loading);
    loading.then(forget, forget);
    return loading;
  }

  /** Waits until `previous` has succeeded or failed. Then resolves with `message`, loaded from disk if need be. */
  #loadEntriesAfter(previous: Promise<Q>, message: Q): Promise<Q> {
    const load = (): Promise<Q> | Q => this.#loadEntries(message) ?? message;
    return previous.then(load, load);
  }

  /** Converts the result of an RPC into an event for the core. `reply` is null if the RPC got no reply. */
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
    for (const [, { reject }] of this.#openRequests) reject(new KilledError(this.#id));
    this.#openRequests.clear();
  }
}

/**
 * Reads a chunk of a snapshot. The snapshot may be gone by now: a message is held back until earlier writes are
 * durable, and if a newer snapshot is stored meanwhile, storage closes the old file.
 */
async function readSlice({ data, offset, length }: Slice): Promise<Uint8Array> {
  try {
    return await data.read(offset, length);
  } catch (cause) {
    // The core also notices that the snapshot was replaced, and goes on with the newest one.
    throw data.isGone ? new KvraftError("BUSY", "the snapshot has just been replaced; ask again", { cause }) : cause;
  }
}
