// The cryptography with which the two sides of a handshake prove who they are. With a shared secret, each sends an HMAC
// of the handshake. With a user's own secret, each sends an Ed25519 signature, so the nodes store only the user's
// public key, called its verifier. This file also generates and parses users' secrets.

import {
  createHmac,
  createPrivateKey,
  createPublicKey,
  sign,
  timingSafeEqual,
  verify,
  type KeyObject,
} from "node:crypto";

import { InvalidArgumentError, isBytes, randomBytes, type Runtime } from "../../runtime/index.js";

/**
 * One secret for nodes and clients, or separate ones so that a client cannot impersonate a node.
 * @inline
 */
export type Secret = string | Uint8Array | { readonly peer: string | Uint8Array; readonly client: string | Uint8Array };

/** What a caller proves in the handshake: nothing, that it knows a shared secret, or that it knows a user's own. */
export const PROOF_KINDS = ["none", "secret", "user"] as const;
export type Proving = (typeof PROOF_KINDS)[number];

/** Which side of a handshake a proof comes from. */
export type Side = "caller" | "called";

/**
 * Creates one side's proof in a challenge-response handshake, and verifies the other side's. A proof covers `text`,
 * which contains both nonces, both names and the role, so it cannot be replayed in another handshake or for another
 * role.
 */
export interface Credential {
  readonly proving: Proving;
  /** The name of a user that has its own secret. */
  readonly name?: string;
  /** The public key with which a user verifies the nodes. */
  readonly nodesKey?: Uint8Array;
  prove(side: Side, text: Uint8Array): Uint8Array;
  check(side: Side, text: Uint8Array, proof: Uint8Array): boolean;
}

const NOTHING: Uint8Array = new Uint8Array(0);

/** The credential used when no secret is configured. */
export const noCredential: Credential = {
  proving: "none",
  prove: () => NOTHING,
  check: (_side, _text, proof) => proof.length === 0,
};

/** Authenticates both sides with an HMAC of the shared `secret`, which is never sent. */
export function sharedSecret(secret: string | Uint8Array): Credential {
  const prove = (side: Side, text: Uint8Array): Uint8Array =>
    createHmac("sha256", secret).update(`${side}\n`).update(text).digest();
  return {
    proving: "secret",
    prove,
    check: (side, text, proof) => {
      const expected = prove(side, text);
      return proof.length === expected.length && timingSafeEqual(proof, expected);
    },
  };
}

/** Authenticates with Ed25519 signatures: each side has its own private key and the other's public key. */
function keyPair(own: () => KeyObject, theirs: KeyObject): Credential {
  const signed = (side: Side, text: Uint8Array): Buffer => Buffer.concat([Buffer.from(`${side}\n`), text]);
  return {
    proving: "user",
    prove: (side, text) => sign(null, signed(side, text), own()),
    check: (side, text, proof) => verify(null, signed(side, text), theirs, proof),
  };
}

// ---- Ed25519 keys ---------------------------------------------------------------------------------------------------

/** The size of a seed, which is the raw form of a private key. */
const SEED_BYTES = 32;
/** The DER prefix that turns a seed into PKCS #8, a format that Node can import without knowing the public key. */
const PKCS8_PREFIX = Buffer.from("302e020100300506032b657004220420", "hex");

const privateKey = (seed: Uint8Array): KeyObject =>
  createPrivateKey({ key: Buffer.concat([PKCS8_PREFIX, seed]), format: "der", type: "pkcs8" });
const publicKey = (bytes: Uint8Array): KeyObject =>
  createPublicKey({ key: { kty: "OKP", crv: "Ed25519", x: Buffer.from(bytes).toString("base64url") }, format: "jwk" });
const publicBytes = (key: KeyObject): Uint8Array =>
  new Uint8Array(Buffer.from(createPublicKey(key).export({ format: "jwk" }).x as string, "base64url"));

/**
 * Caches the last result of `signingKeyOf`. Every login of a user needs the nodes' signing key twice, and importing a
 * private key takes most of a millisecond.
 */
let cachedSigningKey: { readonly seed: Uint8Array; readonly key: KeyObject } | undefined;

/** Derives the seed of the signing key that all nodes share from the node secret. */
export const signingSeedOf = (secret: Secret): Uint8Array =>
  createHmac("sha256", secretOfNodes(secret)).update("the nodes' signing key").digest();

export function signingKeyOf(seed: Uint8Array): KeyObject {
  if (cachedSigningKey === undefined || !timingSafeEqual(cachedSigningKey.seed, seed)) {
    cachedSigningKey = { seed, key: privateKey(seed) };
  }
  return cachedSigningKey.key;
}

// ---- shared secrets -------------------------------------------------------------------------------------------------

export const secretOfNodes = (secret: Secret): string | Uint8Array =>
  typeof secret === "string" || isBytes(secret) ? secret : secret.peer;

export const secretOfClients = (secret: Secret): string | Uint8Array =>
  typeof secret === "string" || isBytes(secret) ? secret : secret.client;

export function isSameSecret(one: Secret, other: Secret): boolean {
  if (one === other) return true;
  return [secretOfNodes, secretOfClients].every((part) => Buffer.from(part(one)).equals(Buffer.from(part(other))));
}

const MIN_SECRET_BYTES = 16;

