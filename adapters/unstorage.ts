/**
 * A driver for unstorage.
 * @module
 */

import { types } from "node:util";

import type { Clerk, Value } from "../kvraft/internal.js";
import { checkSettingNames, emitWarning, isBytes, KeyMap, mustBe } from "../runtime/index.js";
import { clerkSource, type ClerkSource } from "./clerk-source.js";
import { claimDefaultPrefix } from "./default-prefix.js";
import { LOCATION_OPTIONS, OwnClerk, type StoreLocation } from "./own-clerk.js";
import {
  ADAPTER_OPTIONS,
  isCompacted,
  prefixedKeys,
  textOf,
  type AdapterOptions,
  type PrefixedKeys,
} from "./prefixed-keys.js";

export type { AdapterOptions, StoreLocation };

/** The options of a driver. */
export interface DriverOptions extends AdapterOptions {
  /** The TTL, in seconds, of items that are set without one. By default, and with 0, they are permanent. */
  readonly ttl?: number;
}

const DRIVER_OPTIONS = [...ADAPTER_OPTIONS, "ttl"];

/** The options of `setItem`. As in other drivers, `ttl` is in seconds, and 0 makes an item permanent. */
export interface ItemOptions {
  readonly ttl?: number;
}

/** Receives each change of an item. */
export type ItemListener = (event: "update" | "remove", key: string) => unknown;

/** The methods that unstorage calls. */
export interface KvraftDriver<Instance = Clerk> {
  readonly name: string;
  readonly getInstance: () => Instance;
  readonly hasItem: (key: string) => Promise<boolean>;
  readonly getItem: (key: string) => Promise<string | null>;
  readonly getItemRaw: (key: string) => Promise<Value | null>;
  readonly getMeta: (key: string) => Promise<{ ttl?: number } | null>;
  readonly setItem: (key: string, value: string, options?: ItemOptions) => Promise<void>;
  readonly setItemRaw: (key: string, value: unknown, options?: ItemOptions) => Promise<void>;
  readonly removeItem: (key: string) => Promise<void>;
  readonly getKeys: (base?: string) => Promise<string[]>;
  readonly clear: (base?: string) => Promise<void>;
  readonly watch: (listener: ItemListener) => Promise<() => void>;
  readonly dispose: () => void;
}

/** A driver that owns its Clerk. */
export interface ConfiguredDriver extends KvraftDriver<Promise<Clerk>> {
  readonly dispose: () => Promise<void>;
}

/**
 * Returns a driver that keeps its items in a kvraft store, by default under "unstorage/". Its `watch` also reports the writes of
 * other processes, and expiries. Disposing of it leaves the clerk open.
 *
 * @example
 * const storage = createStorage({ driver: kvraftDriver(clerk, { prefix: "cache/" }) });
 * await storage.setItem("users:1", { name: "Ada" }, { ttl: 60 });
 *
 * @throws InvalidArgumentError
 */
export function kvraftDriver<Given extends Clerk | PromiseLike<Clerk> = Clerk>(
  clerk: Given,
  options?: DriverOptions,
): KvraftDriver<Given extends Clerk ? Clerk : Given>;
export function kvraftDriver(clerk: Clerk, options?: DriverOptions): KvraftDriver;
export function kvraftDriver(clerk: Clerk | PromiseLike<Clerk>, options: DriverOptions = {}): KvraftDriver<unknown> {
  const keys = keysOf("kvraftDriver", clerkSource("kvraftDriver", clerk), options);
  const driver = driverOf(keys, options, () => clerk);
  if (options.prefix === undefined) claimDefaultPrefix("kvraftDriver", keys);
  return driver;
}

/**
 * Returns a driver with a Clerk of its own, for a configuration that names the module "kvraft/unstorage". Its first
 * call opens the shared store in `dataDir`, or connects to `nodes`. Disposing of it closes that Clerk.
 *
 * @example
 * defineNuxtConfig({ nitro: { storage: { cache: { driver: "kvraft/unstorage", dataDir: "data", ttl: 3600 } } } });
 *
 * @throws InvalidArgumentError
 */
export default function configuredDriver(options: DriverOptions & StoreLocation): ConfiguredDriver {
  const name = "kvraft/unstorage";
  // Nitro also passes the name by which it has found this module.
  checkSettingNames(name, options ?? null, ["driver", ...DRIVER_OPTIONS, ...LOCATION_OPTIONS]);
  const { driver: _, prefix, timeoutMs, ttl, ...location } = options as DriverOptions & { driver?: string };
  const own = new OwnClerk(name, location as StoreLocation);
  const ofDriver = { prefix, timeoutMs, ttl } as DriverOptions;
  const driver = driverOf(keysOf(name, own, ofDriver), ofDriver, () => own.pin());
  const dispose = async (): Promise<void> => {
    driver.dispose();
    await own.close();
  };
  return { ...driver, dispose };
}

