// The keys with which a node proves to a user that it is a node.
//
// A user's secret holds one public key of the nodes, which derives from the nodes' secret at the time when the user got
// it. So that users outlive a change of that secret, the cluster stores the retired private keys, sealed (AES-256-GCM)
// under the new secret. Each sealed record also holds the sealing key of the retired secret, which opens the records of
// earlier changes. After the changes A → B → C, for example:
//
//   the sealing key of C opens   [the sealing key of B, the key pairs of B]
//   the sealing key of B opens   [the sealing key of A, the key pairs of A]
//
// A secret has several key pairs, one for each of its spellings, such as with and without a line end (credentials.ts).
// A seed is the raw form of a private key.

import { createCipheriv, createDecipheriv, createHmac, type KeyObject } from "node:crypto";

import { decode, encode } from "../../runtime/index.js";
import { publicKeyOfNodes, secretOfNodes, signingKeyOf, signingSeedOf, spellingsOf } from "./credentials.js";
import type { Secret } from "./credentials.js";
import { deriveKey } from "./passwords.js";

type KeyPair = readonly [publicKey: Uint8Array, seed: Uint8Array];

/** The content of a sealed record. It is stored in the log, so its layout must not change. */
type RetiredKeys = readonly [sealingKey: Uint8Array, pairs: readonly KeyPair[]];

const CIPHER = "aes-256-gcm";
const NONCE_BYTES = 12;
const TAG_BYTES = 16;

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");
const fromHex = (text: string): Uint8Array => Buffer.from(text, "hex");
const sealingKeyOf = (secret: Secret): Buffer => deriveKey(secret, "sealing retired signing keys");

/**
 * An immutable view of the signing keys. Deriving a key takes a millisecond, so each is derived on demand. Most users
 * need only `publicKey`, the key of the current secret exactly as this node was given it.
 */
export class SigningKeys {
  /** The accepted secrets, the current one first. */
  readonly secrets: readonly Secret[];
  /** The records that the cluster stores, oldest first. */
  readonly sealed: readonly Uint8Array[];
  #publicKey: Uint8Array | undefined;
  /** The seeds of all spellings of the current secret, by public key in hex. */
  #currentSeedsByKey: ReadonlyMap<string, Uint8Array> | undefined;
  /** The seeds of all earlier secrets, by public key in hex. */
  #retiredSeedsByKey: ReadonlyMap<string, Uint8Array> | undefined;

  constructor(secrets: readonly Secret[], sealed: readonly Uint8Array[]) {
    this.secrets = secrets;
    this.sealed = sealed;
  }

