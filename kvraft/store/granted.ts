import type { Item } from "./items.js";
import { SortedList } from "./ordered-map.js";

/** Leases that share a start time; see leases.ts. */
export interface Epoch {
  /** By the lease clock, or one of `Pending`. */
  startMs: number;
}

/** A lease. Snapshots read it later, so only its keys and positions may change. */
export class Granted {
  readonly id: number;
  readonly ttlMs: number;
  /** Made for one key alone: it ends when that key lets go of it. */
  readonly isOwn: boolean;
  /** The user that opened it, if the leader recorded one. */
  readonly owner: string | undefined;
  readonly epoch: Epoch;
  /** Positions in the table, and in the leader's heap of deadlines. */
  slot = -1;
  heapIndex = -1;
  /** Most leases have one key, and a list would triple their memory. A list has at least two. */
  #items: Item | SortedList<Item> | undefined;

  constructor(terms: Pick<Granted, "id" | "ttlMs" | "isOwn" | "owner">, epoch: Epoch) {
    this.id = terms.id;
    this.ttlMs = terms.ttlMs;
    this.isOwn = terms.isOwn;
    this.owner = terms.owner;
    this.epoch = epoch;
  }

  /** A copy of its keys, in order. */
  get keys(): Set<string> {
    return new Set(this.items.map(({ key }) => key));
  }

  /** A copy of the list of its items, in the order of keys. */
  get items(): Item[] {
    const items = this.#items;
    return items instanceof SortedList ? [...items.from()] : items === undefined ? [] : [items];
  }

  /** The list itself, if the lease has several keys. */
  get list(): SortedList<Item> | undefined {
    return this.#items instanceof SortedList ? this.#items : undefined;
  }

  get keyCount(): number {
    return this.list?.size ?? Number(this.#items !== undefined);
  }

  /** Returns its first key that is not smaller than `from`. */
  keyFrom(from: string): string | undefined {
    const items = this.#items;
    if (items instanceof SortedList) return (items.from(from).next().value ?? undefined)?.key;
    return items !== undefined && items.key >= from ? items.key : undefined;
  }

  /** Replaces an earlier item with the same key. */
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

  /** Takes note of a key's next version. Does nothing if the key is not attached. */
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

  /** Detaches the keys from `from` on and before `to` from a lease with several keys, in a step per block. */
  detachRange(from: string, to: string): void {
    const list = this.list as SortedList<Item>;
    if (list.countIn(from, to) > 0) list.cut(from, to);
    this.#shrink(list);
  }

  /** Returns the same lease in another epoch. */
  movedTo(epoch: Epoch): Granted {
    const moved = new Granted(this, epoch);
    moved.#items = this.#items;
    return moved;
  }

  #shrink(list: SortedList<Item>): void {
    if (list.size < 2) this.#items = list.last;
  }
}
