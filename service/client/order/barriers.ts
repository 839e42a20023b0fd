// Ordering barriers on keys and key prefixes, with which key-order.ts keeps one client's overlapping calls in order. A
// barrier works like a lock: a pending call holds it, and a call with a higher position waits at it. Two calls
// meet at a barrier only if their keys overlap.
//
// This file knows a call only by its *ticket*. A group of calls, such as a transaction, can have a ticket too. A `name`
// is a key or a prefix.

import { getOrMake, KeyMap } from "../../../runtime/index.js";
import { PositionQueue } from "./position-queue.js";

/** The part of a ticket (ticket.ts) that barriers use. A ticket may hold any number of barriers, and wait at one. */
export interface Holder {
  readonly position: number;
  waiting: Link | undefined;
  /** Called when a later call has to wait for this ticket. */
  readonly onBlocking: (() => void) | undefined;
}

/**
 * Ties a ticket to one barrier, either as a holder or as a waiter.
 */
export class Link {
  // `PositionQueue` keeps an element's place in these three fields.
  previous: this | undefined;
  next: this | undefined;
  heapIndex = -1;

  readonly position: number;
  readonly ticket: Holder;
  readonly barrier: Barrier;
  /** The ticket's next held link. The links that a ticket holds form a linked list. */
  sibling: LinkList;

  constructor(ticket: Holder, barrier: Barrier, sibling?: Link) {
    this.position = ticket.position;
    this.ticket = ticket;
    this.barrier = barrier;
    this.sibling = sibling;
  }
}

/** A linked list of held links. It is represented by its first link, or by undefined if it is empty. */
export type LinkList = Link | undefined;

/**
 * An ordering barrier: a queue of the tickets that block later calls on a key. A call passes once none of them is
 * earlier than it, by position.
 */
export class Barrier extends PositionQueue<Link> {
  waiters: PositionQueue<Link> | undefined;
  readonly table: Table;
  readonly name: string;

  constructor(table: Table, name: string) {
    super();
    this.table = table;
    this.name = name;
  }

  stops(position: number): boolean {
    return (this.first?.position ?? Infinity) < position;
  }
}

/** The ordering barriers that tickets hold, by key. */
class Table {
  readonly barriers = new KeyMap<Barrier>();

  open(name: string): Barrier {
    return getOrMake(this.barriers, name, () => new Barrier(this, name));
  }

  drop(name: string): void {
    this.barriers.delete(name);
  }

