import { assert, InvalidArgumentError, RingMap } from "../runtime/index.js";
import { makeService, type Caller, type ClientEnd, type Service } from "../labrpc/index.js";
import type { Message, ReplicaEvent, ReplicaState, RequestMessage, Slice } from "./core/index.js";
import type { Engine } from "./engine.js";
import { KilledError } from "./errors.js";

/** An answer that waits for the disk. */
interface OpenRequest {
  resolve(reply: unknown): void;
  reject(error: Error): void;
}

/** Carries the messages of a core: its requests out, those of others in, and the answers of both. */
export class Messenger<Q extends RequestMessage, A extends Message, S extends ReplicaState> {
  readonly service: Service;
  readonly #engine: Engine<Q, A, S>;
  readonly #id: number;
  readonly #peers: ReadonlyMap<number, ClientEnd>;
  readonly #step: (event: ReplicaEvent<Q, A>) => void;
  /** By number. Most requests are answered within their own step: see `#current`. */
  readonly #open = new RingMap<OpenRequest>();
  /** The full name of each method, built once: a new string takes longer to look up. */
  readonly #fullNames: ReadonlyMap<string, string>;
  #requests = 0;
  #current = 0;
  #currentReply: unknown;
  #isClosed = false;

  /** `peers` by id; `step` enters the core. */
  constructor(
    engine: Engine<Q, A, S>,
    id: number,
    peers: ReadonlyMap<number, ClientEnd>,
    step: (event: ReplicaEvent<Q, A>) => void,
  ) {
    this.#engine = engine;
    this.#id = id;
    this.#peers = peers;
    this.#step = step;
    this.#fullNames = new Map(Array.from(engine.wire.methods.keys(), (method) => [method, `${engine.name}.${method}`]));
    const handlers = [...engine.wire.methods].map(
      ([method, type]) => [method, (args: unknown, caller?: Caller) => this.#handle(type, args, caller)] as const,
    );
    this.service = makeService(engine.name, Object.fromEntries(handlers));
  }

  #handle(type: Q["type"], args: unknown, caller: Caller | undefined): unknown {
    if (this.#isClosed) throw new KilledError(this.#id);
    const message = this.#engine.wire.decodeRequest(type, args);
    const sender = this.#engine.senderOf(message);
    if (sender === this.#id || !this.#peers.has(sender)) {
      throw new InvalidArgumentError(`a message from server ${sender}, which is not a peer of server ${this.#id}`);
    }
    if (caller !== undefined && caller.name !== String(sender)) {
      throw new InvalidArgumentError(`node "${caller.name}" cannot speak for server ${sender}`);
    }
    const request = ++this.#requests;
    this.#current = request;
    this.#currentReply = undefined;
    this.#step({ type: "request", request, message });
    this.#current = 0;
    if (this.#currentReply !== undefined) return this.#currentReply;
    if (this.#isClosed) throw new KilledError(this.#id);
    return new Promise((resolve, reject) => this.#open.set(request, { resolve, reject }));
  }

  answer(request: number, message: A, slice?: Slice): void {
    const { wire, filled } = this.#engine;
    const reply =
      slice === undefined ? wire.encode(message) : read(slice).then((data) => wire.encode(filled(message, data)));
    if (request === this.#current) {
      this.#currentReply = reply;
      return;
    }
    const open = this.#open.get(request);
    assert(open !== undefined, () => `request ${request} was answered already`);
    this.#open.delete(request);
    open.resolve(reply);
  }

  send(to: number, message: Q, slice?: Slice): void {
    const peer = this.#peers.get(to);
    // The log names a member to which this server knows no way.
    if (peer === undefined) return;
    const { type, seq } = message;
    const { wire, filled } = this.#engine;
    const call = (sent: Q): Promise<unknown> =>
      peer.call(this.#fullNames.get(wire.methodOf(sent)) as string, wire.encode(sent));
    const answered = slice === undefined ? call(message) : read(slice).then((data) => call(filled(message, data)));
    answered.then(
      (reply) => {
        if (!this.#isClosed) this.#step(this.#eventOf(to, type, seq, reply));
      },
      // The peer refused, or is not ready to serve yet. To the core that is silence: its fault must not become ours.
      () => {
        if (!this.#isClosed) this.#step({ type: "unanswered", to, seq });
      },
    );
  }

  #eventOf(to: number, type: Q["type"], seq: number, reply: unknown): ReplicaEvent<Q, A> {
    if (reply !== null) {
      try {
        return { type: "reply", from: to, message: this.#engine.wire.decodeReply(type, reply) };
      } catch {
        // Not an answer of this protocol: as good as none.
      }
    }
    return { type: "unanswered", to, seq };
  }

  close(): void {
    this.#isClosed = true;
    for (const [, { reject }] of this.#open) reject(new KilledError(this.#id));
    this.#open.clear();
  }
}

async function read({ data, offset, length }: Slice): Promise<Uint8Array> {
  return data.read(offset, length);
}
