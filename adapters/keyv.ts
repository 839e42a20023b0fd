/**
 * A storage adapter for Keyv 5 and 6.
 * @module
 */

import { EventEmitter } from "node:events";

import type { Clerk } from "../kvraft/internal.js";
import { abortingOnReturn, InvalidArgumentError, visibleJson } from "../runtime/index.js";
import { clerkSource } from "./clerk-source.js";
import { PrefixClaim } from "./default-prefix.js";
import { prefixedKeys, textOf, type AdapterOptions, type PrefixedKeys } from "./prefixed-keys.js";

export type { AdapterOptions };

/**
 * Keeps the entries of one Keyv in a kvraft store, by default under "keyv/". It leaves the clerk open when Keyv
 * disconnects. Each Keyv needs a store of its own: a second one with another namespace is refused.
 *
 * @example
 * const cache = new Keyv({ store: new KeyvKvraft(clerk, { prefix: "cache/" }) });
 * await cache.set("greeting", "hello", 60_000);
 */
export class KeyvKvraft extends EventEmitter {
  /** Keyv sets this to its own namespace. */
  namespace: string | undefined = undefined;
  /** Keyv 5 offers `iterator()` only for the dialects that it knows. */
  readonly opts: Record<string, unknown> = { dialect: "etcd" };
  readonly #root: PrefixedKeys;
  /** Absent if the program has chosen the prefix. */
  readonly #claim: PrefixClaim | undefined;
  /** The keys of the namespace that the latest call has used. */
  #latest: { readonly namespace: string | undefined; readonly keys: PrefixedKeys } | undefined;

  /** @throws InvalidArgumentError */
  constructor(clerk: Clerk | PromiseLike<Clerk>, options: AdapterOptions = {}) {
    super();
    this.#root = prefixedKeys("KeyvKvraft", clerkSource("KeyvKvraft", clerk), options, { defaultPrefix: "keyv/" });
    this.#claim = options.prefix === undefined ? new PrefixClaim("KeyvKvraft") : undefined;
    this.#guardNamespace();
  }

  /**
   * Replaces the field `namespace` with an accessor that refuses a second Keyv, whose constructor then throws.
   */
  #guardNamespace(): void {
    let namespace: string | undefined;
    // A Keyv 5 listens for its store's errors, and then sets the namespace. A Keyv 6 reads the namespace, listens, and
    // then reads or sets it. So a second Keyv shows as one more such listener than the first has left. A single Keyv
    // may change its namespace freely.
    const countListeners = (): number => this.listeners("error").filter(isOfKeyv).length;
    let listenersAtFirstRead: number | undefined;
    /** Zero until the first Keyv has arrived. */
    let knownListeners = 0;
    const get = (): string | undefined => {
      listenersAtFirstRead ??= countListeners();
      if (knownListeners === 0 && countListeners() > listenersAtFirstRead) knownListeners = countListeners();
      return namespace;
    };
    const set = (next: string | undefined): void => {
      if (next !== namespace && knownListeners > 0 && countListeners() > knownListeners) {
        throw new InvalidArgumentError(
          `KeyvKvraft: another Keyv already uses this store, and would lose its entries to the namespace ${visibleJson(next)}; ` +
            "give each Keyv its own KeyvKvraft. If there is only one, listen for errors on the Keyv instead of its store",
        );
      }
      this.#claim?.announce(this.#keysIn(next));
      namespace = next;
      knownListeners ||= countListeners();
    };
    Object.defineProperty(this, "namespace", { get, set });
  }

  #keysIn(namespace: string | undefined): PrefixedKeys {
    return namespace ? this.#root.within(namespace) : this.#root;
  }

  get #keys(): PrefixedKeys {
    const { namespace } = this;
    if (this.#latest === undefined || this.#latest.namespace !== namespace) {
      this.#latest = { namespace, keys: this.#claimed(this.#keysIn(namespace)) };
    }
    return this.#latest.keys;
  }

  #claimed(keys: PrefixedKeys): PrefixedKeys {
    const claim = this.#claim;
    return claim === undefined ? keys : keys.guardedBy((clerk) => claim.use(clerk, keys.prefix));
  }

  async get(key: string): Promise<string | undefined> {
    const value = await this.#keys.value(key);
    return value === null ? undefined : textOf(value);
  }

  async getMany(keys: readonly string[]): Promise<(string | undefined)[]> {
    return await Promise.all(keys.map((key) => this.get(key)));
  }

  async has(key: string): Promise<boolean> {
    return (await this.#keys.value(key)) !== null;
  }

  async hasMany(keys: readonly string[]): Promise<boolean[]> {
    return await Promise.all(keys.map((key) => this.has(key)));
  }

  /** `ttl` is in milliseconds, and 0 means none. */
  async set(key: string, value: string, ttl?: number): Promise<boolean> {
    await this.#keys.put(key, value, ttl === 0 ? undefined : (ttl ?? undefined));
    return true;
  }

  async setMany(entries: readonly { key: string; value: string; ttl?: number }[]): Promise<boolean[]> {
    return await Promise.all(entries.map(({ key, value, ttl }) => this.set(key, value, ttl)));
  }

  async delete(key: string): Promise<boolean> {
    return await this.#keys.delete(key);
  }

  /** Resolves to whether the keys existed. If they differ in that, it has a result for each, which Keyv 6 passes on. */
  async deleteMany(keys: readonly string[]): Promise<boolean | boolean[]> {
    const existed = await Promise.all(keys.map((key) => this.delete(key)));
    return existed.includes(true) && existed.includes(false) ? existed : existed.every(Boolean);
  }

  /** Deletes the entries of this namespace. */
  async clear(): Promise<void> {
    await this.#keys.clear();
  }

  iterator(): AsyncGenerator<[key: string, value: string], void> {
    return abortingOnReturn("iterator", undefined, (signal) => this.#entries(signal));
  }

  async *#entries(signal: AbortSignal): AsyncGenerator<[key: string, value: string], void> {
    for await (const [key, { value }] of this.#keys.scan({ signal })) yield [key, textOf(value)];
  }
}

/** Recognizes the listener with which Keyv forwards its store's errors. A Keyv leaves no other trace. */
function isOfKeyv(listener: unknown): boolean {
  return /this\.emit\(.error./.test(String(listener));
}
