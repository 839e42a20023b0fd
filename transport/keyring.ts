// The credentials of a node or client, which can be replaced while it runs. Each handshake takes them from here.
//
// The nodes' secret changes in a rolling way. While a keyring has a previous secret, a server accepts both, and a caller falls back to
// the previous one if a server refuses the new one. When a secret is withdrawn, the connections that may rest on it are closed.

import { InvalidArgumentError } from "../runtime/index.js";
import { checkSecret, isSameSecret, noCredential, parseUserSecret, secretOfNodes } from "./credentials.js";
import { sharedSecret, userCredential, type Credential, type Secret } from "./credentials.js";
import { SigningKeys } from "./signing-keys.js";

type Pem = string | Buffer | (string | Buffer)[];

/**
 * Mutual TLS: each side presents a certificate and trusts only those signed by `ca`. A peer's certificate must name its node
 * id. A server's must name the node id that the caller expects, or else any node id or the host that it calls. The name is a DNS or IP
 * subject alternative name, or the common name if there is none.
 */
export interface TransportTls {
  readonly ca: Pem;
  readonly cert: Pem;
  readonly key: Pem;
  /**
   * The DNS name or common name that makes a certificate a node's, with `{id}` for the node's id: "kvraft-{id}.example.com". Without
   * `{id}`, all nodes share the name. If it is set, a caller accepts no other certificate from a server. By default the name is the id.
   */
  readonly nodeName?: string | undefined;
}

export interface Keys {
  readonly secret?: Secret | undefined;
  readonly previousSecret?: Secret | undefined;
  readonly tls?: TransportTls | undefined;
}

/** `isWithdrawn` is true if a credential that was trusted before the change no longer is. */
export type KeyringListener = (isWithdrawn: boolean) => void;

const NO_SEALED_KEYS: readonly Uint8Array[] = [];

export class Keyring {
  #keys: Keys;
  #secrets: readonly Secret[];
  #signingKeys: SigningKeys | undefined;
  readonly #renewed: (() => Keys | undefined) | undefined;
  readonly #listeners = new Set<KeyringListener>();

  /** `renewed` is asked before each new connection, and returns the keys if their files have changed. */
  constructor(keys: Keys, renewed?: () => Keys | undefined) {
    this.#keys = keys;
    this.#secrets = secretsOf(keys);
    this.#renewed = renewed;
  }

  get secret(): Secret | undefined {
    return this.#keys.secret;
  }

  /** The secrets that are accepted, the current one first. A change replaces the array. */
  get secrets(): readonly Secret[] {
    return this.#secrets;
  }

  get tls(): TransportTls | undefined {
    return this.#keys.tls;
  }

  accepts(secret: Secret): boolean {
    return this.#secrets.some((each) => isSameSecret(each, secret));
  }

  /** Returns the credentials with which a caller tries to authenticate, in order. */
  credentials(): readonly Credential[] {
    const keys = this.#renewed?.();
    if (keys !== undefined) this.#set(keys);
    return this.#secrets.length === 0 ? [noCredential] : this.#secrets.map(credentialOf);
  }

  /** Returns the keys with which a node authenticates to users. `sealed` are the cluster's retired keys. It needs a secret. */
  signingKeys(sealed = NO_SEALED_KEYS): SigningKeys {
    if (this.#signingKeys?.secrets !== this.#secrets || this.#signingKeys.sealed !== sealed) {
      this.#signingKeys = new SigningKeys(this.#secrets, sealed);
    }
    return this.#signingKeys;
  }

  /** Replaces a node's keys. @throws InvalidArgumentError, after which the old keys are still in use. */
  update(keys: Keys): void {
    for (const name of ["secret", "tls"] as const) {
      if ((keys[name] === undefined) === (this.#keys[name] === undefined)) continue;
      throw new InvalidArgumentError(`${name} cannot be turned on or off while the node runs; restart all nodes`, name);
    }
    for (const secret of secretsOf(keys)) checkNodeSecret(secret);
    const before = this.#secrets;
    this.#set(keys);
    const isWithdrawn = !before.every((secret) => this.accepts(secret));
    for (const listener of [...this.#listeners]) listener(isWithdrawn);
  }

  /** Calls `listener` after each `update`. Returns the function that unsubscribes it. */
  onChange(listener: KeyringListener): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  #set(keys: Keys): void {
    this.#keys = keys;
    this.#secrets = secretsOf(keys);
  }
}

/** @throws InvalidArgumentError if a node cannot use this secret. */
export function checkNodeSecret(secret: Secret): void {
  checkSecret(secret);
  if (parseUserSecret(secret) === null) return;
  throw new InvalidArgumentError("a node cannot use the secret of a user; set the secret that the nodes share");
}

function secretsOf({ secret, previousSecret }: Keys): readonly Secret[] {
  if (secret === undefined) return [];
  return previousSecret === undefined || isSameSecret(secret, previousSecret) ? [secret] : [secret, previousSecret];
}

/** A caller that has the secrets of both nodes and clients uses the former, which grants every permission. */
function credentialOf(secret: Secret): Credential {
  const user = parseUserSecret(secret);
  return user === null ? sharedSecret(secretOfNodes(secret)) : userCredential(user);
}
