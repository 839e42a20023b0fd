// The credentials of a node or client, which can be replaced while it runs. Each handshake takes them from here.
//
// The nodes' secret changes in a rolling way. While a keyring has a previous secret, a server accepts both, and a
// caller falls back to the previous one if a server refuses the new one. When a secret is withdrawn, the connections
// that may have authenticated with it are closed. The same holds for a certificate authority, which changes through a
// bundle of the old and the new one.

import type { X509Certificate } from "node:crypto";

import { InvalidArgumentError, type Clock, type TimerHandle } from "../../runtime/index.js";
import { certificatesIn, isAmong, leadsTo, type Chain, type Pem } from "./authorities.js";
import { checkSecret, isSameSecret, noCredential, parseUserSecret, secretOfNodes } from "./credentials.js";
import { sharedSecret, userCredential, type Credential, type Secret } from "./credentials.js";
import { SigningKeys } from "./signing-keys.js";

/**
 * Mutual TLS: each side presents a certificate and trusts only those signed by `ca`. A peer's certificate must name its
 * node id. A server's must name the node id that the caller expects, or else any node id or the host that it calls. The
 * name is a DNS or IP subject alternative name, or the common name if there is none.
 * @inline
 */
export interface TransportTls {
  readonly ca: Pem;
  readonly cert: Pem;
  readonly key: Pem;
  /**
   * The DNS name or common name that makes a certificate a node's, with `{id}` for the node's id:
   * "kvraft-{id}.example.com". Without `{id}`, all nodes share the name. If it is set, a caller accepts no other
   * certificate from a server. By default the name is the id.
   */
  readonly nodeName?: string | undefined;
  /** @internal Whether a server trusts an intermediate authority in `ca` without its root, as etcd does. */
  readonly trustsIntermediates?: boolean | undefined;
}

export interface Keys {
  readonly secret?: Secret | undefined;
  readonly previousSecret?: Secret | undefined;
  readonly tls?: TransportTls | undefined;
}

/**
 * `isWithdrawn` is true if a secret that was accepted before the change no longer is. For authorities, ask
 * `stillTrusts`.
 */
export type KeyringListener = (isWithdrawn: boolean) => void;

/** Looks for renewed keys, and passes them to `Keyring.renew`. */
export interface KeySource {
  readonly clock: Clock;
  /** Called before each outgoing connection. */
  readonly beforeDial?: (() => void) | undefined;
  /** Called periodically while the keyring has listeners, which means while a port or a connection is open. */
  readonly poll?: (() => void) | undefined;
}

const POLL_MS = 500;
const NO_SEALED_KEYS: readonly Uint8Array[] = [];

export class Keyring {
  /**
   * @internal The id of the node that these keys belong to. If its certificate is its only credential, the node names
   * that id when it calls another cluster as a client.
   */
  readonly nodeId: string | undefined;
  #keys: Keys;
  #secrets: readonly Secret[];
  #signingKeys: SigningKeys | undefined;
  /**
   * The certificate authorities that are still trusted. It is undefined until one is withdrawn, because until then
   * every chain that OpenSSL has verified is good.
   */
  #remainingAuthorities: readonly X509Certificate[] | undefined;
  #source: KeySource | undefined;
  #timer: TimerHandle | undefined;
  readonly #listeners = new Set<KeyringListener>();

