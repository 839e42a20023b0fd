// Ordering barriers on keys and key prefixes, with which key-order.ts keeps one client's overlapping calls in order. A
// barrier works like a lock: an operation holds it while pending, and a call with a higher sequence number waits at it.
// Two operations meet at a barrier only if their keys overlap. A `ticket` stands for one operation.

import { getOrMake, KeyMap } from "../../runtime/index.js";
import { SequenceQueue } from "./sequence-queue.js";

/** An operation that holds barriers or waits at one. */
export interface Holder {
  readonly sequence: number;
  waiting: Link | undefined;
  /** Called when a later call has to wait for this operation. */
  readonly onBlocking: (() => void) | undefined;
}

/**
 * An entry in the queue of an ordering barrier: either an operation that blocks later calls on a key, or a blocked
 * call.
 */
export class Link {
  previous: this | undefined;
  next: this | undefined;
  heapIndex = -1;
  readonly sequence: number;
  readonly ticket: Holder;
  readonly barrier: Barrier;
  /** The next entry in the linked list of all ordering barriers that one operation holds. */
  sibling: Link | undefined;

  constructor(ticket: Holder, barrier: Barrier, sibling?: Link) {
    this.sequence = ticket.sequence;
    this.ticket = ticket;
    this.barrier = barrier;
    this.sibling = sibling;
  }
}

/**
 * An ordering barrier: a queue of the operations that block later calls on a key. A call passes once none of them is
 * earlier than it, by sequence number.
 */
export class Barrier extends SequenceQueue<Link> {
  waiters: SequenceQueue<Link> | undefined;
  readonly table: Table;
  readonly name: string;

  constructor(table: Table, name: string) {
    super();
    this.table = table;
    this.name = name;
  }

  stops(sequence: number): boolean {
    return (this.first?.sequence ?? Infinity) < sequence;
  }
}

/** The ordering barriers that pending operations hold, by key. */
class Table {
  readonly barriers = new KeyMap<Barrier>();

  open(name: string): Barrier {
    return getOrMake(this.barriers, name, () => new Barrier(this, name));
  }

  drop(name: string): void {
    this.barriers.delete(name);
  }

  /** Returns the barrier at which an earlier operation blocks a call with this key and sequence number, if any. */
  find(key: string, sequence: number): Barrier | undefined {
    const barrier = this.barriers.size === 0 ? undefined : this.barriers.get(key);
    return barrier?.stops(sequence) === true ? barrier : undefined;
  }
}

/** The ordering barriers on key prefixes. A search costs one lookup per distinct prefix length, not one per prefix. */
class PrefixTable extends Table {
  readonly #countByLength = new Map<number, number>();

  override open(prefix: string): Barrier {
    if (!this.barriers.has(prefix)) this.#count(prefix.length, 1);
    return super.open(prefix);
  }

  override drop(prefix: string): void {
    this.#count(prefix.length, -1);
    super.drop(prefix);
  }

  override find(key: string, sequence: number): Barrier | undefined {
    if (this.barriers.size === 0) return undefined;
    for (const length of this.#countByLength.keys()) {
      const barrier = length > key.length ? undefined : super.find(key.slice(0, length), sequence);
      if (barrier !== undefined) return barrier;
    }
    return undefined;
  }

  #count(length: number, change: number): void {
    const count = (this.#countByLength.get(length) ?? 0) + change;
    if (count === 0) {
      this.#countByLength.delete(length);
    } else {
      this.#countByLength.set(length, count);
    }
  }
}

/**
 * The barriers of one kind of conflict, on keys and on prefixes.
 *
 * A prefix must also find the holders of the keys and prefixes under it. For each length of prefix that has been
 * searched, every holder therefore also holds a barrier on its key's prefix of that length. So a call waits at one
 * barrier however many calls it overlaps, and a client that uses no prefixes pays nothing.
 */
export class Barriers {
  readonly #keys = new Table();
  readonly #prefixes = new PrefixTable();
  /** The extra barriers on the prefixes of held names. `#lengths` holds the prefix lengths that they cover. */
  readonly #under = new Table();
  readonly #lengths = new Set<number>();

  /**
   * Makes `ticket` block later calls on a key or prefix. Returns the list of its links, which continues with `others`.
   */
  hold(ticket: Holder, name: string, isPrefix: boolean, others: Link | undefined): Link {
    if (this.#lengths.size > 0 && this.isEmpty) this.#lengths.clear();
    const link = new Link(ticket, (isPrefix ? this.#prefixes : this.#keys).open(name), others);
    link.barrier.add(link);
    if (this.#lengths.size > 0) for (const length of this.#lengths) this.#holdUnder(link, length);
    return link;
  }

  /** Returns a barrier at which an earlier operation blocks a call on this key or prefix, if there is one. */
  find(name: string, isPrefix: boolean, sequence: number): Barrier | undefined {
    if (!isPrefix) return this.#keys.find(name, sequence) ?? this.#prefixes.find(name, sequence);
    if (this.isEmpty) return undefined;
    if (!this.#lengths.has(name.length)) this.#index(name.length);
    return this.#under.find(name, sequence) ?? this.#prefixes.find(name, sequence);
  }

  /** Returns the operations that hold this very key, in any order. */
  holdersOf(key: string): Holder[] {
    return Array.from(this.#keys.barriers.get(key) ?? [], ({ ticket }) => ticket);
  }

  /** Whether an operation before `sequence` holds a prefix of this key. */
  hasPrefixOf(key: string, sequence: number): boolean {
    return this.#prefixes.find(key, sequence) !== undefined;
  }

  get isEmpty(): boolean {
    return this.#keys.barriers.size + this.#prefixes.barriers.size === 0;
  }

  #index(length: number): void {
    this.#lengths.add(length);
    for (const { barriers } of [this.#keys, this.#prefixes]) {
      for (const barrier of barriers.values()) for (const link of barrier) this.#holdUnder(link, length);
    }
  }

  /** The new link follows `link` in its holder's list, so both are released together. */
  #holdUnder(link: Link, length: number): void {
    const { name } = link.barrier;
    if (name.length < length) return;
    link.sibling = new Link(link.ticket, this.#under.open(name.slice(0, length)), link.sibling);
    link.sibling.barrier.add(link.sibling);
  }
}

/** Makes `ticket` wait at a barrier, until `unhold` returns it. */
export function waitAt(barrier: Barrier, ticket: Holder): void {
  (barrier.waiters ??= new SequenceQueue()).add((ticket.waiting = new Link(ticket, barrier)));
  barrier.first?.ticket.onBlocking?.();
}

/** Releases a list of ordering barriers. Appends the calls that they no longer block to `woken`, and returns it. */
export function unhold<H extends Holder>(links: Link | undefined, woken: H[] | undefined): H[] | undefined {
  for (let link = links; link !== undefined; link = link.sibling) {
    const { barrier } = link;
    const { waiters } = barrier;
    barrier.remove(link);
    for (let next = waiters?.first; next !== undefined && !barrier.stops(next.sequence); next = waiters?.first) {
      waiters?.remove(next);
      next.ticket.waiting = undefined;
      (woken ??= []).push(next.ticket as H);
    }
    const holder = barrier.first;
    if (holder === undefined) {
      barrier.table.drop(barrier.name);
    } else if (waiters?.first !== undefined) {
      holder.ticket.onBlocking?.();
    }
  }
  return woken;
}
