// Keeps one client's calls on the same key in the order in which the program made them. For example, a `get` that
// follows a `put` of its key sees that write, even if the program has not awaited the `put`.
//
// Commands that are sent keep their order, because they share a session. But queries are sent separately, so some calls
// must wait in the client. Such a call is *blocked*, or held back (`Call.isHeld`):
//
//   a later...   waits, on the same key, for an earlier...   until that...
//   query        command                                     has ended
//   command      query                                       has ended
//   command      blocked command                             is sent
//   command      claim (see below)                           is released
//
// Increments are the exception among commands: they commute, so one never waits for another.
//
// A *claim* reserves one position in the order for an operation of several calls, such as a transaction. The queries of
// a claim also wait for earlier claims that are going to write their keys, or their results would be stale.
//
// Every wait is for a lower position in the order, so there is no deadlock. A call
// waits only for calls whose keys or prefixes overlap its own, so in a sharded store it never waits for another group.
//
// Each call or claim has a *ticket*, with which it holds *barriers* on its keys, like locks. conflicts.ts keeps the
// barriers, and finds the one at which a later call must wait.

import { Internal, KeyMap } from "../../../runtime/index.js";
import { stopWaiting, unhold, waitAt, type Barrier } from "./barriers.js";
import type { Call, Claim, Span } from "../call.js";
import { AS_KEY, AS_PREFIX, Conflicts, NO_KEYS } from "./conflicts.js";
import { DEFERRED, DeferredCalls } from "./deferred-calls.js";
import { Ticket } from "./ticket.js";

const NONE: readonly Call[] = [];
/** The position of a call that has yet to be made, and so follows all pending ones. */
const AFTER_ALL = Infinity;

/**
 * Keeps the order of a client's calls that touch the same key. A call names one `key`, or has a `span` of several keys
 * and prefixes. A call with neither never waits.
 */
export class KeyOrder {
  readonly #conflicts = new Conflicts();
  /** The pending calls that have no ticket yet, because none of them can conflict with another. */
  readonly #deferred = new DeferredCalls();
  readonly #claims = new Map<number, Ticket>();
  /** The number of calls and claims that have a ticket. */
  #ticketCount = 0;

  /** Registers a call, and returns whether it may be sent now. If not, a later `leave` returns it. */
  enter(call: Call): boolean {
    if (call.key === undefined && call.span === undefined) return true;

    if (this.#ticketCount === 0) {
      const isDeferred = this.#deferred.tryAdd(call);
      if (isDeferred) return true;
    }

    this.#issueDeferredTickets();
    const ticket = this.#issueTicket(call);
    return this.#admitOrBlock(ticket, call);
  }

  /** Removes a call that has ended or needs no ordering any more. Returns the calls that this unblocks, in order. */
  leave(call: Call): readonly Call[] {
    const ticket = call.ticket as Ticket | undefined;
    if (ticket === undefined) return NONE;
    call.ticket = undefined;

    if (ticket !== DEFERRED) return this.#removeTicket(ticket);
    this.#deferred.dropEnded();
    return NONE;
  }

  /** Whether a new query may have to wait for a pending command. Unless the query names a single key, assumes so. */
  mayFollowCommand({ key, span }: Partial<Pick<Call, "key" | "span">>): boolean {
    if (key === undefined || span !== undefined) return true;
    this.#issueDeferredTickets();
    return this.#conflicts.findPendingCommand(key, AS_KEY, AFTER_ALL) !== undefined;
  }

  /** Whether a pending command touches any of these keys. Two increments of the same key do not count. */
  hasCommandOn(span: Span): boolean {
    const { keys, prefixes = NO_KEYS } = span;
    const incrementedKeys = span[Internal.commuting];

    this.#issueDeferredTickets();
    const conflicts = this.#conflicts;
    return (
      prefixes.some((prefix) => conflicts.findPendingCommand(prefix, AS_PREFIX, AFTER_ALL) !== undefined) ||
      keys.some((key) => conflicts.findPendingCommand(key, AS_KEY, AFTER_ALL, incrementedKeys?.has(key)) !== undefined)
    );
  }

