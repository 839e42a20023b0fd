/**
 * A storage adapter for Keyv 5 and 6.
 * @module
 */

import { EventEmitter } from "node:events";

import type { Clerk } from "../kvraft/internal.js";
import { abortingOnReturn, emitWarning, visibleJson } from "../runtime/index.js";
import { clerkSource } from "./clerk-source.js";
import { claimDefaultPrefix } from "./default-prefix.js";
import { prefixedKeys, textOf, type AdapterOptions, type PrefixedKeys } from "./prefixed-keys.js";

export type { AdapterOptions };

/**
 * Keeps the entries of one Keyv in a kvraft store, by default under "keyv/". It leaves the clerk open when Keyv
 * disconnects.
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
  /**
   * Whether this store has yet to register its use of the default prefix, which warns if another store uses it too. The
   * first call does that, because the namespace is part of the prefix, and Keyv sets it after the constructor.
   */
  #mustClaim: boolean;

  /** @throws InvalidArgumentError */
  constructor(clerk: Clerk | PromiseLike<Clerk>, options: AdapterOptions = {}) {
    super();
    this.#root = prefixedKeys("KeyvKvraft", clerkSource("KeyvKvraft", clerk), options, { defaultPrefix: "keyv/" });
    this.#mustClaim = options.prefix === undefined;
    this.#warnOfSecondNamespace();
  }

  /**
   * Replaces the field `namespace` with an accessor that warns if two Keyv instances share this store. The class
   * declares a field and no accessor, so that a subclass may declare it again.
   */
  #warnOfSecondNamespace(): void {
    let namespace: string | undefined;
    let replaced: string | undefined;
    let hasWarned = false;
    const set = (next: string | undefined): void => {
      if (next !== namespace) replaced = namespace;
      // Each Keyv listens for its store's errors. A single one may change its namespace freely.
      if (replaced !== undefined && this.listenerCount("error") > 1 && !hasWarned) {
        hasWarned = true;
        emitWarning(
          `KeyvKvraft: the namespace ${visibleJson(next)} replaces ${visibleJson(replaced)}. If two Keyv instances share ` +
            "this store, each clears the other's entries; give each its own KeyvKvraft",
        );
      }
      namespace = next;
    };
    Object.defineProperty(this, "namespace", { get: () => namespace, set });
  }

  get #keys(): PrefixedKeys {
    const keys = this.namespace ? this.#root.within(this.namespace) : this.#root;
    if (this.#mustClaim) claimDefaultPrefix("KeyvKvraft", keys);
    this.#mustClaim = false;
    return keys;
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
