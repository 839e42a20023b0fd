// Connects to a host name that resolves to several IP addresses, by dialling them in a staggered race. named-dial.ts
// supplies the addresses.

import type { TimerHandle } from "../../runtime/index.js";
import type { Credential } from "../auth/credentials.js";
import { Dial, type DialOwner, type DialTarget } from "../dial.js";
import { DisconnectedError, isWrongServer, RefusedError } from "../errors.js";
import { noteVacancy, vacancyOf, type Vacancy } from "../vacancy.js";

/** How long an address may stay silent before the next one is dialled too. RFC 8305 recommends this delay. */
const STAGGER_MS = 250;

/**
 * One attempt to connect to any of a name's addresses: Happy Eyeballs (RFC 8305), but the winner is the first to finish
 * kvraft's handshake. A TCP connection proves nothing, because the kernel of a frozen node still accepts it, and an
 * outdated address may be another server's. The owner sees the events of a single `Dial`.
 */
export class AddressRace {
  readonly #target: DialTarget;
  readonly #credential: Credential;
  readonly #owner: DialOwner;
  readonly #untried: string[];
  /** The dials in flight. After a handshake, only the winner is left. */
  readonly #dials = new Set<Dial>();
  #timer: TimerHandle | undefined;
  /** The most telling failure so far. */
  #error: Error | undefined;
  /**
   * The sign, if any, that no process serves an address: "refused" by the port, or "hung up" by a proxy. A node takes
   * it as a hint that its peer has crashed (vacancy.ts).
   */
  #vacancy: Vacancy | undefined;
  /** Whether the right server has answered at some address, if only to refuse. */
  #isServerAlive = false;

  /** `addresses` must not be empty. */
  constructor(target: DialTarget, credential: Credential, owner: DialOwner, addresses: readonly string[]) {
    this.#target = target;
    this.#credential = credential;
    this.#owner = owner;
    this.#untried = [...new Set(addresses)];
    this.#dialNext();
  }

  /** Aborts the attempt or its connection. `onLost` receives the error, unless it has been called already. */
  close(error: Error): void {
    if (this.#dials.size === 0) return;
    this.#endRace(error);
    this.#owner.onLost(error);
  }

  checkAuthority(): void {
    for (const dial of this.#dials) dial.checkAuthority();
  }

  #dialNext(): void {
    const owner = this.#owner;
    // A `Dial` reports no event during its constructor, so these callbacks can refer to `dial`, below.
    const events: DialOwner = {
      get isUnused() {
        return owner.isUnused === true;
      },
      onReady: (channel, welcome, called) => {
        this.#endRace(new DisconnectedError("another address has answered first"), dial);
        owner.onReady(channel, welcome, called);
      },
      onFrame: (kind, id, body) => owner.onFrame(kind, id, body),
      onLost: (error) => this.#onLost(dial, error),
    };
    const dial = new Dial(this.#target, this.#credential, events, this.#untried.shift());
    this.#dials.add(dial);

    this.#stopTimer();
    if (this.#untried.length === 0) return;
    this.#timer = this.#target.runtime.clock.setTimeout(() => {
      // A server that has answered is only slow or far away, and a second handshake would add to the load.
      if (!dial.hasChallenge) this.#dialNext();
    }, STAGGER_MS);
  }

  #onLost(dial: Dial, error: Error): void {
    if (!this.#dials.delete(dial)) return;
    if (this.#error === undefined || weightOf(error) > weightOf(this.#error)) this.#error = error;

    // A live server may have one address that always refuses, and another that has hung up. So "refused", which is the
    // stronger sign of a crash, must not replace "hung up".
    if (this.#vacancy !== "hung up") this.#vacancy = vacancyOf(error) ?? this.#vacancy;
    // A challenge or a refusal in the handshake comes from a live server, which counts unless it is the wrong server.
    const hasAnswered = dial.hasChallenge || error instanceof RefusedError;
    if (hasAnswered && !isWrongServer(error)) this.#isServerAlive = true;

    // The race is lost only when every address has failed.
    if (this.#untried.length > 0) return this.#dialNext();
    if (this.#dials.size > 0) return;
    noteVacancy(this.#error, this.#isServerAlive ? undefined : this.#vacancy);
    this.#owner.onLost(this.#error);
  }

  /** Closes all dials but the winner, without telling the owner. */
  #endRace(error: Error, winner?: Dial): void {
    this.#stopTimer();
    this.#untried.length = 0;
    // If the winner's connection is lost later, `#onLost` must report that error, and not a loser's.
    this.#error = undefined;
    for (const dial of this.#dials) {
      if (dial === winner) continue;
      this.#dials.delete(dial);
      dial.close(error);
    }
  }

  #stopTimer(): void {
    if (this.#timer !== undefined) this.#target.runtime.clock.clearTimeout(this.#timer);
  }
}

/**
 * Ranks the failures of one name's addresses. A refused credential comes first, because the owner may have another one
 * to try.
 */
function weightOf(error: Error): number {
  if (error instanceof RefusedError) return error.reason === "auth" ? 3 : 2;
  // An address at which nothing listens says the least. It is often the IPv6 address of a server that has only IPv4.
  return (error.cause as NodeJS.ErrnoException | undefined)?.syscall === "connect" ? 0 : 1;
}
