// The order of one client's calls that touch the same keys.
//
// Commands that are sent keep their order, but queries are sent separately. So a query waits until earlier commands have ended, and a
// command until earlier queries have ended and earlier commands were sent. Each key has one barrier for commands and one for queries:
// a call holds the barriers that later calls must wait at. Every wait is for a lower sequence number, so there is no deadlock.

import { Queue } from "../../runtime/index.js";
import type { Call, Claim, Span } from "./call.js";
import { SequenceQueue } from "./sequence-queue.js";

const NONE: readonly Call[] = [];
const NO_KEYS: readonly string[] = [];

/** An entry in the queue of an ordering barrier: either an operation that blocks later calls on a key, or a blocked call. */
class Link {
  previous: this | undefined;
  next: this | undefined;
  heapIndex = -1;
  readonly sequence: number;
  readonly ticket: Ticket;
  readonly barrier: Barrier;
  /** The next entry in the linked list of all ordering barriers that one operation holds. */
  readonly sibling: Link | undefined;

  constructor(ticket: Ticket, barrier: Barrier, sibling?: Link) {
    this.sequence = ticket.sequence;
    this.ticket = ticket;
    this.barrier = barrier;
    this.sibling = sibling;
  }
}

/**
 * An ordering barrier: a queue of the operations that block later calls on a key. A call passes once none of them is earlier than
 * it, by sequence number.
 */
class Barrier extends SequenceQueue<Link> {
  waiters: SequenceQueue<Link> | undefined;
  readonly table: Table | undefined;
  readonly name: string;

  constructor(table?: Table, name = "") {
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
  protected readonly barriers = new Map<string, Barrier>();

  open(name: string): Barrier {
    let barrier = this.barriers.get(name);
    if (barrier === undefined) this.barriers.set(name, (barrier = new Barrier(this, name)));
    return barrier;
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
    if (count === 0) this.#countByLength.delete(length);
    else this.#countByLength.set(length, count);
  }
}

/** The ordering state of one call or multi-call operation: the barriers that it holds, and the one at which it waits. */
class Ticket {
  /** The ordering barriers that a blocked command holds until it is sent, so that later commands cannot overtake it. */
  untilSent: Link | undefined;
  untilOver: Link | undefined;
  waiting: Link | undefined;
  /** How many keys of a multi-key call are known not to be blocked by earlier calls. */
  passed = 0;
  readonly sequence: number;
  readonly call: Call | undefined;
  readonly onBlocking: (() => void) | undefined;

  constructor(sequence: number, call: Call | undefined, onBlocking?: () => void) {
    this.sequence = sequence;
    this.call = call;
    this.onBlocking = onBlocking;
  }
}

/** Marks a call for which per-key order tracking is deferred, because no pending call can conflict with it. */
const DEFERRED = new Ticket(0, undefined);
/** Maximum calls for which per-key order tracking is deferred. Catching up on this many at once takes a few milliseconds. */
const MAX_DEFERRED = 8192;

/** Keeps the order of a client's calls that touch the same key. Calls that name no key or prefix never wait. */
export class KeyOrder {
  readonly #commands = new Table();
  readonly #queries = new Table();
  readonly #commandsByPrefix = new PrefixTable();
  readonly #queriesByPrefix = new PrefixTable();
  /**
   * The keys that multi-call operations, such as transactions, are going to write. Only the queries of later multi-call operations
   * wait for these keys, because their results would otherwise be stale.
   */
  readonly #claimedWrites = new Table();
  /** The sequence numbers of the multi-call operations (claims) in progress. */
  readonly #claims = new Set<number>();
  /**
   * The barrier at which a command on a key prefix waits for all earlier queries, multi-call operations and unsent commands,
   * whatever their keys. Finding only those under the prefix would take a sorted index, which every other call would pay for.
   */
  readonly #ranges = new Barrier();
  /** The number of calls and multi-call operations whose per-key order is being tracked. */
  #tickets = 0;
  /**
   * The oldest call for which per-key order tracking is deferred. Tracking is deferred while the pending calls are all commands or
   * all queries, because none of them has to wait. The oldest has its own field so that a client that makes one call at a time
   * never touches the `#deferred` queue, which is costly in cache misses.
   */
  #firstDeferred: Call | undefined;
  /** The calls after `#firstDeferred` for which per-key order tracking is deferred, oldest first. Some may have ended. */
  #deferred: Queue<Call> | undefined;