  /** Returns the barrier at which an earlier ticket blocks a call with this key and position, if any. */
  find(key: string, position: number): Barrier | undefined {
    const barrier = this.barriers.size === 0 ? undefined : this.barriers.get(key);
    return barrier?.stops(position) === true ? barrier : undefined;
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

  override find(key: string, position: number): Barrier | undefined {
    if (this.barriers.size === 0) return undefined;
    for (const length of this.#countByLength.keys()) {
      const barrier = length > key.length ? undefined : super.find(key.slice(0, length), position);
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
 * A set of barriers on keys and on prefixes. A client has several sets (conflicts.ts), for example one that its pending
 * writes hold, and in which its queries look for a barrier to wait at.
 *
 * A call on a prefix must wait for the holders of all keys and prefixes under it. To find them without a scan, there is
 * an index for each length of prefix that has been searched. For example, a search for "a/" indexes the length 2. From
 * then on, the holders of "a/x" and "b/y" also hold index barriers on "a/" and "b/". So a call waits at one barrier
 * however many calls it overlaps, and a client that uses no prefixes pays nothing.
 */
export class Barriers {
  readonly #keys = new Table();
  readonly #prefixes = new PrefixTable();
  /** The index barriers of all indexed lengths. */
  readonly #index = new Table();
  readonly #indexedLengths = new Set<number>();

  /** Makes `ticket` block later calls on a key or prefix. Prepends the new link to `held`, and returns that list. */
  hold(ticket: Holder, name: string, isPrefix: boolean, held: LinkList): LinkList {
    // While nothing is held the index is empty, so drop its lengths. Otherwise one search would cost time forever.
    if (this.#indexedLengths.size > 0 && this.isEmpty) this.#indexedLengths.clear();

    const table = isPrefix ? this.#prefixes : this.#keys;
    const link = new Link(ticket, table.open(name), held);
    link.barrier.add(link);
    if (this.#indexedLengths.size > 0) for (const length of this.#indexedLengths) this.#holdInIndex(link, length);
    return link;
  }

  /** Returns a barrier at which an earlier ticket blocks a call on this key or prefix, if there is one. */
  find(name: string, isPrefix: boolean, position: number): Barrier | undefined {
    if (!isPrefix) return this.#keys.find(name, position) ?? this.#prefixes.find(name, position);
    if (this.isEmpty) return undefined;
    if (!this.#indexedLengths.has(name.length)) this.#indexLength(name.length);
    return this.#index.find(name, position) ?? this.#prefixes.find(name, position);
  }

  /** Returns the tickets that hold this very key, in any order. */
  holdersOf(key: string): Holder[] {
    return Array.from(this.#keys.barriers.get(key) ?? [], ({ ticket }) => ticket);
  }

  /** Whether a ticket before `position` holds a prefix of this key. */
  hasPrefixOf(key: string, position: number): boolean {
    return this.#prefixes.find(key, position) !== undefined;
  }

  get isEmpty(): boolean {
    return this.#keys.barriers.size + this.#prefixes.barriers.size === 0;
  }

  #indexLength(length: number): void {
    this.#indexedLengths.add(length);
    for (const { barriers } of [this.#keys, this.#prefixes]) {
      for (const barrier of barriers.values()) for (const link of barrier) this.#holdInIndex(link, length);
    }
  }

  /**
   * Makes the holder of `link` also hold the index barrier on the first `length` characters of its name. The new link
   * follows `link` in the holder's list, so both are released together.
   */
  #holdInIndex(link: Link, length: number): void {
    const { name } = link.barrier;
    if (name.length < length) return;

    const indexBarrier = this.#index.open(name.slice(0, length));
    const indexLink = new Link(link.ticket, indexBarrier, link.sibling);
    link.sibling = indexLink;
    indexBarrier.add(indexLink);
  }
}

/** Makes `ticket` wait at a barrier, until `unhold` returns it. */
export function waitAt(barrier: Barrier, ticket: Holder): void {
  ticket.waiting = new Link(ticket, barrier);
  barrier.waiters ??= new PositionQueue();
  barrier.waiters.add(ticket.waiting);
  barrier.first?.ticket.onBlocking?.();
}

/** Removes a ticket from the barrier at which it waits, if there is one. */
export function stopWaiting({ waiting }: Holder): void {
  if (waiting !== undefined) waiting.barrier.waiters?.remove(waiting);
}

/**
 * Releases the barriers of all `links`. Appends the tickets that no longer wait to the array `woken`, and returns that
 * array. To save an allocation, `woken` may be undefined, and stays so unless a ticket is woken.
 */
export function unhold<H extends Holder>(links: LinkList, woken: H[] | undefined): H[] | undefined {
  for (let link = links; link !== undefined; link = link.sibling) {
    const { barrier } = link;
    barrier.remove(link);

    // Wake the waiters, oldest first, that no remaining holder precedes.
    while (barrier.waiters?.first !== undefined) {
      const waiter = barrier.waiters.first;
      if (barrier.stops(waiter.position)) break;
      barrier.waiters.remove(waiter);
      waiter.ticket.waiting = undefined;
      woken ??= [];
      woken.push(waiter.ticket as H);
    }

    // Drop a barrier that has no holder left. Otherwise tell the oldest holder if it now keeps others waiting.
    const holder = barrier.first;
    if (holder === undefined) {
      barrier.table.drop(barrier.name);
    } else if (barrier.waiters?.first !== undefined) {
      holder.ticket.onBlocking?.();
    }
  }
  return woken;
}
