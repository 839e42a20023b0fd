// Checks secrets that a caller sends as a password, as etcd's clients do. kvraft's own handshake never sends a secret
// (credentials.ts). This file also derives further keys from the nodes' secret.

import { createHash, createHmac, timingSafeEqual } from "node:crypto";

import { lineOf, nodeSpellings, secretOfClients, secretOfNodes, spellingsOf, verifierOf } from "./credentials.js";
import type { Secret, UserSecret } from "./credentials.js";

type Bytes = string | Uint8Array;

const digestOf = (bytes: Bytes): Buffer => createHash("sha256").update(bytes).digest();

/** Compares in constant time. The digests hide the lengths. */
function isAmong(digests: readonly Buffer[], bytes: Bytes): boolean {
  const digest = digestOf(bytes);
  return digests.filter((each) => timingSafeEqual(each, digest)).length > 0;
}

/**
 * Verifies a shared secret that arrives as a password, for protocols without a challenge. It accepts the same ones as
 * the handshake.
 */
export class Passwords {
  readonly #ofNodes: readonly Buffer[];
  readonly #ofClients: readonly Buffer[];

  constructor(secret: Secret) {
    this.#ofNodes = nodeSpellings(secret).map(digestOf);
    this.#ofClients = spellingsOf(secretOfClients(secret)).map(digestOf);
  }

  isNodeSecret(password: string): boolean {
    return isAmong(this.#ofNodes, password);
  }

  isClientSecret(password: string): boolean {
    return isAmong(this.#ofClients, password);
  }
}

/** Verifies users' secrets that arrive as passwords. */
export class UserPasswords {
  /** The digest of the seed that has matched each verifier. */
  readonly #verified = new WeakMap<Uint8Array, Buffer>();

  /** Returns the verifier for which `verify` has already accepted this secret, if any. This test is cheap. */
  findVerified({ seed }: UserSecret, verifiers: readonly Uint8Array[]): Uint8Array | undefined {
    return verifiers.find((verifier) => isAmong([this.#verified.get(verifier) ?? []].flat(), seed));
  }

  /**
   * Returns the verifier that a secret matches, if any. A verifier is the public key of a user's secret. The check
   * takes up to a millisecond even if there is no verifier, to hide which users exist.
   */
  verify({ seed }: UserSecret, verifiers: readonly Uint8Array[]): Uint8Array | undefined {
    const derived = verifierOf(seed);
    const verifier = verifiers.find((each) => timingSafeEqual(derived, each));
    if (verifier !== undefined) this.#verified.set(verifier, digestOf(seed));
    return verifier;
  }
}

/**
 * Derives a key that only nodes know, and that is the same however each node spells its secrets. With
 * `withClientSecret`, the key also changes when the client secret does.
 */
export function deriveKey(secret: Secret, purpose: string, withClientSecret = false): Buffer {
  const own = secretOfNodes(secret);
  const ofClients = secretOfClients(secret);
  // If the two secrets differ only in spelling, such as a line end, clients know the plain form. So use the exact one.
  const isPlainKnown = own !== ofClients && plainOf(own) === plainOf(ofClients);
  const hmac = createHmac("sha256", isPlainKnown ? own : plainOf(own)).update(`key for ${purpose}\n`);
  return (withClientSecret ? hmac.update(plainOf(ofClients)) : hmac).digest();
}

/** Matches the secret that a file in UTF-16 yields: a garbled byte order mark, and a zero beside each character. */
const FROM_UTF16_FILE = /^\ufffd{0,2}\0?([\t-~]\0)+[\t-~]?$/;

/**
 * Returns the form of a secret that keys derive from. It must never change, because stored data is sealed with them.
 */
function plainOf(secret: Bytes): Bytes {
  if (typeof secret !== "string") return secret;
  return lineOf(FROM_UTF16_FILE.test(secret) ? secret.replace(/[\ufffd\0]/g, "") : secret);
}