  /** Returns the pending commands that name a key, oldest first. */
  commandsOn(key: string): Call[] {
    // The set drops duplicates, because a command that names the key twice holds it twice.
    const calls = new Set(this.#conflicts.commandTicketsOn(key).map(({ call }) => call as Call));
    return [...calls].sort((a, b) => a.position - b.position);
  }

  /** Whether a query waits for a command on a prefix of its key. */
  followsPrefixWrite({ key, position }: Call): boolean {
    return this.#conflicts.hasCommandOnPrefixOf(key as string, position);
  }

  /** Whether a command with this call's keys and position has to wait for a claim. */
  followsClaim({ key, span, position }: Call): boolean {
    if (!this.#conflicts.hasClaimedKeys) return false;

    const isClaimed = (each: string): boolean => {
      const isIncrement = span?.[Internal.commuting]?.has(each);
      return this.#conflicts.findClaim(each, AS_KEY, position, isIncrement) !== undefined;
    };
    return span === undefined ? isClaimed(key as string) : span.keys.some(isClaimed);
  }

  /**
   * Reserves `position` for an operation of several calls. `Claim` in ../call.ts describes the methods of the
   * result. `onBlocking` is called whenever a later call has to wait for the claim. When the claim lets go of its keys,
   * `send` gets the calls that it was blocking.
   */
  claim(position: number, onBlocking: () => void, send: (calls: readonly Call[]) => void): Claim {
    this.#issueDeferredTickets();
    this.#ticketCount++;
    const ticket = new Ticket(position, undefined, onBlocking);
    this.#claims.set(position, ticket);
    return this.#claimFor(ticket, send);
  }

  /** Builds the object through which an operation adds keys to its ticket, and finally releases it. */
  #claimFor(ticket: Ticket, send: (calls: readonly Call[]) => void): Claim {
    const { position } = ticket;
    let isReleased = false;

    /** For each claimed key or prefix, whether it is claimed for writing. */
    const keys = new KeyMap<boolean>();
    let prefixes: KeyMap<boolean> | undefined;
    const add = (name: string, isPrefix: boolean, isWrite: boolean): void => {
      if (isReleased) return;
      const names = isPrefix ? (prefixes ??= new KeyMap()) : keys;

      // Skip a repetition. Also skip a read of a name that is claimed for writing, which blocks at least as much.
      const wasWrite = names.get(name);
      const isRepetition = wasWrite === isWrite;
      if (isRepetition || wasWrite === true) return;

      names.set(name, isWrite);
      this.#conflicts.claimName(ticket, name, isPrefix, isWrite);
    };

    const claim = {
      /** Undefined once the claim is released. */
      position: position as number | undefined,
      add: (key: string, isWrite: boolean): void => add(key, AS_KEY, isWrite),
      addPrefix: (prefix: string, isWrite: boolean): void => add(prefix, AS_PREFIX, isWrite),
      addIncrement: (key: string): void => {
        if (!isReleased) this.#conflicts.claimIncrement(ticket, key);
      },
      // The operation has submitted its final command, so later calls need to follow only that command.
      yieldKeys: (): void => send(this.#releaseBarriers(ticket)),
      // Could the operation send a command on this key at once? After the release, that command would come last.
      isFirst: (key: string): boolean =>
        this.#conflicts.findBlockerOfCommand(key, AS_KEY, claim.position ?? AFTER_ALL) === undefined,
      // Is an earlier call or claim about to write this key? A released claim has no position, and so follows nothing.
      followsWrite: (key: string, isPrefix = false): boolean =>
        !isReleased && this.#findBlockerOfQuery(key, isPrefix, position) !== undefined,
      release: (): void => {
        if (isReleased) return;
        isReleased = true;
        claim.position = undefined;
        this.#claims.delete(position);
        send(this.#removeTicket(ticket));
      },
    };
    return claim;
  }

  /** Gives each deferred call a ticket, so that later calls can wait for it. */
  #issueDeferredTickets(): void {
    for (let call = this.#deferred.shift(); call !== undefined; call = this.#deferred.shift()) this.#issueTicket(call);
  }

  #issueTicket(call: Call): Ticket {
    const ticket = new Ticket(call.position, call);
    call.ticket = ticket;
    this.#ticketCount++;
    this.#conflicts.holdPending(ticket, call);
    return ticket;
  }

  /** Returns true if a call may be sent now. Otherwise blocks the call, and returns false. */
  #admitOrBlock(ticket: Ticket, call: Call): boolean {
    const barrier = this.#findBlocker(ticket, call);
    if (barrier === undefined) return true;

    waitAt(barrier, ticket);
    call.isHeld = true;
    if (call.isCommand) this.#conflicts.holdBlocked(ticket, call);
    return false;
  }

  /** Returns a barrier at which a call must wait, if there is one. */
  #findBlocker(ticket: Ticket, call: Call): Barrier | undefined {
    if (call.span === undefined) return this.#findBlockerOn(call.key as string, AS_KEY, call);
    const { keys, prefixes = NO_KEYS } = call.span;
    const incrementedKeys = call.span[Internal.commuting];

    // A call with many keys may wait at one barrier after another. So the search resumes where it last stopped. It goes
    // through the keys first, and then through the prefixes.
    for (; ticket.namesPassed < keys.length; ticket.namesPassed++) {
      const key = keys[ticket.namesPassed] as string;
      const barrier = this.#findBlockerOn(key, AS_KEY, call, incrementedKeys?.has(key));
      if (barrier !== undefined) return barrier;
    }
    for (; ticket.namesPassed < keys.length + prefixes.length; ticket.namesPassed++) {
      const prefix = prefixes[ticket.namesPassed - keys.length] as string;
      const barrier = this.#findBlockerOn(prefix, AS_PREFIX, call);
      if (barrier !== undefined) return barrier;
    }
    return undefined;
  }

