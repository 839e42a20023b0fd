/**
 * A driver for unstorage.
 * @module
 */

import type { Clerk, Value } from "../kvraft/internal.js";
import { emitWarning, mustBe } from "../runtime/index.js";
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
      const revision = await revisionOf(keys);
      const watch = new AbortController();
      watches.add(watch);
      report(keys, revision, listener, watch.signal)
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

async function revisionOf({ clerk, prefix, limits }: PrefixedKeys): Promise<number> {
  return (await clerk.list(prefix, { ...limits, limit: 1, keysOnly: true })).revision;
}

/** Reports the changes after `since`. If the history has lost some, it reports the items that have changed, but misses removals. */
async function report(keys: PrefixedKeys, since: number, listener: ItemListener, signal: AbortSignal): Promise<void> {
  for (let seen = since; ;) {
    try {
      for await (const { revision, changes } of keys.clerk.watch(keys.prefix, { from: seen + 1, signal })) {
        seen = revision;
        for (const { type, key } of changes) {
          const name = keys.nameOf(key);
          if (name !== null) listener(type === "put" ? "update" : "remove", name);
        }
      }
      return;
    } catch (error) {
      if (!isCompacted(error)) throw error;
    }
    const now = await revisionOf(keys);
    for await (const [name, { modified }] of keys.scan({ keysOnly: true })) {
      if (signal.aborted) return;
      if (modified > seen) listener("update", name);
    }
    seen = now;
  }
}

function rawOf(value: unknown): Value {
  if (typeof value === "string") return value;
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  throw mustBe("the value of setItemRaw", "a string or bytes", value);
}
