import type { Int64 } from "../etcd-commands.js";
import { fromByteString } from "../keys.js";
import type { Item } from "./items.js";
import { SortedList } from "./ordered-map.js";

/** A group of leases whose TTLs count from the same time, so that one checkpoint entry starts them all; see leases.ts. */
export interface Epoch {
  /** When the group's TTLs began to run, on the lease clock, or a `Pending` placeholder if they have not begun. */
  startMs: number;
}

/** A granted lease. Snapshots read it lazily, so only its keys and positions are mutable. */
export class Granted {
  readonly id: Int64;
  readonly ttlMs: number;
  /** Whether the lease is dedicated to one key. Such a lease ends when that key is detached. */
  readonly isOwn: boolean;
  /** The user that opened it, if the leader recorded one. */
  readonly owner: string | undefined;
  readonly epoch: Epoch;
  /** The lease's indexes in the lease table and in the leader's deadline heap, or -1. */
  slot = -1;
  heapIndex = -1;
  /**
   * The attached items. Most leases have one key, and a list would triple their memory, so a list is used only for two or
   * more.
   */
  #items: Item | SortedList<Item> | undefined;

  constructor(terms: Pick<Granted, "id" | "ttlMs" | "isOwn" | "owner">, epoch: Epoch) {
    this.id = terms.id;
    this.ttlMs = terms.ttlMs;
    this.isOwn = terms.isOwn;
    this.owner = terms.owner;
    this.epoch = epoch;
  }

  /** A sorted copy of the attached keys, as the Clerk's text. The other members use stored keys. */
  get keys(): Set<string> {
    return new Set(this.items.map(({ key }) => fromByteString(key)));
  }

  /** A copy of the attached items, in key order. */
  get items(): Item[] {
    const items = this.#items;
    return items instanceof SortedList ? [...items.from()] : items === undefined ? [] : [items];
  }

  /** The sorted list of attached items, not a copy. Undefined if the lease has fewer than two keys. */
  get list(): SortedList<Item> | undefined {
    return this.#items instanceof SortedList ? this.#items : undefined;
  }

  get keyCount(): number {
    return this.list?.size ?? Number(this.#items !== undefined);
  }

  /** Returns the first attached key that is not less than `from`. */
  keyFrom(from: string): string | undefined {
    const items = this.#items;
    if (items instanceof SortedList) return (items.from(from).next().value ?? undefined)?.key;
    return items !== undefined && items.key >= from ? items.key : undefined;
  }

  /** Attaches an item, replacing any earlier item with the same key. */
  attach(item: Item): void {
    this.detach(item.key);
    const items = this.#items;
    if (items === undefined) this.#items = item;
    else if (items instanceof SortedList) items.add(item);
    else {
      const list = (this.#items = new SortedList<Item>());
      list.add(items);
      list.add(item);
    }
  }

  /** Replaces an attached item with its next version. Does nothing if the key is not attached. */
  update(item: Item): void {
    const items = this.#items;
    if (items instanceof SortedList) {
      const old = items.find(item.key);
      if (old !== undefined) items.replace(old, item);
    } else if (items?.key === item.key) this.#items = item;
  }

  detach(key: string): void {
    const items = this.#items;
    if (items instanceof SortedList) {
      const old = items.find(key);
      if (old !== undefined) items.delete(old);
      this.#shrink(items);
    } else if (items?.key === key) this.#items = undefined;
  }

  /** Detaches the keys in [from, to) in O(blocks). The lease must have several keys. */
  detachRange(from: string, to: string): void {
    const list = this.list as SortedList<Item>;
    if (list.countIn(from, to) > 0) list.cut(from, to);
    this.#shrink(list);
  }

  /** Returns a copy of this lease, with the same keys, whose TTL counts from the start of `epoch`. */
  movedTo(epoch: Epoch): Granted {
    const moved = new Granted(this, epoch);
    moved.#items = this.#items;
    return moved;
  }

  #shrink(list: SortedList<Item>): void {
    if (list.size < 2) this.#items = list.last;
  }
}
