// Records which keys a client's pending calls touch, and finds the earlier call that a new one must wait for.
// key-order.ts explains the rules, and does the waiting.
//
// A *barrier* (barriers.ts) is like a lock on one key or prefix. A call or a claim (an operation of several calls)
// holds barriers through its `Ticket`. There is one table of barriers for each kind of holder:
//
//   table               its barriers are held by                       and stop a later
//   #pendingWrites      a command, until it ends                       query
//   #readsAndBlocked    a query, until it ends;                        command
//                       a blocked command, until it is sent
//   #claimedReads       a claim that reads the key                     command
//   #claimedWrites      a claim that is going to write the key         command; query of a claim
//
// Increments commute, so they do not stop each other. A holder that only increments a key therefore uses a twin of its
// table: a pending command `#pendingIncrements`, a blocked one `#blockedIncrements`, and a claim `#claimedIncrements`.
//
// In the lookups, `name` is a key, or a prefix if `isPrefix` is true. Only holders before `position`
// count. `isIncrement` says that the later command only increments the key, and so may skip the twins.

import { Internal } from "../../../runtime/index.js";
import { Barriers, type Barrier, type LinkList } from "./barriers.js";
import type { Call } from "../call.js";
import type { Ticket } from "./ticket.js";

export const NO_KEYS: readonly string[] = [];
/** The values of the parameter `isPrefix`. */
export const AS_KEY = false;
export const AS_PREFIX = true;

export class Conflicts {
  readonly #pendingWrites = new Barriers();
  readonly #pendingIncrements = new Barriers();
  readonly #readsAndBlocked = new Barriers();
  readonly #blockedIncrements = new Barriers();
  readonly #claimedReads = new Barriers();
  readonly #claimedWrites = new Barriers();
  readonly #claimedIncrements = new Barriers();

  /** Makes a pending command stop later queries on its keys, or a pending query stop later commands. */
  holdPending(ticket: Ticket, call: Call): void {
    // `holdAll` takes a table for ordinary keys, and one for incremented keys. A query increments nothing.
    ticket.untilOver = call.isCommand
      ? holdAll(ticket, call, this.#pendingWrites, this.#pendingIncrements)
      : holdAll(ticket, call, this.#readsAndBlocked, this.#readsAndBlocked);
  }

  /** Keeps later commands from overtaking a command that has to wait. */
  holdBlocked(ticket: Ticket, command: Call): void {
    ticket.untilSent = holdAll(ticket, command, this.#readsAndBlocked, this.#blockedIncrements);
  }

  claimName(claim: Ticket, name: string, isPrefix: boolean, isWrite: boolean): void {
    const barriers = isWrite ? this.#claimedWrites : this.#claimedReads;
    claim.untilOver = barriers.hold(claim, name, isPrefix, claim.untilOver);
  }

  claimIncrement(claim: Ticket, key: string): void {
    claim.untilOver = this.#claimedIncrements.hold(claim, key, AS_KEY, claim.untilOver);
  }

  get hasClaimedKeys(): boolean {
    return !this.#claimedReads.isEmpty || !this.#claimedWrites.isEmpty || !this.#claimedIncrements.isEmpty;
  }

  /** Returns the tickets of the pending commands that name a key, in any order. */
  commandTicketsOn(key: string): Ticket[] {
    return [...this.#pendingWrites.holdersOf(key), ...this.#pendingIncrements.holdersOf(key)] as Ticket[];
  }

  /** Whether an earlier pending command touches a prefix of this key. */
  hasCommandOnPrefixOf(key: string, position: number): boolean {
    return this.#pendingWrites.hasPrefixOf(key, position);
  }

  /** Finds the barrier of anything that a command must wait for: a claim, a query or a blocked command. */
  findBlockerOfCommand(name: string, isPrefix: boolean, position: number, isIncrement = false): Barrier | undefined {
    const barrier =
      this.findClaim(name, isPrefix, position, isIncrement) ?? this.#readsAndBlocked.find(name, isPrefix, position);
    if (barrier !== undefined || isIncrement) return barrier;
    return this.#blockedIncrements.find(name, isPrefix, position);
  }

  /** Finds the barrier of a pending command. */
  findPendingCommand(name: string, isPrefix: boolean, position: number, isIncrement = false): Barrier | undefined {
    const barrier = this.#pendingWrites.find(name, isPrefix, position);
    if (barrier !== undefined || isIncrement) return barrier;
    return this.#pendingIncrements.find(name, isPrefix, position);
  }

  /** Finds the barrier of a claim that reads or writes. */
  findClaim(name: string, isPrefix: boolean, position: number, isIncrement = false): Barrier | undefined {
    const barrier =
      this.#claimedReads.find(name, isPrefix, position) ?? this.#claimedWrites.find(name, isPrefix, position);
    if (barrier !== undefined || isIncrement) return barrier;
    return this.#claimedIncrements.find(name, isPrefix, position);
  }

  /** Finds the barrier of a claim that is going to write or increment. */
  findWritingClaim(name: string, isPrefix: boolean, position: number): Barrier | undefined {
    return this.#claimedWrites.find(name, isPrefix, position) ?? this.#claimedIncrements.find(name, isPrefix, position);
  }
}

/**
 * Holds a call's keys in `barriers`, and those that it only increments in `increments`. Returns the list of the new
 * links.
 */
function holdAll(ticket: Ticket, { key, span }: Call, barriers: Barriers, increments: Barriers): LinkList {
  if (span === undefined) return barriers.hold(ticket, key as string, AS_KEY, undefined);

  let links: LinkList;
  const incrementedKeys = span[Internal.commuting];
  for (const each of span.keys) {
    const table = incrementedKeys?.has(each) === true ? increments : barriers;
    links = table.hold(ticket, each, AS_KEY, links);
  }
  for (const prefix of span.prefixes ?? NO_KEYS) links = barriers.hold(ticket, prefix, AS_PREFIX, links);
  return links;
}
