import { createHash, createHmac, timingSafeEqual } from "node:crypto";

import { nodeSpellings } from "./auth-policy.js";
import { lineOf, publicKeyOfNodes, secretOfClients, secretOfNodes, spellingsOf, verifierOf } from "./credentials.js";
import type { Secret, UserSecret } from "./credentials.js";

type Bytes = string | Uint8Array;

const digestOf = (bytes: Bytes): Buffer => createHash("sha256").update(bytes).digest();

/** Compares in constant time. The digests hide the lengths. */
function isAmong(digests: readonly Buffer[], bytes: Bytes): boolean {
  const digest = digestOf(bytes);
  return digests.filter((each) => timingSafeEqual(each, digest)).length > 0;
}

/** Verifies secrets that arrive as passwords, for protocols without a challenge. It accepts the same ones as the handshake. */
export class Passwords {
  readonly #secret: Secret;
  readonly #ofNodes: readonly Buffer[];
  readonly #ofClients: readonly Buffer[];
  #publicKeys: readonly Buffer[] | undefined;
  /** The digest of the seed that has matched each verifier. */
  readonly #verified = new WeakMap<Uint8Array, Buffer>();

  constructor(secret: Secret) {
    this.#secret = secret;
    this.#ofNodes = nodeSpellings(secret).map(digestOf);
    this.#ofClients = spellingsOf(secretOfClients(secret)).map(digestOf);
  }

  isNodeSecret(password: string): boolean {
    return isAmong(this.#ofNodes, password);
  }

  isClientSecret(password: string): boolean {
    return isAmong(this.#ofClients, password);
  }

  /** Whether a user's secret holds the nodes' public key. This cheap test fails for callers that never had such a secret. */
  isOfCluster({ nodes }: UserSecret): boolean {
    this.#publicKeys ??= spellingsOf(secretOfNodes(this.#secret)).map((each) => digestOf(publicKeyOfNodes(each)));
    return isAmong(this.#publicKeys, nodes);
  }

  /** Whether `verify` has already accepted this secret for this verifier. This test is cheap. */
  wasVerified({ seed }: UserSecret, verifier: Uint8Array | null | undefined): boolean {
    const known = verifier ? this.#verified.get(verifier) : undefined;
    return isAmong(known === undefined ? [] : [known], seed);
  }

  /** Whether a user's secret matches a verifier. It takes up to a millisecond, also without one, to hide which users exist. */
  verify({ seed }: UserSecret, verifier: Uint8Array | null | undefined): boolean {
    const derived = verifierOf(seed);
    if (!verifier || !timingSafeEqual(derived, verifier)) return false;
    this.#verified.set(verifier, digestOf(seed));
    return true;
  }

  /**
   * Derives a key that only nodes know, and that is the same however each node spells its secrets. With `withClientSecret`, the key
   * also changes when the client secret does.
   */
  deriveKey(purpose: string, withClientSecret = false): Buffer {
    const plain = (secret: Bytes): Bytes => (typeof secret === "string" ? lineOf(secret) : secret);
    const own = secretOfNodes(this.#secret);
    // If only the exact spelling grants a node's rights, the clients know the plain one.
    const hmac = createHmac("sha256", this.#ofNodes.length === 1 ? own : plain(own)).update(`key for ${purpose}\n`);
    return (withClientSecret ? hmac.update(plain(secretOfClients(this.#secret))) : hmac).digest();
  }
}
