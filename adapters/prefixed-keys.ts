// Reads and writes the keys under one adapter's prefix. The adapters for Keyv, unstorage, express-session and
// express-rate-limit all build on it. A name is a key as that library knows it, such as a session id.
//
// A name is stored as the prefix followed by the name, in which "/" and the prefix's last character are
// percent-encoded. So the keys under "rate/" never mix with those under "rate/login/", whatever names the callers
// choose. And under a prefix without "/", each name is a folder of its own, which spreads the names over the shards of
// a sharded store.

import {
  JOBS,
  LOCKS,
  MAX_TTL_MS,
  readValue,
  unwrappedFacadeOf,
  type Clerk,
  type ClerkFacade,
  type Entry,
  type ListOptions,
  type Value,
} from "../kvraft/internal.js";
import {
  checkOptions,
  InvalidArgumentError,
  isBytes,
  KvraftError,
  mustBe,
  visibleJson,
  type CallOptions,
} from "../runtime/index.js";
import type { ClerkSource } from "./clerk-source.js";

/** The options that all adapters take. */
export interface AdapterOptions {
  /**
   * The start of the adapter's keys. It ends with "/", or has no "/" and ends with ":", which spreads the keys over
   * shards.
   */
  readonly prefix?: string;
  /** Limits each call, and its wait for a promised Clerk. Default: the clerk's own limit. */
  readonly timeoutMs?: number;
}

export const ADAPTER_OPTIONS = ["prefix", "timeoutMs"];

/**
 * The libraries take and give dates by the program's own wall clock. A simulation, which forbids `Date.now`, replaces
 * this.
 */
export const wallClock = { now: (): number => Date.now() };

const CONCURRENT_DELETES = 512;
const ESCAPES: Readonly<Record<string, string>> = { "%": "%25", "/": "%2F", ":": "%3A" };

interface ScanOptions extends Pick<ListOptions, "keysOnly" | "signal" | "withTtl"> {
  readonly start?: string;
}

export class PrefixedKeys {
  readonly source: ClerkSource;
  readonly prefix: string;
  readonly limits: CallOptions;
  /**
   * The Clerk's facade, if a call may share another call's read of the same key (shared-reads.ts). Only the keys that
   * `keepOpen` passes on may, and only if the program has not wrapped the Clerk's `entry`.
   */
  readonly sharing: ClerkFacade | undefined;
  readonly #separator: string;

  constructor(source: ClerkSource, prefix: string, limits: CallOptions, sharing?: ClerkFacade) {
    this.source = source;
    this.prefix = prefix;
    this.limits = limits;
    this.sharing = sharing;
    this.#separator = prefix.slice(-1);
  }