  /** Registers a call, and returns whether it may be sent now. If not, a later `leave` returns it. */
  enter(call: Call): boolean {
    if (call.key === undefined && call.span === undefined) return true;
    if (this.#defer(call)) return true;
    this.#issueDeferred();
    const ticket = this.#issue(call);
    if (!this.#park(ticket, call)) return true;
    call.isHeld = true;
    if (call.isCommand) {
      ticket.untilSent = holdAll(ticket, call, this.#commands, this.#commandsByPrefix);
      ticket.untilSent = hold(ticket, this.#ranges, ticket.untilSent);
    }
    return false;
  }

  /** Removes a call that has ended or needs no ordering any more. Returns the calls that this unblocks, in order. */
  leave(call: Call): readonly Call[] {
    const ticket = call.ticket as Ticket | undefined;
    if (ticket === undefined) return NONE;
    call.ticket = undefined;
    if (ticket !== DEFERRED) return this.#end(ticket);
    while (this.#firstDeferred !== undefined && this.#firstDeferred.ticket !== DEFERRED)
      this.#firstDeferred = this.#deferred?.shift();
    return NONE;
  }

  /** Reserves position `sequence` for a multi-call operation. On its release, `send` gets the calls that it was blocking. */
  claim(sequence: number, onBlocking: () => void, send: (calls: readonly Call[]) => void): Claim {
    this.#issueDeferred();
    this.#tickets++;
    this.#claims.add(sequence);
    const ticket = new Ticket(sequence, undefined, onBlocking);
    ticket.untilOver = hold(ticket, this.#ranges, undefined);
    /** For each claimed key, whether it is claimed for writing. */
    const keys = new Map<string, boolean>();
    const claim = {
      sequence: sequence as number | undefined,
      add: (key: string, isWrite: boolean): void => {
        const wasWrite = keys.get(key);
        if (claim.sequence === undefined || wasWrite === true || wasWrite === isWrite) return;
        keys.set(key, isWrite);
        if (wasWrite === undefined) ticket.untilOver = hold(ticket, this.#commands.open(key), ticket.untilOver);
        if (isWrite) ticket.untilOver = hold(ticket, this.#claimedWrites.open(key), ticket.untilOver);
      },
      isFirst: (key: string): boolean => this.#commands.find(key, claim.sequence ?? Infinity) === undefined,
      followsWrite: (key: string): boolean =>
        (this.#queries.find(key, claim.sequence ?? 0) ?? this.#claimedWriteAt(key, sequence)) !== undefined,
      release: (): void => {
        if (claim.sequence === undefined) return;
        claim.sequence = undefined;
        this.#claims.delete(sequence);
        send(this.#end(ticket));
      },
    };
    return claim;
  }

  #defer(call: Call): boolean {
    const first = this.#firstDeferred;
    if (this.#tickets > 0) return false;
    if (first === undefined) this.#firstDeferred = call;
    else if (first.isCommand !== call.isCommand || this.#deferred?.length === MAX_DEFERRED) return false;
    else (this.#deferred ??= new Queue()).push(call);
    call.ticket = DEFERRED;
    return true;
  }

  #issueDeferred(): void {
    for (let call = this.#firstDeferred; call !== undefined; call = this.#deferred?.shift()) {
      if (call.ticket === DEFERRED) this.#issue(call);
    }
    this.#firstDeferred = undefined;
  }

  #issue(call: Call): Ticket {
    const ticket = (call.ticket = new Ticket(call.sequence, call));
    this.#tickets++;
    ticket.untilOver = call.isCommand
      ? holdAll(ticket, call, this.#queries, this.#queriesByPrefix)
      : hold(ticket, this.#ranges, holdAll(ticket, call, this.#commands, this.#commandsByPrefix));
    return ticket;
  }

  /** Makes a call wait behind an earlier operation of the client that conflicts with it. Returns false if there is none. */
  #park(ticket: Ticket, call: Call): boolean {
    const barrier =
      call.span === undefined ? this.#barrierAt(call.key as string, call) : this.#barrierIn(call.span, ticket);
    if (barrier === undefined) return false;
    (barrier.waiters ??= new SequenceQueue()).add((ticket.waiting = new Link(ticket, barrier)));
    barrier.first?.ticket.onBlocking?.();
    return true;
  }

  #barrierAt(key: string, { isCommand, sequence }: Call): Barrier | undefined {
    return isCommand
      ? (this.#commands.find(key, sequence) ?? this.#commandsByPrefix.find(key, sequence))
      : (this.#queries.find(key, sequence) ??
          this.#queriesByPrefix.find(key, sequence) ??
          this.#claimedWriteAt(key, sequence));
  }

  #claimedWriteAt(key: string, sequence: number): Barrier | undefined {
    return this.#claims.has(sequence) ? this.#claimedWrites.find(key, sequence) : undefined;
  }

  #barrierIn({ keys, prefixes = NO_KEYS }: Span, ticket: Ticket): Barrier | undefined {
    if (prefixes.length > 0 && this.#ranges.stops(ticket.sequence)) return this.#ranges;
    for (; ticket.passed < keys.length; ticket.passed++) {
      const barrier = this.#barrierAt(keys[ticket.passed] as string, ticket.call as Call);
      if (barrier !== undefined) return barrier;
    }
    return undefined;
  }

  #end(ticket: Ticket): readonly Call[] {
    this.#tickets--;
    ticket.waiting?.barrier.waiters?.remove(ticket.waiting);
    const woken = unhold(ticket.untilOver, unhold(ticket.untilSent, undefined));
    if (woken === undefined) return NONE;
    const released: Call[] = [];
    // `woken` grows during this loop: each command that is released may unblock the next one on its key.
    for (const next of woken) {
      const call = next.call as Call;
      if (this.#park(next, call)) continue;
      call.isHeld = false;
      released.push(call);
      unhold(next.untilSent, woken);
      next.untilSent = undefined;
    }
    return released;
  }
}

function hold(ticket: Ticket, barrier: Barrier, others: Link | undefined): Link {
  const link = new Link(ticket, barrier, others);
  barrier.add(link);
  return link;
}

function holdAll(ticket: Ticket, { key, span }: Call, byKey: Table, byPrefix: Table): Link | undefined {
  if (span === undefined) return hold(ticket, byKey.open(key as string), undefined);
  let links: Link | undefined;
  for (const each of span.keys) links = hold(ticket, byKey.open(each), links);
  for (const prefix of span.prefixes ?? NO_KEYS) links = hold(ticket, byPrefix.open(prefix), links);
  return links;
}

/** Releases a list of ordering barriers. Appends the calls that they no longer block to `woken`, and returns it. */
function unhold(links: Link | undefined, woken: Ticket[] | undefined): Ticket[] | undefined {
  for (let link = links; link !== undefined; link = link.sibling) {
    const { barrier } = link;
    const { waiters } = barrier;
    barrier.remove(link);
    for (let next = waiters?.first; next !== undefined && !barrier.stops(next.sequence); next = waiters?.first) {
      waiters?.remove(next);
      next.ticket.waiting = undefined;
      (woken ??= []).push(next.ticket);
    }
    const holder = barrier.first;
    if (holder === undefined) barrier.table?.drop(barrier.name);
    else if (waiters?.first !== undefined) holder.ticket.onBlocking?.();
  }
  return woken;
}

/**
 * Holds back a client's calls until its earlier queries that must not see later commands (`goesFirst`) have ended. Those queries
 * themselves are never held back.
 */
export class OrderBarrier {
  /** The blocking queries and the held calls, oldest first. The first element is always a pending query. */
  readonly #calls = new Queue<Call>();

  close(query: Call): void {
    this.#calls.push(query);
  }

  /** Returns whether a call may be sent now. If it must wait for an earlier query, a later call of `open` returns it. */
  enter(call: Call): boolean {
    // A query without a key needs no ordering, and a lease keep-alive must never wait.
    if (this.#calls.length === 0 || !(call.isCommand || call.key !== undefined)) return true;
    call.isHeld = true;
    this.#calls.push(call);
    return false;
  }

  /** Returns the held calls that may be sent now. Call it whenever a call ends. */
  open(): readonly Call[] {
    if (this.#calls.length === 0) return NONE;
    const released: Call[] = [];
    for (let next = this.#calls.at(0); next !== undefined && !isBlocking(next); next = this.#calls.at(0)) {
      this.#calls.shift();
      if (next.isOver || !next.isHeld) continue;
      next.isHeld = false;
      released.push(next);
    }
    return released;
  }
}

function isBlocking(call: Call): boolean {
  return !call.isOver && !call.isHeld && call.carrier.isRouted !== true;
}
