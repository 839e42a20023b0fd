// The tokens that etcd's Authenticate call returns, and that clients send with later calls (see auth.ts). They are
// stateless, so they are valid on every node and after a restart. They do not expire with time.
//
// A user's token is the user's own signature of its name and role, made at the login. It does not depend on the nodes'
// secret, so it outlives a change of that secret, and a holder of that secret cannot forge it. The other tokens are an
// HMAC of name, role and verifier (the public key of the user's secret), under a key derived from the nodes' secret.

import { createHmac, timingSafeEqual } from "node:crypto";

import { getOrMake } from "../runtime/index.js";
import { deriveKey, isSignedStatement, signStatement, type Secret } from "../transport/index.js";
import type { AuthUser } from "./auth-host.js";

/** A token starts with a letter that says which secret its holder has shown. */
export const TokenKind = { nodeSecret: "n", clientSecret: "c", signed: "s" } as const;

/** A token is its kind's letter, an HMAC or a signature in base64, and then the user's name, which starts here. */
const NAME_OFFSET = 44;
const SIGNED_NAME_OFFSET = 87;

/** Returns the name of the user that a token claims. */
export const nameInToken = (token: string): string =>
  token.slice(token[0] === TokenKind.signed ? SIGNED_NAME_OFFSET : NAME_OFFSET);

/** Compares in constant time. The length depends only on the name, which the caller has chosen. */
export function isToken(token: string, expected: Buffer): boolean {
  const bytes = Buffer.from(token);
  return bytes.length === expected.length && timingSafeEqual(bytes, expected);
}

/** The HMAC tokens that derive from one secret of the nodes. */
export class Tokens {
  /** The token of the cluster's owner, the caller that has logged in with the nodes' secret itself. */
  readonly ofOwner: Buffer;
  readonly #clientKey: Buffer;
  /** The tokens of the current user records, so that a call costs no HMAC. */
  readonly #cache = new WeakMap<AuthUser, Buffer>();

  constructor(secret: Secret, clusterId: string) {
    const purpose = `the etcd tokens of cluster ${clusterId}`;
    this.#clientKey = deriveKey(secret, purpose, true);
    this.ofOwner = sign(deriveKey(secret, purpose), TokenKind.nodeSecret, {
      name: "",
      role: "operator",
      verifier: null,
    });
  }

  /** Returns the token of a user that has logged in with the client secret. */
  ofClient(user: AuthUser): Buffer {
    return getOrMake(this.#cache, user, () => sign(this.#clientKey, TokenKind.clientSecret, user));
  }
}

/**
 * The tokens that users have signed. Ed25519 is deterministic, so each secret and role has one token, which is verified
 * only once.
 */
export class SignedTokens {
  readonly #clusterId: string;
  readonly #known = { client: new WeakMap<Uint8Array, Buffer>(), operator: new WeakMap<Uint8Array, Buffer>() };

  constructor(clusterId: string) {
    this.#clusterId = clusterId;
  }

  /** Returns the token for a secret that has matched `verifier`. `seed` is the private key in that secret. */
  issue(user: AuthUser, verifier: Uint8Array, seed: Uint8Array): Buffer {
    return getOrMake(this.#known[user.role], verifier, () => tokenOf(user, signStatement(seed, this.#statement(user))));
  }

  isValid(token: string, user: AuthUser, verifier: Uint8Array): boolean {
    let known = this.#known[user.role].get(verifier);
    if (known === undefined) {
      const signature = Buffer.from(token.slice(1, SIGNED_NAME_OFFSET), "base64url");
      if (!isSignedStatement(verifier, this.#statement(user), signature)) return false;
      this.#known[user.role].set(verifier, (known = tokenOf(user, signature)));
    }
    return isToken(token, known);
  }

  #statement({ name, role }: AuthUser): string {
    return `etcd token\n${this.#clusterId}\n${name}\n${role}`;
  }
}

const tokenOf = ({ name }: AuthUser, signature: Buffer): Buffer =>
  Buffer.from(`${TokenKind.signed}${signature.toString("base64url")}${name}`);

function sign(key: Buffer, kind: string, { name, role, verifier }: Omit<AuthUser, "read" | "write">): Buffer {
  const hmac = createHmac("sha256", key).update(`${kind}\n${name}\n${role}\n`);
  return Buffer.from(`${kind}${hmac.update(verifier ?? "").digest("base64url")}${name}`);
}
