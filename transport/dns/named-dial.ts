// Connects to a server by its host name, even while DNS is slow or down. connection.ts uses this in place of a plain
// `Dial`. It takes the addresses from name-cache.ts, and dials them through address-race.ts.
//
// The risk of a cached address is that it may have passed to a *wrong server*: another node, or a node of another
// cluster. A client that knows its cluster's identity notices that in the handshake. A *new client* does not know it
// yet, and would adopt the first cluster that it meets, so it gets extra checks here.
//
// If a program passes its own `sockets` without TLS, they get the unresolved name.

import { pausesOf, type TimerHandle } from "../../runtime/index.js";
import { AddressRace } from "./address-race.js";
import type { Channel } from "../framing/channel.js";
import type { Credential } from "../auth/credentials.js";
import type { CalledNode, DialOwner, DialTarget } from "../dial.js";
import { DisconnectedError, isWrongServer, RefusedError } from "../errors.js";
import type { Welcome } from "../handshake.js";
import type { NameCache, WatchedName } from "./name-cache.js";

/** How long an attempt waits for a lookup before it relies on the previous one. A healthy resolver answers sooner. */
const HEAD_START_MS = 50;
/**
 * The longer wait for a lookup, for a client that could not tell its own cluster from another one at an outdated
 * address.
 */
const CAUTIOUS_HEAD_START_MS = 1000;

/**
 * For each connection, the addresses at which it has already met a wrong server after a slow lookup. The first such
 * meeting is blamed on DNS, and only a second one is reported as a refusal. Each attempt has a new `NamedDial`, so this
 * is kept outside the class.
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
  readonly #name: WatchedName;
  /** Ends the wait for the lookup. */
  readonly #timer: TimerHandle;
  readonly #startedAtMs: number;
  /** It is null while this attempt waits for the lookup, and after the race has been lost or abandoned. */
  #dial: AddressRace | null = null;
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
    this.#name = names.watch(target.host, () => this.#onAnswer());
    this.#name.refresh();

    // A name's first lookup leaves nothing to fall back on, so it gets as long as a handshake. If it takes longer, this
    // attempt fails, but the lookup goes on, and a later attempt gets its answer.
    const isFirstLookup = this.#name.addresses().length === 0 && this.#name.error() === null;
    const waitMs = isFirstLookup ? target.limits.handshakeMs : this.#headStartMs();
    // This clock keeps ordinary time. It only lets the pause detector see from a late timer that the process was
    // paused.
    this.#timer = pausesOf(target.runtime.clock).clock.setTimeout(() => this.#connect(), waitMs);
  }

  get isUnused(): boolean {
    return this.#owner.isUnused === true;
  }

  close(error: Error): void {
    this.#stopWaiting();
    this.#abandonDial(error);
    this.#owner.onLost(error);
  }

  checkAuthority(): void {
    this.#dial?.checkAuthority();
  }

  onReady(channel: Channel, welcome: Welcome, called: CalledNode): void {
    if (this.#isOtherCluster(called)) {
      return this.#dial?.close(new RefusedError("cluster", "another cluster answers there"));
    }

    this.#name.clusters.set(this.#target.port, called.clusterIdentity);
    doubtedAddresses.delete(this.#owner);
    this.#isReady = true;
    this.#stopWaiting();
    this.#owner.onReady(channel, welcome, called);
  }

  onFrame(kind: number, id: number, body: Buffer): void {
    this.#owner.onFrame(kind, id, body);
  }

  onLost(error: Error): void {
    // `#abandonDial` clears `#dial` before it closes the race, so that the loss is ignored here.
    if (this.#dial === null) return;
    this.#dial = null;
    if (this.#isReady) return this.#owner.onLost(error);

    // A refusal at a cached address may come from another machine that has taken the address over. A refusal can fail a
    // client's calls, so it is not reported while the lookup is pending. `#onAnswer` then dials again.
    const isRefusal = error instanceof RefusedError && error.reason !== "busy";
    if (isRefusal && !this.#hasAnswer && this.#name.error() === null) return;
    this.close(this.#explain(error));
  }

  /**
   * Whether another cluster than last time answers at an address that no lookup has confirmed. A caller that knows its
   * cluster checks that in the handshake, but a new client accepts the first one that it meets.
   */
  #isOtherCluster(called: CalledNode): boolean {
    const isConfirmed = this.#hasAnswer && this.#name.error() === null;
    if (isConfirmed || this.#target.clusterIdentity() !== null) return false;
    const last = this.#name.clusters.get(this.#target.port) ?? null;
    return last !== null && last !== called.clusterIdentity;
  }

  /**
   * Returns how long to wait for the lookup before dialling the cached addresses. The wait is longer for a client that
   * is about to adopt a cluster, and has no identity to compare it with. But a resolver that is known to be slow or
   * failing is not worth the longer wait.
   */
  #headStartMs(): number {
    const { checksIdentity, port, role } = this.#target;
    const knownIdentity = this.#target.clusterIdentity() ?? this.#name.clusters.get(port) ?? null;
    const isCautious = role === "client" && checksIdentity && knownIdentity === null && this.#name.trouble() === null;
    return isCautious ? CAUTIOUS_HEAD_START_MS : HEAD_START_MS;
  }

  #onAnswer(): void {
    this.#hasAnswer = true;
    const waitedMs = this.#target.runtime.clock.now() - this.#startedAtMs;
    this.#wasLookupSlow = waitedMs > HEAD_START_MS || this.#name.trouble() !== null;
    this.#stopWaiting();

    // Let a race go on if the answer still lists one of its addresses. Otherwise dial the addresses of the answer.
    const isStillListed = this.#name.addresses().some((address) => this.#dialledAddresses.includes(address));
    if (this.#dial !== null && isStillListed) return;
    this.#abandonDial(new DisconnectedError("the address has changed"));
    this.#connect();
  }

  #connect(): void {
    this.#dialledAddresses = this.#name.addresses();
    if (this.#dialledAddresses.length > 0) {
      this.#dial = new AddressRace(this.#target, this.#credential, this, this.#dialledAddresses);
      return;
    }

    const trouble = this.#name.trouble() ?? `the DNS lookup of ${this.#target.host} has no answer yet`;
    this.close(new DisconnectedError(`cannot connect: ${trouble}`, { cause: this.#name.error() ?? undefined }));
  }

  /** Adds the failure of the lookup to an error that an outdated address may have caused. */
  #explain(error: Error): Error {
    if (this.#name.error() === null) return this.#excuseFirstWrongServer(error);
    if (!(error instanceof DisconnectedError || isWrongServer(error))) return error;
    // This reads "the DNS lookup of HOST fails (CODE), and so does its last known address: ...".
    const message = `${this.#name.trouble()}, and so does its last known address: ${error.message}`;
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
    if (doubtedAddresses.get(this.#owner)?.some((address) => this.#dialledAddresses.includes(address))) return error;

    doubtedAddresses.set(this.#owner, this.#dialledAddresses);
    const doubt = `the DNS lookup of ${this.#target.host} was slow, so its answer may be outdated`;
    return new DisconnectedError(`${doubt}: ${error.message}`, { cause: error });
  }

  #stopWaiting(): void {
    pausesOf(this.#target.runtime.clock).clock.clearTimeout(this.#timer);
    this.#name.close();
  }

  /** Closes the socket without telling the owner. */
  #abandonDial(error: Error): void {
    const dial = this.#dial;
    this.#dial = null;
    dial?.close(error);
  }
}
