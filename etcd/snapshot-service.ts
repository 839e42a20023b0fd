// Maintenance.Snapshot, which `etcdctl snapshot save` calls. After a read barrier, any node freezes its own replica
// (takes a copy-on-write view of it), and encodes the file as fast as the client reads. A frozen store pins the values
// that later writes replace, so the number of streams and their idle time are bounded.
//
// Each stream reserves the heap that `heapToWrite` estimates for it.

import { timeOfDay, withDeadline } from "../runtime/index.js";
import { whenConfirmed } from "./confirmed-calls.js";
import { etcdError, EtcdError, Status } from "./errors.js";
import type { SnapshotResponse } from "./messages.js";
import type { Replica } from "./replica.js";
import type { Call, Inbound, Outbound, SnapshotService } from "./rpc.js";
import { heapToWrite, SnapshotWriter } from "./snapshot/write-snapshot.js";

export const MAX_SNAPSHOTS = 4;
/** A stream ends if its client reads nothing for this long. */
export const IDLE_MS = 120_000;
/** A stream that waits for its client checks at this interval whether it may go on. */
const CHECK_MS = 1000;
/** etcd's size of a blob. */
const BLOB_BYTES = 32 << 10;
/**
 * A stream yields to the event loop after this many bytes. A chunk counts as at least `MIN_CHUNK_BYTES`, because the
 * writer also produces empty chunks, while it sorts the keys and lays out the file.
 */
const SLICE_BYTES = 512 << 10;
const MIN_CHUNK_BYTES = 64 << 10;

export function snapshotService(replica: Replica): SnapshotService {
  const sending = new Set<SnapshotStream>();
  return { snapshot: (out, call) => new SnapshotStream(replica, sending, out, call) };
}

function interrupted(why: string): EtcdError {
  return new EtcdError(Status.unavailable, `kvraft: ${why}; take the snapshot again`);
}

class SnapshotStream implements Inbound<object> {
  readonly #replica: Replica;
  /** The node's streams that hold a frozen store. */
  readonly #sending: Set<SnapshotStream>;
  readonly #out: Outbound<SnapshotResponse>;
  readonly #call: Call;
  #hasBegun = false;
  #onDrain: (() => void) | undefined;
  /** Aborts when the node replaces the state that this stream has frozen. */
  #replaced: AbortSignal | undefined;

  constructor(replica: Replica, sending: Set<SnapshotStream>, out: Outbound<SnapshotResponse>, call: Call) {
    this.#replica = replica;
    this.#sending = sending;
    this.#out = out;
    this.#call = call;
  }

  onRequest(): void {
    if (this.#hasBegun) return;
    this.#hasBegun = true;
    const call = this.#call;
    whenConfirmed(call, () => call.rights.operate("take a snapshot in etcd's format", () => this.#open()))
      .then((writer) => this.#send(writer))
      .finally(() => this.#sending.delete(this))
      .then(
        () => this.#out.end(),
        (error: Error) => this.#out.end(error),
      );
  }

  /** The body of a JSON request may be empty. */
  onRequestsEnd(): void {
    this.onRequest();
  }

  onDrain(): void {
    this.#onDrain?.();
  }

  onClose(): void {
    this.#onDrain?.();
  }

  async #open(): Promise<SnapshotWriter> {
    this.#call.signal.throwIfAborted();
    await this.#replica.linearize();
    await this.#call.memory.reserveResponse(heapToWrite(this.#replica.store));
    return this.#replica.whenReadable(() => this.#freeze());
  }

  #freeze(): SnapshotWriter {
    const { server, store, runtime } = this.#replica;
    if (this.#sending.size >= MAX_SNAPSHOTS) {
      const what = `this node is already sending ${MAX_SNAPSHOTS} snapshots; try again when one has finished`;
      throw new EtcdError(Status.resourceExhausted, `kvraft: ${what}`);
    }
    const { view: writer, signal } = server.access.freeze(() => new SnapshotWriter(store, timeOfDay(runtime)));
    if (!this.#call.memory.correctResponse(writer.heapBytes)) throw etcdError("tooManyRequests");
    this.#sending.add(this);
    this.#replaced = signal;
    return writer;
  }

  async #send(writer: SnapshotWriter): Promise<void> {
    const header = this.#replica.header(writer.revision);
    let sent = 0;
    let work = 0;
    for (const chunk of writer.chunks()) {
      this.#check();
      for (let at = 0; at < chunk.length; at += BLOB_BYTES) {
        const blob = chunk.subarray(at, at + BLOB_BYTES);
        sent += blob.length;
        const remainingBytes = Math.max(0, writer.databaseBytes - sent);
        if (!this.#out.send({ header, remainingBytes, blob })) await this.#untilDrained();
      }
      if ((work += Math.max(chunk.length, MIN_CHUNK_BYTES)) < SLICE_BYTES) continue;
      work = 0;
      await this.#replica.pause(this.#call.holder);
    }
  }

  async #untilDrained(): Promise<void> {
    const { clock } = this.#replica.runtime;
    const drained = new Promise<boolean>((resolve) => (this.#onDrain = () => resolve(true)));
    for (const deadlineMs = clock.now() + IDLE_MS; clock.now() < deadlineMs;) {
      this.#check();
      if (await withDeadline(clock, "the client", { timeoutMs: CHECK_MS }, drained).catch(() => false)) return;
    }
    throw interrupted(`the client has read nothing for ${IDLE_MS} ms`);
  }

  /** @throws EtcdError if the stream is over, the caller's login has ended, or the frozen store must be released. */
  #check(): void {
    const { rights, signal } = this.#call;
    signal.throwIfAborted();
    // A caller without a login has every right. Checking a read of all keys only notices if its secret has been
    // dropped.
    if (rights.login === undefined) {
      rights.check("read", "\0", "\0");
    } else {
      rights.login.check();
    }
    if (this.#replaced?.aborted) throw interrupted("this node has replaced its state with the leader's");
  }
}
