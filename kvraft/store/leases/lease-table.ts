// Where leases are stored. It knows nothing of their time.
//
// A store may have a lease for each of millions of keys with a TTL, and an object for each would fill V8's heap. So a
// lease has one of two forms (`isPackedLease`). A checkpoint that moves a lease to another epoch replaces it with an
// object. Nothing else changes the form.
//
// - *Packed*: the lease of a key with a TTL is a record in a page (ttl-leases.ts).
// - An *object*: a `Granted` that the table holds. This is the form of every lease that a record cannot describe.

import type { Int64 } from "../../etcd-commands.js";
import { IdMap } from "../id-map.js";
import type { Item } from "../items/items.js";
import type { KeyPointer } from "../key-pointers.js";
import type { KeyRefs } from "../key-refs.js";
import type { Granted } from "./granted.js";
import { isPackedLease, type TtlLeases } from "./ttl-leases.js";

export class LeaseTable {
  readonly #packed: TtlLeases;
  readonly #keyRefs: KeyRefs;
  readonly #objectsById = new IdMap<Granted>();
  /** The same objects in a dense array, which a snapshot can copy quickly. Each has its index in `tableIndex`. */
  readonly #objects: Granted[] = [];
  #sharedCount = 0;
  readonly #countsByOwner = new Map<string, number>();

  constructor(packed: TtlLeases, keyRefs: KeyRefs) {
    this.#packed = packed;
    this.#keyRefs = keyRefs;
  }

  get size(): number {
    return this.#objects.length + this.#packed.size;
  }

  /** The leases that are not packed, which include all shared ones and all with an owner. It is no copy. */
  get objects(): readonly Granted[] {
    return this.#objects;
  }

  /** The number of leases that are not tied to one key. */
  get sharedCount(): number {
    return this.#sharedCount;
  }

  /**
   * The number of dedicated leases that take room on the heap. Every shared lease is an object. A packed lease with
   * several keys has an object beside its record.
   */
  get dedicatedObjects(): number {
    return this.#objects.length - this.#sharedCount + this.#packed.objectCount;
  }

  /** The users that own a lease. */
  get owners(): Iterable<string> {
    return this.#countsByOwner.keys();
  }

  /** Returns the lease itself if it is an object, and a copy if it is packed. Call `saveKeys` after a change. */
  get(id: Int64): Granted | undefined {
    return this.#objectsById.get(id) ?? this.#packed.get(id);
  }

  /** Like `get`, but only among `objects`. */
  objectOf(id: Int64): Granted | undefined {
    return this.#objectsById.get(id);
  }

  /** Iterates over the leases that exist now, whatever changes later. */
  each(): Generator<Granted> {
    return concat(this.#objects.slice(), this.#packed.all());
  }

  add(lease: Granted): void {
    if (isPackedLease(lease)) {
      this.#packed.save(lease);
    } else {
      this.#objectsById.set(lease.id, lease);
      lease.tableIndex = this.#objects.length;
      this.#objects.push(lease);
    }
    this.#count(lease, 1);
  }

  remove(lease: Granted): void {
    if (isPackedLease(lease)) {
      this.#packed.delete(lease);
    } else {
      this.#objectsById.delete(lease.id);
      // Keep the array dense: its last lease moves into the freed slot.
      const last = this.#objects.pop() as Granted;
      if (last !== lease) {
        this.#objects[lease.tableIndex] = last;
        last.tableIndex = lease.tableIndex;
      }
      lease.tableIndex = -1;
    }
    this.#count(lease, -1);
  }

  /** Call this after attaching or detaching a key. */
  saveKeys(lease: Granted): void {
    if (isPackedLease(lease)) this.#packed.save(lease);
  }

  /**
   * Returns what the lease should hold in place of a copy of a long key, if anything. A record cannot hold a pointer,
   * so `TtlLeases` keeps one for it.
   */
  pointerFor(lease: Granted, item: Item): KeyPointer | undefined {
    return isPackedLease(lease) ? undefined : this.#keyRefs.pointerTo(item);
  }

  #count({ isDedicated, owner = "" }: Granted, change: 1 | -1): void {
    if (!isDedicated) this.#sharedCount += change;
    if (owner === "") return;

    const count = (this.#countsByOwner.get(owner) ?? 0) + change;
    if (count === 0) {
      this.#countsByOwner.delete(owner);
    } else {
      this.#countsByOwner.set(owner, count);
    }
  }
}

function* concat<T>(first: Iterable<T>, second: Iterable<T>): Generator<T> {
  yield* first;
  yield* second;
}
