import {
  createHmac,
  createPrivateKey,
  createPublicKey,
  sign,
  timingSafeEqual,
  verify,
  type KeyObject,
} from "node:crypto";

import { InvalidArgumentError, randomBytes, type Runtime } from "../runtime/index.js";

/** Shared by all nodes, and perhaps by clients; or one for nodes and one for clients, which keeps these from posing as nodes. */
export type Secret = string | Uint8Array | { readonly peer: string | Uint8Array; readonly client: string | Uint8Array };

/** How a caller proves who it is, apart from TLS. "user": by a secret of its own. */
export const PROVINGS = ["none", "secret", "user"] as const;
export type Proving = (typeof PROVINGS)[number];

/** Which side of a handshake a proof comes from. */
export type Side = "caller" | "called";

/**
 * What one side of a handshake holds to prove itself with, and to check the other side's proof. A proof covers `text`, in which
 * are both nonces, both names and the role: it is worth nothing in another handshake, or for another role.
 */
export interface Credential {
  readonly proving: Proving;
  prove(side: Side, text: Uint8Array): Uint8Array;
  check(side: Side, text: Uint8Array, proof: Uint8Array): boolean;
}

const NOTHING: Uint8Array = new Uint8Array(0);

/** Where nobody asks for a secret. */
export const noCredential: Credential = {
  proving: "none",
  prove: () => NOTHING,
  check: (_side, _text, proof) => proof.length === 0,
};

/** Both sides know `secret`. It is never sent. */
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

/** Each side signs with a key of its own (Ed25519) and knows the public half of the other's. */
function keyPair(own: KeyObject, theirs: KeyObject): Credential {
  const signed = (side: Side, text: Uint8Array): Buffer => Buffer.concat([Buffer.from(`${side}\n`), text]);
  return {
    proving: "user",
    prove: (side, text) => sign(null, signed(side, text), own),
    check: (side, text, proof) => verify(null, signed(side, text), theirs, proof),
  };
}

// ---- users ------------------------------------------------------------------------------------------------------------------

const SEED_BYTES = 32;
/** What stands before the 32 bytes of a key in the formats that Node reads. */
const PRIVATE_HEAD = Buffer.from("302e020100300506032b657004220420", "hex");
const PUBLIC_HEAD = Buffer.from("302a300506032b6570032100", "hex");

const privateKey = (seed: Uint8Array): KeyObject =>
  createPrivateKey({ key: Buffer.concat([PRIVATE_HEAD, seed]), format: "der", type: "pkcs8" });
const publicKey = (bytes: Uint8Array): KeyObject =>
  createPublicKey({ key: Buffer.concat([PUBLIC_HEAD, bytes]), format: "der", type: "spki" });
const publicBytes = (key: KeyObject): Uint8Array =>
  new Uint8Array(createPublicKey(key).export({ format: "der", type: "spki" }).subarray(PUBLIC_HEAD.length));

/** The key with which all nodes sign. Whoever knows their secret has it. */
const nodesKey = (secret: Secret): KeyObject =>
  privateKey(createHmac("sha256", secretOfNodes(secret)).update("the nodes' signing key").digest());

export const secretOfNodes = (secret: Secret): string | Uint8Array =>
  typeof secret === "string" || secret instanceof Uint8Array ? secret : secret.peer;

export const secretOfClients = (secret: Secret): string | Uint8Array =>
  typeof secret === "string" || secret instanceof Uint8Array ? secret : secret.client;

/**
 * A user's secret: the name, a seed that only the user knows, and the nodes' public key, so that nobody but a node can pose as
 * one.
 */
export interface UserSecret {
  readonly name: string;
  readonly seed: Uint8Array;
  readonly nodes: Uint8Array;
}

const USER_SECRET = /^([\w.@-]{1,64}):([\w-]{43}):([\w-]{43})$/;

/** Null for any other secret. */
export function parseUserSecret(secret: unknown): UserSecret | null {
  const [, name, seed, nodes] = (typeof secret === "string" && USER_SECRET.exec(secret)) || [];
  if (name === undefined) return null;
  return { name, seed: Buffer.from(seed as string, "base64url"), nodes: Buffer.from(nodes as string, "base64url") };
}

/**
 * Draws a secret for a user. `by` is that of the nodes, or of another user. `verifier` is all that the nodes must keep of it.
 */
export function randomUserSecret(runtime: Runtime, name: string, by: Secret): { secret: string; verifier: Uint8Array } {
  const seed = randomBytes(runtime, SEED_BYTES);
  const nodes = parseUserSecret(by)?.nodes ?? publicBytes(nodesKey(by));
  const secret = [name, Buffer.from(seed).toString("base64url"), Buffer.from(nodes).toString("base64url")].join(":");
  if (parseUserSecret(secret) === null) throw new InvalidArgumentError(`"${name}" is no name for a user`);
  return { secret, verifier: publicBytes(privateKey(seed)) };
}

/** What a user holds. */
export const userCredential = ({ seed, nodes }: UserSecret): Credential => keyPair(privateKey(seed), publicKey(nodes));

/** What the nodes hold for a user. */
export const credentialForUser = (secret: Secret, verifier: Uint8Array): Credential =>
  keyPair(nodesKey(secret), publicKey(verifier));
