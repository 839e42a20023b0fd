// Refuses a second adapter that would share its keys with the first, because the program gave neither a prefix.
//
// A hot reload or a test suite also makes a second adapter on one Clerk, but then stops using the first. So:
//
// - The second is refused if both were made in the same tick, that is with no `await` between them.
// - Otherwise the second replaces the first once it is used, and the first one's calls fail from then on.

import type { Clerk } from "../kvraft/internal.js";
import { getOrMake, InvalidArgumentError, MICROTASK, visibleJson } from "../runtime/index.js";
import type { PrefixedKeys } from "./prefixed-keys.js";

/** The claims of the newest adapter that has been made with a default prefix, and of the newest that has used it. */
interface Claims {
  made?: PrefixClaim | undefined;
  used?: PrefixClaim | undefined;
}

const claimsByClerk = new WeakMap<Clerk, Map<string, Claims>>();

let tick = 0;
let isTickOpen = false;

/** Returns a number that rises between two calls if the program has awaited something meanwhile. */
function currentTick(): number {
  if (isTickOpen) return tick;
  isTickOpen = true;
  void MICROTASK.then(() => (isTickOpen = false));
  return ++tick;
}

/**
 * Claims the default prefix for the new adapter `name`, and returns keys whose calls use that claim.
 *
 * @throws InvalidArgumentError
 */
export function claimDefaultPrefix(name: string, keys: PrefixedKeys): PrefixedKeys {
  const claim = new PrefixClaim(name);
  claim.announce(keys);
  return keys.guardedBy((clerk) => claim.use(clerk, keys.prefix));
}

/** One adapter's claim to its default prefix. */
export class PrefixClaim {
  readonly #name: string;
  readonly #madeInTick = currentTick();
  /** The claims to the adapter's latest prefix. That of a Keyv changes with its namespace. */
  #claims: Claims | undefined;
  #refusedPrefix: string | undefined;

  constructor(name: string) {
    this.#name = name;
  }

  /**
   * Records a new adapter. If the Clerk is still a promise, a refusal is left to the adapter's calls.
   *
   * @throws InvalidArgumentError
   */
  announce({ source, prefix }: PrefixedKeys): void {
    if (source.clerk !== undefined) return void this.#join(source.clerk, prefix);
    source.use(async (clerk) => this.#join(clerk, prefix)).catch(() => {});
  }

  /** Records a call. @throws InvalidArgumentError if the adapter has been refused or replaced. */
  use(clerk: Clerk, prefix: string): void {
    const claims = this.#join(clerk, prefix);
    if (claims.used !== undefined && claims.used !== this && claims.used.#madeInTick >= this.#madeInTick) {
      throw this.#refusal("a newer store on this Clerk has taken over", prefix);
    }
    claims.used = this;
  }

  /** @throws InvalidArgumentError if the adapter has been refused the prefix. */
  check(prefix: string): void {
    if (prefix === this.#refusedPrefix) throw this.#refusal("another store on this Clerk already uses", prefix);
  }

  #join(clerk: Clerk, prefix: string): Claims {
    const claimsByPrefix = getOrMake(claimsByClerk, clerk, () => new Map<string, Claims>());
    const claims = getOrMake(claimsByPrefix, prefix, (): Claims => ({}));
    if (claims === this.#claims) return claims;
    if (claims.made !== undefined && claims.made.#madeInTick === this.#madeInTick) this.#refusedPrefix = prefix;
    this.check(prefix);

    if (this.#claims?.made === this) this.#claims.made = undefined;
    if (this.#claims?.used === this) this.#claims.used = undefined;
    this.#claims = claims;
    claims.made = this;
    return claims;
  }

  #refusal(cause: string, prefix: string): Error {
    return new InvalidArgumentError(
      `${this.#name}: ${cause} the default keys under ${visibleJson(prefix)}, so the two would mix their entries; ` +
        "give this one a prefix of its own. If they should share their entries, give both the same prefix",
      "prefix",
    );
  }
}
