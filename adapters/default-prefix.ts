// Refuses a second adapter that would share its keys with the first, because the program gave neither a prefix.
//
// A hot reload or a test suite also makes a second adapter on one Clerk, but then stops using the first. So a new
// adapter takes the prefix over, and is refused only if the earlier one is evidently still needed:
//
// - Both were made in the same tick, that is with no `await` between them.
// - The earlier one is used again.

import type { Clerk } from "../kvraft/internal.js";
import { getOrMake, InvalidArgumentError, visibleJson } from "../runtime/index.js";
import type { PrefixedKeys } from "./prefixed-keys.js";

/** For each Clerk, the claim that holds each default prefix. */
const holdersByClerk = new WeakMap<Clerk, Map<string, PrefixClaim>>();

let tick = 0;
let isTickOpen = false;

/** Returns a number that rises between two calls if the program has awaited something meanwhile. */
function currentTick(): number {
  if (isTickOpen) return tick;
  isTickOpen = true;
  void Promise.resolve().then(() => (isTickOpen = false));
  return ++tick;
}

/**
 * Claims the default prefix for the new adapter `name`, and returns keys whose calls renew that claim.
 *
 * @throws InvalidArgumentError
 */
export function claimDefaultPrefix(name: string, keys: PrefixedKeys): PrefixedKeys {
  const claim = new PrefixClaim(name);
  claim.takeAtStart(keys);
  return keys.guardedBy((clerk) => claim.take(clerk, keys.prefix));
}

/** One adapter's claim to its default prefix. */
export class PrefixClaim {
  readonly #name: string;
  readonly #madeInTick = currentTick();
  /** The prefix that the adapter has taken last. That of a Keyv changes with its namespace. */
  #heldPrefix: string | undefined;
  #refusedPrefix: string | undefined;

  constructor(name: string) {
    this.#name = name;
  }

  /**
   * Takes the prefix for a new adapter. If the Clerk is still a promise, a refusal is left to the adapter's calls.
   *
   * @throws InvalidArgumentError
   */
  takeAtStart({ source, prefix }: PrefixedKeys): void {
    if (source.clerk !== undefined) return this.take(source.clerk, prefix);
    source.use(async (clerk) => this.take(clerk, prefix)).catch(() => {});
  }

  /** Records that the adapter uses the prefix. @throws InvalidArgumentError */
  take(clerk: Clerk, prefix: string): void {
    const holders = getOrMake(holdersByClerk, clerk, () => new Map<string, PrefixClaim>());
    const holder = holders.get(prefix);
    if (holder === this) return;
    if (holder !== undefined && holder.#madeInTick === this.#madeInTick) this.#refusedPrefix = prefix;
    this.check(prefix);

    if (holder !== undefined && holder.#madeInTick > this.#madeInTick) holder.#refusedPrefix = prefix;
    if (this.#heldPrefix !== undefined && holders.get(this.#heldPrefix) === this) holders.delete(this.#heldPrefix);
    holders.set(prefix, this);
    this.#heldPrefix = prefix;
  }

  /** @throws InvalidArgumentError if the adapter has been refused the prefix. */
  check(prefix: string): void {
    if (prefix !== this.#refusedPrefix) return;
    const shown = visibleJson(prefix);
    throw new InvalidArgumentError(
      `${this.#name}: another store on this Clerk already uses the default keys under ${shown}, so the two would mix ` +
        "their entries; give this one a prefix of its own. If they should share their entries, give both the same prefix",
      "prefix",
    );
  }
}
