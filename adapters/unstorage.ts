/**
 * A driver for unstorage.
 * @module
 */

import type { Clerk, Value } from "../kvraft/internal.js";
import { emitWarning, KeyMap, mustBe } from "../runtime/index.js";
import { claimDefaultPrefix } from "./default-prefix.js";
import { isCompacted, prefixedKeys, textOf, type AdapterOptions, type PrefixedKeys } from "./prefixed-keys.js";

export type { AdapterOptions };

/** The options of `setItem`. As in other drivers, `ttl` is in seconds. */
export interface ItemOptions {
  readonly ttl?: number;
}

/** Receives each change of an item. */
export type ItemListener = (event: "update" | "remove", key: string) => unknown;

/** The methods that unstorage calls. */
export interface KvraftDriver {
  readonly name: string;
  readonly getInstance: () => Clerk;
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
export function kvraftDriver(clerk: Clerk, options: AdapterOptions = {}): KvraftDriver {
  const keys = prefixedKeys("kvraftDriver", clerk, options, { defaultPrefix: "unstorage/" });
  if (options.prefix === undefined) claimDefaultPrefix("kvraftDriver", keys);
  const watches = new Set<AbortController>();
  const put = async (key: string, value: unknown, { ttl }: ItemOptions = {}): Promise<void> =>
    await keys.put(key, rawOf(value), ttl ? ttl * 1000 : undefined);
  return {
    name: "kvraft",
    getInstance: () => clerk,
    hasItem: async (key) => (await keys.entry(key)) !== null,
    getItem: async (key) => {
      const entry = await keys.entry(key);
      return entry && textOf(entry.value);
    },
    getItemRaw: async (key) => {
      const value = (await keys.entry(key))?.value ?? null;
      return value instanceof Uint8Array ? Buffer.from(value.buffer, value.byteOffset, value.length) : value;
    },
    getMeta: async (key) => {
      const entry = await keys.entry(key);
      return entry && (entry.remainingMs === undefined ? {} : { ttl: Math.ceil(entry.remainingMs / 1000) });
    },
    setItem: put,
    setItemRaw: put,
    removeItem: async (key) => void (await keys.delete(key)),
    getKeys: async (base = "") => {
      const found: string[] = [];
      for await (const [key] of keys.scan({ start: base, keysOnly: true })) found.push(key);
      return found;
    },
    clear: (base) => keys.clear(base),
    watch: async (listener) => {
      const items = await itemsOf(keys);
      const watch = new AbortController();
      watches.add(watch);
      report(keys, items, guarded(listener, keys.prefix), watch.signal)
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

async function itemsOf(keys: PrefixedKeys): Promise<Items> {
  const { revision } = await keys.clerk.list(keys.prefix, { ...keys.limits, limit: 1, keysOnly: true });
  const modified = new KeyMap<number>();
  for await (const [name, entry] of keys.scan({ keysOnly: true })) modified.set(name, entry.modified);
  return { revision, modified };
}

/** Reports the changes after `first`. If a compaction or a restore has removed some from the history, it reports their net effect. */
async function report(keys: PrefixedKeys, first: Items, listener: ItemListener, signal: AbortSignal): Promise<void> {
  for (let items = first; ;) {
    const { revision, modified: known } = items;
    try {
      for await (const { changes } of keys.clerk.watch(keys.prefix, { from: revision + 1, signal })) {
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
    items = await itemsOf(keys);
    if (signal.aborted) return;
    const { modified } = items;
    for (const name of known.keys()) if (!modified.has(name)) listener("remove", name);
    for (const name of modified.keys()) if (modified.get(name) !== known.get(name)) listener("update", name);
  }
}

function rawOf(value: unknown): Value {
  if (typeof value === "string") return value;
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  throw mustBe("the value of setItemRaw", "a string or bytes", value);
}
