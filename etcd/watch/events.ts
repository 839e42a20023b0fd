// Converts the store's undo records, each of which holds a key's state before a change, to etcd's watch events.

import { itemBeforeAppend, undecoded, type ByteString, type Item, type Past } from "../../kvraft/internal.js";
import { EventType, FilterType, type KeyValue, type WatchCreateRequest, type WatchEvent } from "../messages.js";
import { MAX_REQUEST_BYTES } from "../rpc.js";

/** An upper bound on the encoded size of a key's numbers, tags and lengths. */
const KV_BYTES = 64;
/** A fragment leaves this much room for the header and the other fields of its response. */
const FRAGMENT_BYTES = MAX_REQUEST_BYTES - 128;

/** The bits of a format, which holds the options of a watch that decide its events. */
const Format = { noPut: 1, noDelete: 2, prevKv: 4 } as const;

export function formatOf({ filters, prevKv }: WatchCreateRequest): number {
  const noPut = filters.includes(FilterType.noPut) ? Format.noPut : 0;
  const noDelete = filters.includes(FilterType.noDelete) ? Format.noDelete : 0;
  return noPut | noDelete | (prevKv ? Format.prevKv : 0);
}

/**
 * One revision's change of one key. All watches that receive it share its two events, one with the previous key and
 * value and one without.
 */
export class Change {
  readonly key: ByteString;
  readonly #event: WatchEvent;
  readonly #bytes: number;
  readonly #before: Item | null;
  #eventWithPrevKv: WatchEvent | undefined;

  /** Copies `after`, which the store changes in place. It is null for a delete. */
  constructor({ appendedAt, before, key, revision }: Omit<Past, "bytes">, after: Item | null) {
    this.key = key;
    this.#event =
      after === null
        ? { type: EventType.delete, kv: { key, modRevision: revision }, prevKv: undefined }
        : { type: EventType.put, kv: keyValueOf(after), prevKv: undefined };
    this.#bytes = KV_BYTES + key.length + (after?.bytes ?? 0);
    // `appendedAt` is -1 unless the change was an append. The old value is then the start of the new one, up to that
    // length.
    this.#before = appendedAt < 0 ? before : itemBeforeAppend(before as Item, appendedAt, (after as Item).value);
  }

  /** The size of the event with the previous key and value, which is the larger of the two. */
  get bytes(): number {
    return this.bytesIn(Format.prevKv);
  }

  /** Returns an upper bound on the encoded size of the event. */
  bytesIn(format: number): number {
    if ((format & Format.prevKv) === 0 || this.#before === null) return this.#bytes;
    return this.#bytes + KV_BYTES + this.key.length + this.#before.bytes;
  }

  /** Returns the event, or undefined if the format filters it out. */
  eventIn(format: number): WatchEvent | undefined {
    const { kv, type } = this.#event;
    if ((format & (type === EventType.put ? Format.noPut : Format.noDelete)) !== 0) return undefined;
    const before = this.#before;
    if ((format & Format.prevKv) === 0 || before === null) return this.#event;
    return (this.#eventWithPrevKv ??= { type, kv, prevKv: keyValueOf(before) });
  }
}

/** A key of release 0.1 has revision 0, which means "absent" to etcd's clients, so it shows 1. */
function keyValueOf({ base, created, key, lease, modified, value, version }: Item): KeyValue {
  return {
    key,
    createRevision: created || 1,
    modRevision: modified || 1,
    version: version - base,
    value: undecoded(value),
    lease,
  };
}

/** The events of one response: whole revisions in one format. */
export class Batch {
  readonly events: WatchEvent[] = [];
  bytes = 0;
  /** The index at which each fragment but the first begins, or undefined if the events fit into one. */
  cuts: number[] | undefined;
  readonly #format: number;
  #fragmentBytes = 0;

  constructor(format: number) {
    this.#format = format;
  }

  add(change: Change): void {
    const event = change.eventIn(this.#format);
    if (event === undefined) return;
    const bytes = change.bytesIn(this.#format);
    if (this.#fragmentBytes > 0 && this.#fragmentBytes + bytes > FRAGMENT_BYTES) {
      (this.cuts ??= []).push(this.events.length);
      this.#fragmentBytes = 0;
    }
    this.events.push(event);
    this.bytes += bytes;
    this.#fragmentBytes += bytes;
  }
}