  /** Like `#findBlocker`, for one of the call's keys or prefixes. */
  #findBlockerOn(name: string, isPrefix: boolean, call: Call, isIncrement = false): Barrier | undefined {
    return call.isCommand
      ? this.#conflicts.findBlockerOfCommand(name, isPrefix, call.position, isIncrement)
      : this.#findBlockerOfQuery(name, isPrefix, call.position);
  }

  #findBlockerOfQuery(name: string, isPrefix: boolean, position: number): Barrier | undefined {
    const barrier = this.#conflicts.findPendingCommand(name, isPrefix, position);
    if (barrier !== undefined) return barrier;

    // Only the queries of a claim wait for earlier claims. They have the position of their claim.
    const belongsToClaim = this.#claims.has(position);
    return belongsToClaim ? this.#conflicts.findWritingClaim(name, isPrefix, position) : undefined;
  }

  /** Removes a ticket, and returns the calls that may be sent as a result. */
  #removeTicket(ticket: Ticket): readonly Call[] {
    this.#ticketCount--;
    stopWaiting(ticket);
    return this.#releaseBarriers(ticket);
  }

  /** Releases the barriers that a ticket holds, and returns the calls that may be sent as a result. */
  #releaseBarriers(ticket: Ticket): readonly Call[] {
    // `unhold` appends the tickets that it wakes to the given list, and creates the list if there is none yet.
    let woken = unhold<Ticket>(ticket.untilSent, undefined);
    woken = unhold(ticket.untilOver, woken);
    // A claim comes here twice if it yields before it is released. A call comes only once, and only calls have
    // `untilSent`, so that field needs no clearing.
    ticket.untilOver = undefined;
    if (woken === undefined) return NONE;

    const sendable: Call[] = [];
    for (const next of woken) {
      const call = next.call as Call;
      const barrier = this.#findBlocker(next, call);
      if (barrier !== undefined) {
        waitAt(barrier, next);
        continue;
      }

      call.isHeld = false;
      sendable.push(call);
      // A command that is sent stops blocking later commands. They are appended to `woken`, so this loop visits them.
      unhold(next.untilSent, woken);
      next.untilSent = undefined;
    }
    return sendable;
  }
}
