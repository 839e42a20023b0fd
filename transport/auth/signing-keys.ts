// The keys with which a node proves to a user that it is a node.
//
// A user's secret holds one public key of the nodes, which derives from the nodes' secret at the time when the user got
// it. So that users outlive a change of that secret, the cluster stores the retired private keys, sealed (AES-256-GCM)
// under the new secret. Each sealed record also holds the sealing key of the retired secret, which opens the records of
// earlier changes.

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
const sealingKeyOf = (secret: Secret): Buffer => deriveKey(secret, "sealing retired signing keys");

/** An immutable view of the keys. Deriving one takes a millisecond, so all but the usual one are derived on demand. */
export class SigningKeys {
  /** The accepted secrets, the current one first. */
  readonly secrets: readonly Secret[];
  readonly sealed: readonly Uint8Array[];
  #publicKey: Uint8Array | undefined;
  #current: ReadonlyMap<string, Uint8Array> | undefined;
  #retired: ReadonlyMap<string, Uint8Array> | undefined;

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
    return (
      this.has(other.publicKey) && [...other.#retiredSeeds().keys()].every((key) => this.has(Buffer.from(key, "hex")))
    );
  }

  /**
   * Returns the private key for a user that expects this public key. Users of release 0.1.0 name none, and get the
   * current one.
   */
  privateKeyFor(expected: Uint8Array | undefined): KeyObject {
    return signingKeyOf((expected && this.#seedOf(expected)) ?? signingSeedOf(this.#secret));
  }

  /** Returns the record that the cluster must store before the previous secret is dropped, or null if it needs none. */
  missingRecord(): Uint8Array | null {
    const [, previous] = this.secrets;
    if (previous === undefined) return null;
    const key = sealingKeyOf(this.#secret);
    const retiredKey = sealingKeyOf(previous);
    const isCovered = (known: Uint8Array): boolean => Buffer.compare(known, retiredKey) === 0;
    if (isCovered(key) || openAll(this.sealed, [key]).some(([known]) => isCovered(known))) return null;
    return seal(key, [retiredKey, pairsOf(previous)]);
  }

  get #secret(): Secret {
    return this.secrets[0] as Secret;
  }

  #seedOf(publicKey: Uint8Array): Uint8Array | undefined {
    return this.#currentSeedOf(publicKey) ?? this.#retiredSeeds().get(hex(publicKey));
  }

  #currentSeedOf(publicKey: Uint8Array): Uint8Array | undefined {
    if (Buffer.compare(publicKey, this.publicKey) === 0) return signingSeedOf(this.#secret);
    this.#current ??= seedsByKey(pairsOf(this.#secret));
    return this.#current.get(hex(publicKey));
  }

  #retiredSeeds(): ReadonlyMap<string, Uint8Array> {
    if (this.#retired !== undefined) return this.#retired;
    const keys = this.secrets.map(sealingKeyOf);
    const others = this.secrets.filter((_, i) => !keys[i]!.equals(keys[0]!));
    const opened = openAll(this.sealed, keys).flatMap(([, pairs]) => pairs);
    return (this.#retired = seedsByKey([...others.flatMap(pairsOf), ...opened]));
  }
}

/** The key in a user's secret depends on how the operator who added the user spelled the nodes' secret. */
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
 * Opens the records that these keys lead to. The newest record comes first, so one pass usually opens the whole chain.
 */
function openAll(sealed: readonly Uint8Array[], first: readonly Uint8Array[]): RetiredKeys[] {
  const keys = [...first];
  const opened: RetiredKeys[] = [];
  const left = new Set(sealed.toReversed());
  for (const key of keys) {
    for (const record of left) {
      const content = open(key, record);
      if (content === null) continue;
      left.delete(record);
      opened.push(content);
      keys.push(content[0]);
    }
  }
  return opened;
}