function keysOf(name: string, source: ClerkSource, options: DriverOptions): PrefixedKeys {
  return prefixedKeys(name, source, options, { defaultPrefix: "unstorage/", known: DRIVER_OPTIONS });
}

/** An operation of several calls runs inside one `keys.use`, so that the Clerk does not count as idle meanwhile. */
function driverOf<T>(keys: PrefixedKeys, options: DriverOptions, getInstance: () => T): KvraftDriver<T> {
  const defaultTtl = defaultTtlOf(options);
  const watches = new Set<AbortController>();
  const put = async (key: string, value: unknown, { ttl }: ItemOptions = {}): Promise<void> => {
    const seconds = ttl ?? defaultTtl;
    await keys.put(key, rawOf(value), seconds ? seconds * 1000 : undefined);
  };
  return {
    name: "kvraft",
    getInstance,
    hasItem: async (key) => (await keys.entry(key)) !== null,
    getItem: async (key) => {
      const entry = await keys.entry(key);
      return entry && textOf(entry.value);
    },
    getItemRaw: async (key) => {
      const value = (await keys.entry(key))?.value ?? null;
      return isBytes(value) ? Buffer.from(value.buffer, value.byteOffset, value.length) : value;
    },
    getMeta: async (key) => {
      const entry = await keys.entry(key);
      return entry && (entry.remainingMs === undefined ? {} : { ttl: Math.ceil(entry.remainingMs / 1000) });
    },
    setItem: put,
    setItemRaw: put,
    removeItem: async (key) => void (await keys.delete(key)),
    getKeys: (base = "") => keys.use(() => namesOf(keys, base)),
    clear: (base) => keys.use(() => keys.clear(base)),
    watch: async (listener) => {
      const items = await keys.use((clerk) => itemsOf(clerk, keys));
      const watch = new AbortController();
      watches.add(watch);
      keys
        .use((clerk) => report(clerk, keys, items, guarded(listener, keys.prefix), watch.signal))
        .catch((error: unknown) => {
          if (!watch.signal.aborted)
            emitWarning(`the watch of unstorage on ${keys.prefix} has ended: ${String(error)}`);
        })
        .finally(() => watches.delete(watch));
      return () => watch.abort();
    },
    dispose: () => watches.forEach((watch) => watch.abort()),
  };
}

/** A wrong value causes only a warning, because release 0.5.0 accepted any. */
function defaultTtlOf({ ttl = 0 }: DriverOptions): number {
  if (ttl >= 0) return ttl;
  emitWarning(`unstorage's items stay permanent: ${mustBe("ttl", "a number of seconds", ttl).message}`);
  return 0;
}

async function namesOf(keys: PrefixedKeys, start: string): Promise<string[]> {
  const found: string[] = [];
  for await (const [name] of keys.scan({ start, keysOnly: true })) found.push(name);
  return found;
}

/** Turns a listener's failure into a warning. unstorage shares one watch among all its listeners, so the watch must go on. */
function guarded(listener: ItemListener, prefix: string): ItemListener {
  return async (event, key) => {
    try {
      await listener(event, key);
    } catch (error) {
      emitWarning(`a listener of unstorage on ${prefix} has failed: ${String(error)}`);
    }
  };
}

/** The revision that last modified each item. It includes all changes up to `revision`. */
interface Items {
  readonly revision: number;
  readonly modified: KeyMap<number>;
}

async function itemsOf(clerk: Clerk, keys: PrefixedKeys): Promise<Items> {
  const { revision } = await clerk.list(keys.prefix, { ...keys.limits, limit: 1, keysOnly: true });
  const modified = new KeyMap<number>();
  for await (const [name, entry] of keys.scan({ keysOnly: true })) modified.set(name, entry.modified);
  return { revision, modified };
}

/** Reports the changes after `first`. If a compaction or a restore has removed some from the history, it reports their net effect. */
async function report(
  clerk: Clerk,
  keys: PrefixedKeys,
  first: Items,
  listener: ItemListener,
  signal: AbortSignal,
): Promise<void> {
  for (let items = first; ;) {
    const { revision, modified: known } = items;
    try {
      for await (const { changes } of clerk.watch(keys.prefix, { from: revision + 1, signal })) {
        for (const change of changes) {
          const name = keys.nameOf(change.key);
          if (name === null) continue;
          if (change.type === "put") known.set(name, change.entry.modified);
          else known.delete(name);
          listener(change.type === "put" ? "update" : "remove", name);
        }
      }
      return;
    } catch (error) {
      if (!isCompacted(error)) throw error;
    }
    items = await itemsOf(clerk, keys);
    if (signal.aborted) return;
    const { modified } = items;
    for (const name of known.keys()) if (!modified.has(name)) listener("remove", name);
    for (const name of modified.keys()) if (modified.get(name) !== known.get(name)) listener("update", name);
  }
}

function rawOf(value: unknown): Value {
  if (typeof value === "string") return value;
  if (types.isAnyArrayBuffer(value)) return new Uint8Array(value);
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  throw mustBe("the value of setItemRaw", "a string or bytes", value);
}
