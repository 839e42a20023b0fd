// Reads and writes the keys under one adapter's prefix. The adapters for Keyv, unstorage, express-session and
// express-rate-limit all build on it. A name is a key as that library knows it, such as a session id.
//
// A name is stored as the prefix followed by the name, in which "/" and the prefix's last character are
// percent-encoded. So the keys under "rate/" never mix with those under "rate/login/", whatever names the callers
// choose.
//
// A sharded store places a key by its folder: the text before its first "/", or else the whole key. So all keys under
// "rate/" are in one shard, while those under "rate:" spread over the shards.

import {
  JOBS,
  LOCKS,
  MAX_TTL_MS,
  readValue,
  resumingScan,
  unwrappedCoreOf,
  type Clerk,
  type ClerkCore,
  type Entry,
  type ListOptions,
  type Value,
} from "../kvraft/internal.js";
import {
  checkOptions,
  InvalidArgumentError,
  isBytes,
  mustBe,
  visibleJson,
  type CallOptions,
} from "../runtime/index.js";
import { guardedSource, type ClerkSource } from "./clerk-source.js";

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

/** Returns a stored value as a string, for the libraries that expect one. */
export const textOf = (value: Value): string => (typeof value === "string" ? value : Buffer.from(value).toString());

const CONCURRENT_NAMES = 512;
const ESCAPES: Readonly<Record<string, string>> = { "%": "%25", "/": "%2F", ":": "%3A" };

interface ScanOptions extends Pick<ListOptions, "keysOnly" | "signal" | "withTtl"> {
  readonly start?: string;
}

/**
 * The keys under one prefix. Some methods take a shortcut through the Clerk's *core*, the internal object behind its
 * public methods. `unwrappedCoreOf` returns none if the program has wrapped the Clerk, or has replaced the method
 * that the shortcut would bypass.
 */
export class PrefixedKeys {
  readonly source: ClerkSource;
  readonly prefix: string;
  readonly limits: CallOptions;
  /**
   * If this is set, a call may share another call's read of the same key (shared-reads.ts). Only `keepOpen` sets it.
   */
  readonly coreForSharedReads: ClerkCore | undefined;
  /** Whether the program may have wrapped `entry`, `put` or `delete`. Only `keepOpen` rules that out. */
  readonly isWrapped: boolean;
  readonly #separator: string;

  /** `openedClerk` is the Clerk that `keepOpen` keeps open. */
  constructor(source: ClerkSource, prefix: string, limits: CallOptions, openedClerk?: Clerk) {
    this.source = source;
    this.prefix = prefix;
    this.limits = limits;
    // A call that shares a read makes no call of `entry` itself.
    this.coreForSharedReads = openedClerk && unwrappedCoreOf(openedClerk, "entry");
    this.isWrapped = openedClerk === undefined || unwrappedCoreOf(openedClerk, "entry", "put", "delete") === undefined;
    this.#separator = prefix.slice(-1);
  }

  /** Returns the keys of a namespace, which are separate from these. */
  within(namespace: string): PrefixedKeys {
    return new PrefixedKeys(this.source, this.keyOf(namespace) + this.#separator, this.limits);
  }

  /** Returns the same keys, whose calls fail if `guard` throws. */
  guardedBy(guard: (clerk: Clerk) => void): PrefixedKeys {
    return new PrefixedKeys(guardedSource(this.source, guard), this.prefix, this.limits);
  }

  /** Runs `work` with the Clerk. If the adapter was given a promise of a Clerk, this waits for it first. */
  use<T>(work: (clerk: Clerk) => Promise<T>): Promise<T> {
    return this.source.use(work, this.limits);
  }

  /**
   * Runs an adapter call of several steps, and makes the Clerk's `close` wait for it. `work` gets a copy of this
   * object, and must make its calls through that copy, because a closing Clerk refuses all other calls.
   */
  keepOpen<T>(work: (keys: PrefixedKeys) => Promise<T>): Promise<T> {
    return this.use((clerk) => {
      const core = unwrappedCoreOf(clerk);
      // A wrapped Clerk cannot be kept open, and for a closing one it is too late. `work` then makes ordinary calls,
      // which a closing Clerk refuses with its usual error.
      if (core === undefined || core.client.pending.isClosing) return work(this);
      return core.keepOpen((openClerk) => work(this.#copyOn(openClerk, clerk)));
    });
  }

  /** Returns a copy that sends its calls to `openClerk`, a view of `clerk` that still accepts calls during `close`. */
  #copyOn(openClerk: Clerk, clerk: Clerk): PrefixedKeys {
    const source: ClerkSource = { clerk: openClerk, use: (step) => step(openClerk) };
    return new PrefixedKeys(source, this.prefix, this.limits, clerk);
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
   * Reads only the value, which can be quicker than `entry`: if this Clerk is writing the key, the outcome of that
   * write may show the value without another request.
   */
  async value(name: string): Promise<Value | null> {
    const entry = await this.use((clerk) => {
      const key = this.keyOf(name);
      const core = unwrappedCoreOf(clerk, "entry");
      return core === undefined ? clerk.entry(key, this.limits) : readValue(core, key, this.limits);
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
    const { start = "", ...listOptions } = options;
    const clerk = this.source.clerk ?? (await this.#waitForClerk(options.signal));

    for await (const entry of resumingScan(clerk, this.keyOf(start), { ...this.limits, ...listOptions })) {
      const name = this.nameOf(entry.key);
      if (name !== null) yield [name, entry];
    }
  }

  #waitForClerk(signal: AbortSignal | undefined): Promise<Clerk> {
    const limits = signal ? { ...this.limits, signal } : this.limits;
    return this.source.use(async (clerk) => clerk, limits);
  }

  /**
   * Deletes the names that begin with `start`. It deletes them one by one, because a range would include longer
   * prefixes.
   */
  clear(start = ""): Promise<void> {
    return this.keepOpen((keys) => keys.forEachName(start, (name) => keys.delete(name)));
  }

  /** Runs `work` for each name that begins with `start`, a limited number at a time. */
  async forEachName(start: string, work: (name: string) => Promise<unknown>): Promise<void> {
    const names: string[] = [];
    const flush = (): Promise<unknown> => Promise.all(names.splice(0).map((name) => work(name)));
    for await (const [name] of this.scan({ start, keysOnly: true })) {
      names.push(name);
      if (names.length === CONCURRENT_NAMES) await flush();
    }
    await flush();
  }
}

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
  // Names under a prefix that ends with "/" keep their ":" unescaped. So an adapter with the prefix "app/" would take
  // the key "app/cache:x" for its own name "cache:x".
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
