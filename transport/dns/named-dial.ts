// Connects to a server by its host name, even while DNS is slow or down. connection.ts uses this in place of a plain
// `Dial`. It takes the addresses from name-cache.ts, and dials them through address-race.ts.
//
// The risk of a cached address is that it may have passed to a *wrong server*: another node, or a node of another
// cluster. Or the name may have passed to another cluster, while the former one still runs at that address. A client
// that knows its cluster's identity notices a change in the handshake. A *new client* does not know it yet, and would
// adopt the first cluster that it meets. So it gets three safeguards here:
//
// - It dials a cached address only once the lookup has failed or is slow (`#headStartMs`).
// - At a cached address, it refuses another cluster than the one that answered last time (`#isOtherCluster`).
// - After a slow lookup, it blames DNS for the first wrong server, and tries again (`#excuseFirstWrongServer`).

import { pausesOf, type TimerHandle } from "../../runtime/index.js";
import { AddressRace } from "./address-race.js";
import type { Channel } from "../framing/channel.js";
import type { Credential } from "../auth/credentials.js";
import type { CalledNode, DialOwner, DialTarget } from "../dial.js";
import { DisconnectedError, isWrongServer, RefusedError } from "../errors.js";
import type { Welcome } from "../handshake.js";
import { SLOW_MS, type NameCache, type WatchedName } from "./name-cache.js";

/** How long an attempt waits for a lookup before it relies on the previous one. A healthy resolver answers sooner. */
const HEAD_START_MS = 50;

/**
 * For each connection, the addresses for which `#excuseFirstWrongServer` has already made its excuse. They must outlast
 * a `NamedDial`, which makes only one attempt.
 */
const doubtedAddresses = new WeakMap<DialOwner, readonly string[]>();

/**
 * One attempt to connect to a host name, with stale-while-revalidate: it requests a lookup, and dials the last good
 * addresses if the answer is late. If the answer then brings other addresses before the handshake has ended, it dials
 * those instead.
 */
export class NamedDial implements DialOwner {
  readonly #target: DialTarget;
  readonly #credential: Credential;
  readonly #owner: DialOwner;
  readonly #watchedName: WatchedName;
  /** Ends the wait for the lookup. */
  readonly #headStartTimer: TimerHandle;
  readonly #startedAtMs: number;
  /** The race among the addresses, or the connection that has won it. It is null while nothing is being dialled. */
  #race: AddressRace | null = null;
  #dialledAddresses: readonly string[] = [];
  /** Whether a lookup has finished during this attempt, successfully or not. */
  #hasAnswer = false;
  #wasLookupSlow = false;
  #isReady = false;

  constructor(names: NameCache, target: DialTarget, credential: Credential, owner: DialOwner) {
    this.#target = target;
    this.#credential = credential;
    this.#owner = owner;
    this.#startedAtMs = target.runtime.clock.now();
    this.#watchedName = names.watch(target.host, () => this.#onAnswer());
    this.#watchedName.refresh();

    // A name's first lookup leaves nothing to fall back on, so it gets as long as a handshake. If it takes longer, this
    // attempt fails, but the lookup goes on, and a later attempt gets its answer.
    const isFirstLookup = this.#watchedName.addresses().length === 0 && this.#watchedName.error() === null;
    const waitMs = isFirstLookup ? target.limits.handshakeMs : this.#headStartMs();
    // This is an ordinary timer, except that `pausesOf` records a pause of the process if it fires late.
    this.#headStartTimer = pausesOf(target.runtime.clock).clock.setTimeout(() => this.#connect(), waitMs);
  }

  get isUnused(): boolean {
    return this.#owner.isUnused === true;
  }

  close(error: Error): void {
    this.#stopWaiting();
    this.#abandonRace(error);
    this.#owner.onLost(error);
  }

  checkAuthority(): void {
    this.#race?.checkAuthority();
  }