/** @throws InvalidArgumentError if a secret is too short. */
export function checkSecret(secret: Secret): void {
  for (const one of [secretOfNodes(secret), secretOfClients(secret)]) {
    if ((typeof one === "string" || isBytes(one)) && Buffer.byteLength(one) >= MIN_SECRET_BYTES) continue;
    throw new InvalidArgumentError(
      `a secret must have at least ${MIN_SECRET_BYTES} bytes, or it can be guessed; make one with: openssl rand -hex 32`,
    );
  }
}

/**
 * Returns the spellings of a secret: the variants that a node accepts as the same secret. They are the secret as given,
 * and with or without a line end. They arise because a secret keeps its line end in an environment variable but not in
 * a file.
 *
 * A caller does not normalize its secret, because users' secrets
 * derive from it.
 */
export function spellingsOf(secret: string | Uint8Array): (string | Uint8Array)[] {
  if (typeof secret !== "string") return [secret];
  const line = lineOf(secret);
  const distinct = new Set([secret, line, `${line}\n`, `${line}\r\n`, `${line}\r`]);
  return [...distinct];
}

/**
 * Returns the spellings of the node secret that grant a node's rights. Normally all do. But a separate client secret
 * may share a spelling with it, as "abc\n" does with "abc". Then only the node secret exactly as given counts, so that
 * a client cannot pass for a node.
 */
export function nodeSpellings(secret: Secret): (string | Uint8Array)[] {
  const ofNodes = secretOfNodes(secret);
  const ofClients = secretOfClients(secret);
  const spellings = spellingsOf(ofNodes);
  const hasSeparateSecrets = ofNodes !== ofClients;
  if (!hasSeparateSecrets) return spellings;

  const isAmbiguous = spellingsOf(ofClients).some((each) => spellings.includes(each));
  return isAmbiguous ? [ofNodes] : spellings;
}

/** Returns the text that all spellings of a secret have in common. */
export function lineOf(secret: string): string {
  return secret.replace(/[\r\n]+$/, "");
}

// ---- users' secrets -------------------------------------------------------------------------------------------------

/** The parts of a user's secret. */
export interface UserSecret {
  readonly name: string;
  /** The seed of the user's private key. */
  readonly seed: Uint8Array;
  /** The nodes' public key, with which the user verifies that a server is a real node. */
  readonly nodes: Uint8Array;
}

/**
 * Matches the text form of a `UserSecret`, "name:seed:nodes". Each of the two keys takes 43 characters of base64url.
 */
const USER_SECRET = /^([\w.@-]{1,64}):([\w-]{43}):([\w-]{43})$/;

/** Parses a user's secret. Returns null for any other kind of secret. */
export function parseUserSecret(secret: unknown): UserSecret | null {
  if (typeof secret !== "string") return null;
  const [, name, seed, nodes] = USER_SECRET.exec(secret) ?? [];
  if (name === undefined) return null;
  return { name, seed: Buffer.from(seed as string, "base64url"), nodes: Buffer.from(nodes as string, "base64url") };
}

/** Derives the verifier of a user's secret, which takes up to a millisecond. */
export const verifierOf = (seed: Uint8Array): Uint8Array => publicBytes(privateKey(seed));

/** Derives the nodes' public key, which is part of every user's secret. */
export const publicKeyOfNodes = (secret: Secret): Uint8Array => publicBytes(signingKeyOf(signingSeedOf(secret)));

function nodesKeyFrom(secret: Secret): Uint8Array {
  const user = parseUserSecret(secret);
  return user === null ? publicKeyOfNodes(secret) : user.nodes;
}

/**
 * Generates a user's secret. The nodes need to store only `verifier`.
 *
 * @param operatorSecret The secret of the operator who adds the user: the node secret, or that operator's own.
 * @param nodesKey The nodes' public key. By default it is the one that the operator's secret holds or yields.
 */
export function randomUserSecret(
  runtime: Runtime,
  name: string,
  operatorSecret: Secret,
  nodesKey = nodesKeyFrom(operatorSecret),
): { secret: string; verifier: Uint8Array } {
  const seed = randomBytes(runtime, SEED_BYTES);
  const secret = [name, Buffer.from(seed).toString("base64url"), Buffer.from(nodesKey).toString("base64url")].join(":");
  if (parseUserSecret(secret) === null) {
    throw new InvalidArgumentError(
      `"${name}" is not a valid user name; use 1 to 64 letters, digits or the characters _.@-`,
    );
  }
  return { secret, verifier: verifierOf(seed) };
}

/** Returns the credential with which a user authenticates to the nodes. */
export const userCredential = ({ name, seed, nodes }: UserSecret): Credential => ({
  ...keyPair(() => privateKey(seed), publicKey(nodes)),
  name,
  nodesKey: nodes,
});

/**
 * Returns the credential with which a node verifies a user and authenticates to that user. `signingKey` is called only
 * for a caller that has proved its identity, so that others cannot make the node derive a key.
 */
export const nodeCredentialFor = (signingKey: () => KeyObject, verifier: Uint8Array): Credential =>
  keyPair(signingKey, publicKey(verifier));

/**
 * Signs any text with a user's secret. The etcd port makes its login tokens this way. The prefix keeps the signature
 * from passing for the proof of a handshake.
 */
export const signStatement = (seed: Uint8Array, text: string): Buffer =>
  sign(null, Buffer.from(`statement\n${text}`), privateKey(seed));

export const isSignedStatement = (verifier: Uint8Array, text: string, signature: Uint8Array): boolean =>
  verify(null, Buffer.from(`statement\n${text}`), publicKey(verifier), signature);