  constructor(keys: Keys, nodeId?: string) {
    this.nodeId = keys.secret === undefined && keys.tls !== undefined ? nodeId : undefined;
    this.#keys = keys;
    this.#secrets = secretsOf(keys);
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

  /** Returns false if a chain that a handshake has verified rests on an authority that has been withdrawn. */
  stillTrusts(chain: Chain): boolean {
    const needsRoot = this.tls?.trustsIntermediates !== true;
    return (
      this.#remainingAuthorities === undefined ||
      chain.length === 0 ||
      leadsTo(this.#remainingAuthorities, chain, { needsRoot })
    );
  }

  /**
   * Returns the credentials with which a caller tries to authenticate, in order. It is called before each dial, and
   * first lets the key source load renewed keys.
   */
  credentials(): readonly Credential[] {
    this.#source?.beforeDial?.();
    return this.#secrets.length === 0 ? [noCredential] : this.#secrets.map(credentialOf);
  }

  /**
   * Returns the keys with which a node authenticates to users. `sealed` are the encrypted signing keys of the nodes'
   * earlier secrets. The keyring must have a secret.
   */
  signingKeys(sealed = NO_SEALED_KEYS): SigningKeys {
    // A change replaces either array, so the cached keys are valid while they hold the same two arrays.
    if (this.#signingKeys?.secrets !== this.#secrets || this.#signingKeys.sealed !== sealed) {
      this.#signingKeys = new SigningKeys(this.#secrets, sealed);
    }
    return this.#signingKeys;
  }

  /**
   * Validates and replaces all of a node's keys. If that withdraws a secret, the listeners close the connections that
   * may have used it.
   * @throws InvalidArgumentError, after which the old keys are still in use.
   */
  update(keys: Keys): void {
    for (const name of ["secret", "tls"] as const) {
      const wasOn = this.#keys[name] !== undefined;
      const isOn = keys[name] !== undefined;
      if (isOn !== wasOn) {
        throw new InvalidArgumentError(
          `${name} cannot be turned on or off while the node runs; restart all nodes`,
          name,
        );
      }
    }
    if (keys.tls?.nodeName !== this.tls?.nodeName) {
      throw new InvalidArgumentError("tls.nodeName cannot change while the node runs; restart it", "tls.nodeName");
    }
    for (const secret of secretsOf(keys)) checkNodeSecret(secret);

    const before = this.#secrets;
    this.#set(keys);
    this.#notify(!before.every((secret) => this.accepts(secret)));
  }

  /**
   * Replaces only the given keys: renewed certificates, or a client's new secret. Unlike `update`, it validates nothing
   * and never reports a secret as withdrawn, so a client's connections stay open when its secret changes.
   */
  renew(changes: Keys): void {
    const { secret, previousSecret, tls } = this.#keys;
    this.#set({ secret, previousSecret, tls, ...changes });
    this.#notify(false);
  }

  /** Sets or replaces the source of renewed keys. */
  follow(source: KeySource): void {
    this.#source = source;
    this.#updatePollTimer();
  }

  /** Calls `listener` after each change. Returns the function that unsubscribes it. */
  onChange(listener: KeyringListener): () => void {
    this.#listeners.add(listener);
    this.#updatePollTimer();
    return () => {
      this.#listeners.delete(listener);
      this.#updatePollTimer();
    };
  }

  #notify(isWithdrawn: boolean): void {
    for (const listener of [...this.#listeners]) listener(isWithdrawn);
  }

  /**
   * Keeps the timer set exactly while it is needed, so that a closed node or client does not keep its process alive.
   */
  #updatePollTimer(): void {
    if (this.#source === undefined) return;
    const { clock, poll } = this.#source;
    if (poll !== undefined && this.#listeners.size > 0) {
      this.#timer ??= clock.setTimeout(this.#poll, POLL_MS);
    } else if (this.#timer !== undefined) {
      clock.clearTimeout(this.#timer);
      this.#timer = undefined;
    }
  }

  readonly #poll = (): void => {
    this.#timer = undefined;
    this.#updatePollTimer();
    this.#source?.poll?.();
  };

  #set(keys: Keys): void {
    const before = this.tls?.ca;
    this.#keys = keys;
    this.#secrets = secretsOf(keys);

    // If `ca` has changed, find out whether an authority has been withdrawn.
    if (before === undefined || keys.tls === undefined || keys.tls.ca === before) return;
    const authorities = certificatesIn(keys.tls.ca);
    const withdrawsAuthority = !certificatesIn(before).every((each) => isAmong(authorities, each));
    // After the first withdrawal, the list must follow every change, so that it includes authorities that are added.
    const hasWithdrawnBefore = this.#remainingAuthorities !== undefined;
    if (withdrawsAuthority || hasWithdrawnBefore) this.#remainingAuthorities = authorities;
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