  onReady(channel: Channel, welcome: Welcome, called: CalledNode): void {
    if (this.#isOtherCluster(called)) {
      return this.#race?.close(new RefusedError("cluster", "another cluster answers there"));
    }

    this.#watchedName.clusters.set(this.#target.port, called.clusterIdentity);
    doubtedAddresses.delete(this.#owner);
    this.#isReady = true;
    this.#stopWaiting();
    this.#owner.onReady(channel, welcome, called);
  }

  onFrame(kind: number, id: number, body: Buffer): void {
    this.#owner.onFrame(kind, id, body);
  }

  onLost(error: Error): void {
    // `#abandonRace` clears `#race` before it closes the race, so that the loss is ignored here.
    if (this.#race === null) return;
    this.#race = null;
    if (this.#isReady) return this.#owner.onLost(error);

    // A refusal at a cached address may come from another machine that has taken the address over. A refusal can fail a
    // client's calls, so it is not reported while the lookup is pending. `#onAnswer` then dials again.
    const isRefusal = error instanceof RefusedError && error.reason !== "busy";
    const isLookupFailing = this.#watchedName.error() !== null;
    const expectsAnswer = !this.#hasAnswer && !isLookupFailing;
    if (isRefusal && expectsAnswer) return;

    this.close(isLookupFailing ? this.#withLookupFailure(error) : this.#excuseFirstWrongServer(error));
  }

  /**
   * Whether another cluster than last time answers at an address that no lookup has confirmed. A caller that knows its
   * cluster checks that in the handshake, but a new client accepts the first one that it meets.
   */
  #isOtherCluster(called: CalledNode): boolean {
    const isConfirmed = this.#hasAnswer && this.#watchedName.error() === null;
    if (isConfirmed || this.#target.clusterIdentity() !== null) return false;
    const last = this.#watchedName.clusters.get(this.#target.port) ?? null;
    return last !== null && last !== called.clusterIdentity;
  }

  /** Returns how long to wait for the lookup before dialling the cached addresses. */
  #headStartMs(): number {
    const { checksIdentity, role } = this.#target;
    // A client that checks identities, but knows none, will adopt the cluster that it meets, and refuse any other.
    const willAdopt = role === "client" && checksIdentity && this.#target.clusterIdentity() === null;
    if (!willAdopt) return HEAD_START_MS;

    // Only the pending lookup counts, because DNS may have recovered since an earlier one was slow or failed. The wait
    // runs from that lookup's start, so a silent resolver delays only the clients that come during its first second.
    return Math.max(HEAD_START_MS, this.#watchedName.msUntilSlow?.() ?? SLOW_MS);
  }

  #onAnswer(): void {
    this.#hasAnswer = true;
    const waitedMs = this.#target.runtime.clock.now() - this.#startedAtMs;
    this.#wasLookupSlow = waitedMs > HEAD_START_MS || this.#watchedName.trouble() !== null;
    this.#stopWaiting();

    // Let a race go on if the answer still lists one of its addresses. Otherwise dial the addresses of the answer.
    if (this.#race !== null && this.#hasDialledAnyOf(this.#watchedName.addresses())) return;
    this.#abandonRace(new DisconnectedError("the address has changed"));
    this.#connect();
  }

  #hasDialledAnyOf(addresses: readonly string[]): boolean {
    return addresses.some((address) => this.#dialledAddresses.includes(address));
  }

  #connect(): void {
    this.#dialledAddresses = this.#watchedName.addresses();
    if (this.#dialledAddresses.length > 0) {
      this.#race = new AddressRace(this.#target, this.#credential, this, this.#dialledAddresses);
      return;
    }

    const trouble = this.#watchedName.trouble() ?? `the DNS lookup of ${this.#target.host} has no answer yet`;
    this.close(new DisconnectedError(`cannot connect: ${trouble}`, { cause: this.#watchedName.error() ?? undefined }));
  }

  /** Adds the failure of the lookup to an error that an outdated address may have caused. */
  #withLookupFailure(error: Error): Error {
    const mayBeOutdated = error instanceof DisconnectedError || isWrongServer(error);
    if (!mayBeOutdated) return error;

    // This reads "the DNS lookup of HOST fails (CODE), and so does its last known address: ...".
    const message = `${this.#watchedName.trouble()}, and so does its last known address: ${error.message}`;
    return new DisconnectedError(message, { cause: error });
  }

  /**
   * Gives a new client a second try if it meets a wrong server after a slow lookup, whose answer may have been outdated
   * when it arrived. The first time, this records the addresses, and turns the refusal, which could fail the client's
   * calls, into a mere connection error. If a later attempt is refused at one of those addresses again, the refusal
   * stands.
   */
  #excuseFirstWrongServer(error: Error): Error {
    const isNewClient = this.#target.role === "client" && this.#target.clusterIdentity() === null;
    if (!this.#wasLookupSlow || !isNewClient || !isWrongServer(error)) return error;
    const alreadyDoubted = doubtedAddresses.get(this.#owner) ?? [];
    if (this.#hasDialledAnyOf(alreadyDoubted)) return error;

    doubtedAddresses.set(this.#owner, this.#dialledAddresses);
    const doubt = `the DNS lookup of ${this.#target.host} was slow, so its answer may be outdated`;
    return new DisconnectedError(`${doubt}: ${error.message}`, { cause: error });
  }

  #stopWaiting(): void {
    pausesOf(this.#target.runtime.clock).clock.clearTimeout(this.#headStartTimer);
    this.#watchedName.close();
  }

  /** Closes the socket without telling the owner. */
  #abandonRace(error: Error): void {
    const race = this.#race;
    this.#race = null;
    race?.close(error);
  }
}