  /** Returns the keys of a namespace, which are separate from these. */
  within(namespace: string): PrefixedKeys {
    return new PrefixedKeys(this.source, this.keyOf(namespace) + this.#separator, this.limits);
  }

  use<T>(work: (clerk: Clerk) => Promise<T>): Promise<T> {
    return this.source.use(work, this.limits);
  }

  /**
   * Runs an adapter call of several steps. If `work` uses the keys that it is given, the Clerk's `close` lets it
   * finish.
   */
  keepOpen<T>(work: (keys: PrefixedKeys) => Promise<T>): Promise<T> {
    return this.use((clerk) => {
      const facade = unwrappedFacadeOf(clerk);
      if (facade === undefined || facade.isClosing) return work(this);
      return facade.keepOpen((admitted) => {
        const source: ClerkSource = { clerk: admitted, use: (step) => step(admitted) };
        return work(new PrefixedKeys(source, this.prefix, this.limits, unwrappedFacadeOf(clerk, "entry")));
      });
    });
  }

  keyOf(name: string): string {
    if (typeof name !== "string") throw mustBe("a key", "a string", name);
    const reserved = this.#separator === ":" ? /[%/:]/g : /[%/]/g;
    return this.prefix + name.replace(reserved, (character) => ESCAPES[character] as string);
  }

  /** Returns the name that a key under the prefix stands for, or null if the key belongs to a longer prefix. */
  nameOf(key: string): string | null {
    const name = key.slice(this.prefix.length).replace(/%(?:25|2F|3A)/g, decodeURIComponent);
    return this.keyOf(name) === key ? name : null;
  }

  async entry(name: string): Promise<Entry | null> {
    return await this.use((clerk) => clerk.entry(this.keyOf(name), this.limits));
  }

  /**
   * Unlike `entry`, this stays fast among writes of the same key. A program's own or wrapped Clerk gets a plain
   * `entry`.
   */
  async value(name: string): Promise<Value | null> {
    const entry = await this.use((clerk) => {
      const key = this.keyOf(name);
      const facade = unwrappedFacadeOf(clerk, "entry");
      return facade === undefined ? clerk.entry(key, this.limits) : readValue(facade, key, this.limits);
    });
    return entry && entry.value;
  }

  /**
   * Sets a value. A TTL that has run out deletes it instead, and a TTL above the store's maximum makes the key
   * permanent.
   */
  async put(name: string, value: Value, ttlMs = Infinity): Promise<void> {
    if (ttlMs <= 0) return void (await this.delete(name));
    const options = ttlMs > MAX_TTL_MS ? this.limits : { ...this.limits, ttlMs: Math.ceil(ttlMs) };
    // The Clerk may arrive only after the caller has reused its bytes.
    const copy = isBytes(value) ? new Uint8Array(value) : value;
    await this.use((clerk) => clerk.put(this.keyOf(name), copy, options));
  }

  async delete(name: string): Promise<boolean> {
    return await this.use((clerk) => clerk.delete(this.keyOf(name), this.limits));
  }

  /**
   * Yields the names that begin with `start`, and their entries. If the scan's revision is compacted meanwhile, the
   * scan continues at a later one.
   */
  async *scan(options: ScanOptions = {}): AsyncGenerator<readonly [name: string, entry: Entry], void> {
    const { start = "", ...rest } = options;
    const limits = { ...this.limits, ...(rest.signal && { signal: rest.signal }) };
    const clerk = this.source.clerk ?? (await this.source.use(async (arrived) => arrived, limits));
    let position: { after?: string } = {};
    for (;;) {
      try {
        for await (const entry of clerk.scan(this.keyOf(start), { ...this.limits, ...position, ...rest })) {
          position = { after: entry.key };
          const name = this.nameOf(entry.key);
          if (name !== null) yield [name, entry];
        }
        return;
      } catch (error) {
        if (!hasCode(error, "COMPACTED")) throw error;
      }
    }
  }

  /**
   * Deletes the names that begin with `start`. It deletes them one by one, because a range would include longer
   * prefixes.
   */
  clear(start = ""): Promise<void> {
    return this.keepOpen((keys) => keys.#clear(start));
  }

  async #clear(start: string): Promise<void> {
    const names: string[] = [];
    const flush = (): Promise<unknown> => Promise.all(names.splice(0).map((name) => this.delete(name)));
    for await (const [name] of this.scan({ start, keysOnly: true })) {
      if (names.push(name) === CONCURRENT_DELETES) await flush();
    }
    await flush();
  }
}

export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  return error instanceof KvraftError && codes.includes(error.code);
}

/** Whether the same call may succeed once the store is back. */
export const isOutage = (error: unknown): boolean =>
  hasCode(error, "TIMEOUT", "UNAVAILABLE", "BUSY", "DISK_FULL", "STORE_FULL", "SESSION_EXPIRED", "GROUP_LEFT");

export const textOf = (value: Value): string => (typeof value === "string" ? value : Buffer.from(value).toString());

/** Checks the options of the adapter `name`, and returns its keys. @throws InvalidArgumentError */
export function prefixedKeys(
  name: string,
  source: ClerkSource,
  options: AdapterOptions,
  { defaultPrefix, known = ADAPTER_OPTIONS }: { readonly defaultPrefix: string; readonly known?: readonly string[] },
): PrefixedKeys {
  checkOptions(name, options, known);
  const { prefix = defaultPrefix, timeoutMs } = options;
  if (typeof prefix !== "string" || !/[/:]$/.test(prefix)) {
    throw mustBe(`the prefix of ${name}`, `text that ends with "/" or ":", such as "${defaultPrefix}"`, prefix);
  }
  if (prefix.includes("/") && prefix.endsWith(":")) {
    throw new InvalidArgumentError(
      `${name}: an adapter with a shorter prefix could clear the keys under ${visibleJson(prefix)}; write ${visibleJson(`${prefix.slice(0, -1)}/`)}`,
    );
  }
  if (prefix.startsWith(LOCKS) || prefix.startsWith(JOBS)) {
    throw new InvalidArgumentError(
      `${name}: the keys under ${LOCKS} and ${JOBS} are locks and jobs; choose another prefix`,
    );
  }
  if (timeoutMs !== undefined && !(timeoutMs >= 0)) throw mustBe("timeoutMs", "a number of milliseconds", timeoutMs);
  return new PrefixedKeys(source, prefix, timeoutMs === undefined ? {} : { timeoutMs });
}
