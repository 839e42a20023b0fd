// Opens and closes the Clerk of an adapter that a framework, such as Nuxt, creates from a `dataDir` or `nodes` in its
// configuration. Frameworks also create adapters in a build, and never dispose of them. So the Clerk opens at the first
// call, and an idle one does not keep its process alive.

import type { Clerk } from "../kvraft/internal.js";
import { emitWarning, InvalidArgumentError, realRuntime, type CallOptions } from "../runtime/index.js";
import { CLIENT_OPTIONS, connect, openStore, STORE_OPTIONS } from "../server/internal.js";
import type { SeedOptions, StoreOptions, WithUnits } from "../server/internal.js";
import { clerkSource, type ClerkSource } from "./clerk-source.js";

/** A `dataDir` with further options of `openStore`, or a cluster's `nodes` with further options of `connect`. */
export type StoreLocation = (WithUnits<StoreOptions> & { readonly dataDir: string }) | WithUnits<SeedOptions>;

export const LOCATION_OPTIONS: readonly string[] = [...STORE_OPTIONS, ...CLIENT_OPTIONS];

/** Connections keep a process alive, so they are closed after this long without a call. */
const IDLE_MS = 5000;

interface Opened extends AsyncDisposable {
  readonly clerk: Clerk;
}

export class OwnClerk implements ClerkSource {
  readonly #name: string;
  readonly #location: StoreLocation;
  #current: { readonly opening: Promise<Opened>; readonly source: ClerkSource } | undefined;
  /** The calls in progress, plus one for each `pin`. */
  #users = 0;
  #cancelIdleTimer: (() => void) | undefined;

  /** @throws InvalidArgumentError */
  constructor(name: string, location: StoreLocation) {
    // A configuration often takes its values from variables, of which some are unset.
    const given = Object.fromEntries(Object.entries(location).filter(([, value]) => value !== undefined));
    if (Object.hasOwn(given, "dataDir") === Object.hasOwn(given, "nodes")) {
      throw new InvalidArgumentError(
        `${name} needs either dataDir or nodes; write { dataDir: "data" }, or { nodes: "127.0.0.1:7001" }`,
      );
    }
    this.#name = name;
    this.#location = given as unknown as StoreLocation;
  }

  get clerk(): Clerk | undefined {
    return this.#current?.source.clerk;
  }

  async use<T>(work: (clerk: Clerk) => Promise<T>, limits?: CallOptions): Promise<T> {
    this.#users++;
    this.#cancelIdleTimer?.();
    try {
      return await (this.#current?.source ?? this.#open()).use(work, limits);
    } finally {
      if (--this.#users === 0) this.#closeWhenIdle();
    }
  }

  /** Returns the Clerk for the program's own calls. From then on it stays open while it is idle. */
  pin(): Promise<Clerk> {
    this.#users++;
    return this.use(async (clerk) => clerk);
  }

  /** Closes the Clerk. A later call opens another. */
  async close(): Promise<void> {
    const current = this.#current;
    this.#current = undefined;
    this.#cancelIdleTimer?.();
    // The calls that wait for the Clerk begin first. If it has failed to open, those calls report the error.
    const opened = await current?.source.use(() => current.opening).catch(() => undefined);
    await opened?.[Symbol.asyncDispose]();
  }

  #open(): ClerkSource {
    const opening = open(this.#location);
    // After a failure, the next call tries again.
    opening.catch(() => {
      if (this.#current?.opening === opening) this.#current = undefined;
    });
    const promised = opening.then(({ clerk }) => clerk);
    this.#current = { opening, source: clerkSource(this.#name, promised) };
    return this.#current.source;
  }

  #closeWhenIdle(): void {
    if (this.#current === undefined || !("nodes" in this.#location)) return;
    const { clock } = this.#location.runtime ?? realRuntime();
    const warn = (error: unknown): void => emitWarning(`${this.#name} could not close its client: ${String(error)}`);
    const timer = clock.setTimeout(() => void this.close().catch(warn), IDLE_MS);
    this.#cancelIdleTimer = () => clock.clearTimeout(timer);
  }
}

async function open(location: StoreLocation): Promise<Opened> {
  if ("nodes" in location) return connect(location);
  const store = await openStore({ shared: true, ...location });
  return { clerk: store, [Symbol.asyncDispose]: () => store[Symbol.asyncDispose]() };
}