  /** The public key for new secrets of users. */
  get publicKey(): Uint8Array {
    return (this.#publicKey ??= publicKeyOfNodes(this.#secret));
  }

  /** Whether some user's secret may hold a key that derives from an earlier secret of the nodes. */
  get hasRetired(): boolean {
    return this.#retiredSeeds().size > 0;
  }

  /** Whether a public key derives from the current secret in any spelling, such as with or without a line end. */
  isCurrent(publicKey: Uint8Array): boolean {
    return this.#currentSeedOf(publicKey) !== undefined;
  }

  has(publicKey: Uint8Array): boolean {
    return this.#seedOf(publicKey) !== undefined;
  }

  /** Whether these keys include all of `other`'s. */
  covers(other: SigningKeys): boolean {
    if (!this.has(other.publicKey)) return false;
    const retiredPublicKeys = [...other.#retiredSeeds().keys()].map(fromHex);
    return retiredPublicKeys.every((key) => this.has(key));
  }

  /**
   * Returns the private key for a user that expects this public key. A caller that names none gets the
   * current one.
   */
  privateKeyFor(expected: Uint8Array | undefined): KeyObject {
    const seed = expected === undefined ? undefined : this.#seedOf(expected);
    return signingKeyOf(seed ?? signingSeedOf(this.#secret));
  }

  /** Returns the record that the cluster must store before the previous secret is dropped, or null if it needs none. */
  missingRecord(): Uint8Array | null {
    const [, previous] = this.secrets;
    if (previous === undefined) return null;

    // No record is needed if both secrets have the same sealing key.
    const key = sealingKeyOf(this.#secret);
    const previousKey = sealingKeyOf(previous);
    if (previousKey.equals(key)) return null;

    // Nor is one needed if the stored records already lead from the current sealing key to the previous one.
    const reachableKeys = openAll(this.sealed, [key]).map(([sealingKey]) => sealingKey);
    if (reachableKeys.some((each) => previousKey.equals(each))) return null;

    return seal(key, [previousKey, pairsOf(previous)]);
  }

  get #secret(): Secret {
    return this.secrets[0] as Secret;
  }

  #seedOf(publicKey: Uint8Array): Uint8Array | undefined {
    return this.#currentSeedOf(publicKey) ?? this.#retiredSeeds().get(hex(publicKey));
  }

  #currentSeedOf(publicKey: Uint8Array): Uint8Array | undefined {
    if (Buffer.compare(publicKey, this.publicKey) === 0) return signingSeedOf(this.#secret);
    this.#currentSeedsByKey ??= seedsByKey(pairsOf(this.#secret));
    return this.#currentSeedsByKey.get(hex(publicKey));
  }

  #retiredSeeds(): ReadonlyMap<string, Uint8Array> {
    if (this.#retiredSeedsByKey !== undefined) return this.#retiredSeedsByKey;

    // The retired keys come from the stored records, and from a previous secret that is still accepted. A secret with
    // the same sealing key as the current one is not retired.
    const sealingKeys = this.secrets.map(sealingKeyOf);
    const currentKey = sealingKeys[0] as Buffer;
    const previousSecrets = this.secrets.filter((_, i) => !currentKey.equals(sealingKeys[i] as Buffer));
    const storedPairs = openAll(this.sealed, sealingKeys).flatMap(([, pairs]) => pairs);
    this.#retiredSeedsByKey = seedsByKey([...previousSecrets.flatMap(pairsOf), ...storedPairs]);
    return this.#retiredSeedsByKey;
  }
}

/**
 * Returns a key pair for each spelling of the nodes' secret, because the public key in a user's secret derives from the
 * spelling of the operator who added that user.
 */
function pairsOf(secret: Secret): KeyPair[] {
  return spellingsOf(secretOfNodes(secret)).map((each) => [publicKeyOfNodes(each), signingSeedOf(each)]);
}

function seedsByKey(pairs: readonly KeyPair[]): Map<string, Uint8Array> {
  return new Map(pairs.map(([publicKey, seed]) => [hex(publicKey), seed]));
}

/** The nonce derives from the content, so that all nodes make the same record, and the cluster stores it once. */
function seal(key: Uint8Array, content: RetiredKeys): Uint8Array {
  const plain = encode(content);
  const nonce = createHmac("sha256", key).update(plain).digest().subarray(0, NONCE_BYTES);
  const cipher = createCipheriv(CIPHER, key, nonce);
  const body = Buffer.concat([cipher.update(plain), cipher.final()]);
  return new Uint8Array(Buffer.concat([nonce, cipher.getAuthTag(), body]));
}

/** Returns null if the record was sealed under another key. */
function open(key: Uint8Array, record: Uint8Array): RetiredKeys | null {
  const bodyAt = NONCE_BYTES + TAG_BYTES;
  try {
    const decipher = createDecipheriv(CIPHER, key, record.subarray(0, NONCE_BYTES), { authTagLength: TAG_BYTES });
    decipher.setAuthTag(record.subarray(NONCE_BYTES, bodyAt));
    return decode(Buffer.concat([decipher.update(record.subarray(bodyAt)), decipher.final()])) as RetiredKeys;
  } catch {
    return null;
  }
}

/**
 * Opens every record that the sealing keys `first` lead to. Each opened record yields an earlier sealing key, which is
 * then tried on the remaining records, newest first.
 */
function openAll(sealed: readonly Uint8Array[], first: readonly Uint8Array[]): RetiredKeys[] {
  const keys = [...first];
  const opened: RetiredKeys[] = [];
  const unopened = new Set(sealed.toReversed());
  // `keys` is a work list: the loop also visits the keys that are appended while it runs.
  for (const key of keys) {
    for (const record of unopened) {
      const content = open(key, record);
      if (content === null) continue;
      unopened.delete(record);
      opened.push(content);
      keys.push(content[0]);
    }
  }
  return opened;
}
