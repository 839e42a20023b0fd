// The messages that open a connection, and their encoding. dial.ts is the caller's side, and session.ts the server's.
//
// The caller sends a hello, with its cluster, role, name and a nonce. The server answers with a challenge, which has
// its own nonce. The caller sends a proof of its secret over both messages, and the server's welcome has a proof too.
// Either side can send a refusal instead.
//
// Each message is an array. A later release may append fields. An optional field at the end is left out if it has
// no value. Brackets mark the optional fields:
//
//   hello        "kvraft", minVersion, clusterId, role, name, expectNodeId, proving, maxFrameBytes, nonce, engine,
//                maxVersion, and then, depending on the caller:
//     client     [nodesKey or null, [clusterIdentity]]
//     peer       [instanceId, advertised, [clusterIdentity]]
//     forwarder  its client's role, name, address and verifier, and then the fields of a peer
//   challenge    "kvraft", minVersion, clusterId, nodeId, proving, nonce, maxVersion, [instanceId, [clusterIdentity]]
//   welcome      proof, an empty array, advertised, maxFrameBytes, idleMs, [bootId]
//   refusal      reason, message, [detail]

import { encode, isCount, randomBytes, type Runtime } from "../runtime/index.js";
import { PROOF_KINDS, type Proving, type Side } from "./auth/credentials.js";
import { decodeSent, FrameError, RefusedError, type RefusalReason } from "./errors.js";
import type { InstanceId } from "./instance.js";
import { clip, describeValue } from "./text.js";

/**
 * Each side names the range of protocol versions that it speaks, and the connection uses the highest common one. The
 * proofs cover the exact bytes of both messages, so an attacker cannot force an older version.
 *
 * Version 7 has the messages of version 6. It tells release 0.14.0 from earlier ones, which could get wrong results.
 */
export const PROTOCOL_VERSION = 7;
export const MIN_PROTOCOL_VERSION = 7;
const MAGIC = "kvraft";
/** The prefix of the handshake bytes that both sides sign or HMAC. It is the same in every protocol version. */
const PROOF_LABEL = "kvraft 4";
const NONCE_BYTES = 32;
const MAX_NAME_LENGTH = 256;
const MAX_QUOTED_LENGTH = 60;

/** @inline */
export type Role = "peer" | "client";
/** The role in the hello of a node that forwards a client's requests. The connection gets that client's permissions. */
const FORWARDER = "forwarder";

/** The client for which a node forwards requests, as that node authenticated it. */
export interface ClaimedCaller {
  readonly role: "operator" | "client";
  readonly name: string;
  readonly address: string;
  /**
   * The public key of the user's secret at the time of authentication, or null if there is none. It shows whether the
   * secret has been replaced since.
   */
  readonly verifier: Uint8Array | null;
}

/** The first handshake message, from caller to server. */
export interface Hello {
  readonly clusterId: string;
  readonly role: Role;
  /** The caller's node id or user name, or "" for an anonymous client. */
  readonly name: string;
  /** The node id that the server must have, or "" to accept any. */
  readonly expectNodeId: string;
  /** The credential that the caller will prove: nothing, a shared secret, or a user's own secret. */
  readonly proving: Proving;
  /** The largest reply that the caller accepts. */
  readonly maxFrameBytes: number;
  readonly nonce: Uint8Array;
  /** A peer's consensus algorithm. */
  readonly engine: string;
  /** Set by a peer that opens this connection for a client. */
  readonly onBehalfOf?: ClaimedCaller | undefined;
  /**
   * The public key that all nodes share, as the calling user knows it. The node must sign its proof with the matching
   * private key (auth/signing-keys.ts).
   */
  readonly nodesKey?: Uint8Array | undefined;
  /** A peer's instance id, which tells a restored cluster from the original; see instance.ts. */
  readonly instanceId?: InstanceId | undefined;
  /** The identity of the cluster that the caller belongs to, or that a client has chosen. */
  readonly clusterIdentity?: string | null | undefined;
  /** The "host:port" of a peer, so that a node that does not know it yet can call back. */
  readonly advertised?: string | undefined;
  /** The protocol version of the connection. Set by `decodeHello`. */
  readonly protocol?: number;
}

/**
 * A server at its connection limit keeps a few more connections in reserve for operators. A hello asks for one of them
 * with this frame id, in place of the usual 0.
 */
export const RESERVE_HELLO_ID = 1;

/** The server's response to a hello. */
export interface Challenge {
  readonly clusterId: string;
  readonly nodeId: string;
  /** "secret" if the server requires a secret, shared or per-user; otherwise "none". */
  readonly proving: Proving;
  readonly nonce: Uint8Array;
  readonly instanceId?: InstanceId | undefined;
  readonly clusterIdentity?: string | null | undefined;
  /** The protocol version of the connection. Set by `decodeChallenge`. */
  readonly protocol?: number;
}

/** The last handshake message, in which the server accepts the caller and proves its own identity. */
export interface Welcome {
  readonly proof: Uint8Array;
  /** The "host:port" at which others should call this node, or "" if it is unknown. */
  readonly advertised: string;
  /** The largest request that the server accepts. */
  readonly maxFrameBytes: number;
  /** The server closes a connection that is silent for this long. */
  readonly idleMs: number;
  /** A random name of this run of the node. Only a node that lists the members and forwards requests has one. */
  readonly bootId?: string | undefined;
}

export function makeNonce(runtime: Runtime): Uint8Array {
  return randomBytes(runtime, NONCE_BYTES);
}

/**
 * Returns the bytes that both sides sign or HMAC: the exact hello and challenge, with a length that marks their
 * boundary.
 */
export function transcript(hello: Uint8Array, challenge: Uint8Array): Uint8Array {
  return Buffer.concat([Buffer.from(`${PROOF_LABEL} ${hello.length}\n`), hello, challenge]);
}

/** A message whose optional fields are still being added. */
type Writable<T> = { -readonly [K in keyof T]: T[K] };

/** The number of fields with which a forwarder names its client: role, name, address and verifier. */
const CLAIM_FIELDS = 4;
/** The number of fields that only a node sends: `instanceId` and `advertised`. */
const PEER_FIELDS = 2;
/** The positions in a hello. The fields from `extra` on depend on the caller; see the top of this file. */
const HelloAt = {
  minVersion: 1,
  clusterId: 2,
  role: 3,
  name: 4,
  expectNodeId: 5,
  proving: 6,
  maxFrameBytes: 7,
  nonce: 8,
  engine: 9,
  maxVersion: 10,
  extra: 11,
} as const;

export function encodeHello(hello: Hello): Uint8Array {
  const { clusterId, name, expectNodeId, proving, maxFrameBytes, nonce, engine } = hello;
  const role = hello.onBehalfOf === undefined ? hello.role : FORWARDER;
  return encode([
    MAGIC,
    MIN_PROTOCOL_VERSION,
    clusterId,
    role,
    name,
    expectNodeId,
    proving,
    maxFrameBytes,
    nonce,
    engine,
    PROTOCOL_VERSION,
    ...extraFieldsOf(hello),
  ]);
}

/** Returns the fields that depend on the caller. An empty field is sent only if a later one must keep its position. */
function extraFieldsOf(hello: Hello): unknown[] {
  const { onBehalfOf, nodesKey = null, instanceId = null, advertised = "", clusterIdentity = null } = hello;
  const hasIdentity = clusterIdentity !== null;
  const fields: unknown[] = [];

  if (onBehalfOf !== undefined) fields.push(onBehalfOf.role, onBehalfOf.name, onBehalfOf.address, onBehalfOf.verifier);
  if (hello.role === "peer") {
    if (instanceId !== null || advertised !== "" || hasIdentity) fields.push(instanceId, advertised);
  } else if (onBehalfOf === undefined) {
    if (nodesKey !== null || hasIdentity) fields.push(nodesKey);
  }
  if (hasIdentity) fields.push(clusterIdentity);
  return fields;
}

/** @throws FrameError if the body is not a hello; RefusedError for an unsupported version or an unknown role. */
export function decodeHello(body: Uint8Array): Hello {
  const fields = decodeFields("hello", body);
  if (fields[0] !== MAGIC) throw new FrameError("the caller does not speak this protocol");
  const protocol = negotiate("the caller", fields[HelloAt.minVersion], fields[HelloAt.maxVersion]);

  const isForwarder = fields[HelloAt.role] === FORWARDER;
  const role = isForwarder ? "peer" : fields[HelloAt.role];
  if (role !== "peer" && role !== "client") {
    throw new RefusedError(
      "role",
      `the role must be "peer" or "client", not ${describeValue(role, MAX_QUOTED_LENGTH)}`,
    );
  }

  const hello: Writable<Hello> = {
    clusterId: stringAt(fields, HelloAt.clusterId),
    role,
    name: stringAt(fields, HelloAt.name),
    expectNodeId: stringAt(fields, HelloAt.expectNodeId),
    proving: provingAt(fields, HelloAt.proving),
    maxFrameBytes: positiveAt(fields, HelloAt.maxFrameBytes),
    nonce: nonceAt(fields, HelloAt.nonce),
    engine: stringAt(fields, HelloAt.engine),
    protocol,
  };

  // The extra fields begin with a user's `nodesKey`, or with the client of a forwarder.
  const nodesKey = fields[HelloAt.extra];
  if (nodesKey instanceof Uint8Array) hello.nodesKey = nodesKey;
  if (isForwarder) hello.onBehalfOf = claimAt(fields, HelloAt.extra);

  const peerFieldsAt = HelloAt.extra + (isForwarder ? CLAIM_FIELDS : 0);
  if (role === "peer" && fields.length > peerFieldsAt) {
    hello.instanceId = fields[peerFieldsAt] === null ? null : stringAt(fields, peerFieldsAt);
    hello.advertised = stringAt(fields, peerFieldsAt + 1);
  }

  // A node's identity follows its `advertised`, and a client's follows its `nodesKey`.
  const identityAt = role === "peer" ? peerFieldsAt + PEER_FIELDS : HelloAt.extra + 1;
  if (fields.length > identityAt) hello.clusterIdentity = stringAt(fields, identityAt);
  return hello;
}

function claimAt(fields: readonly unknown[], at: number): ClaimedCaller {
  const [role, , , verifier] = fields.slice(at);
  if ((role !== "operator" && role !== "client") || !(verifier === null || verifier instanceof Uint8Array)) {
    throw new FrameError("a forwarding node must name an operator or a client");
  }
  return { role, name: stringAt(fields, at + 1), address: stringAt(fields, at + 2), verifier };
}

const ChallengeAt = {
  minVersion: 1,
  clusterId: 2,
  nodeId: 3,
  proving: 4,
  nonce: 5,
  maxVersion: 6,
  instanceId: 7,
  clusterIdentity: 8,
} as const;

export function encodeChallenge(challenge: Challenge): Uint8Array {
  const { clusterId, nodeId, proving, nonce, instanceId = null, clusterIdentity = null } = challenge;
  const hasIdentity = clusterIdentity !== null;
  const fields: unknown[] = [MAGIC, MIN_PROTOCOL_VERSION, clusterId, nodeId, proving, nonce, PROTOCOL_VERSION];
  // A null instance id is left out, unless the identity follows it and must keep its position.
  if (instanceId !== null || hasIdentity) fields.push(instanceId);
  if (hasIdentity) fields.push(clusterIdentity);
  return encode(fields);
}

/** @throws FrameError if the body is not a challenge; RefusedError for an unsupported version. */
export function decodeChallenge(body: Uint8Array): Challenge {
  const fields = decodeFields("challenge", body);
  if (fields[0] !== MAGIC) throw new FrameError("the server does not speak this protocol");
  const challenge: Writable<Challenge> = {
    protocol: negotiate("the server", fields[ChallengeAt.minVersion], fields[ChallengeAt.maxVersion]),
    clusterId: stringAt(fields, ChallengeAt.clusterId),
    nodeId: stringAt(fields, ChallengeAt.nodeId),
    proving: provingAt(fields, ChallengeAt.proving),
    nonce: nonceAt(fields, ChallengeAt.nonce),
  };

  // The instance id may be missing or null. Both mean a cluster that was never restored.
  const instanceId = fields[ChallengeAt.instanceId] ?? null;
  if (instanceId !== null) challenge.instanceId = stringAt(fields, ChallengeAt.instanceId);
  if (fields.length > ChallengeAt.clusterIdentity) {
    challenge.clusterIdentity = stringAt(fields, ChallengeAt.clusterIdentity);
  }
  return challenge;
}

const WelcomeAt = { proof: 0, advertised: 2, maxFrameBytes: 3, idleMs: 4, bootId: 5 } as const;

export function encodeWelcome(welcome: Welcome): Uint8Array {
  const { proof, advertised, maxFrameBytes, idleMs, bootId } = welcome;
  // The empty list in the welcome message is unused. It keeps the later fields where release 0.14.0 expects them.
  const fields: unknown[] = [proof, [], advertised, maxFrameBytes, idleMs];
  if (bootId !== undefined) fields.push(bootId);
  return encode(fields);
}

/** @throws FrameError if the body is not a welcome. */
export function decodeWelcome(body: Uint8Array): Welcome {
  const fields = decodeFields("welcome", body);
  const proof = fields[WelcomeAt.proof];
  if (!(proof instanceof Uint8Array)) throw new FrameError("a welcome has no proof");
  const welcome: Writable<Welcome> = {
    proof,
    advertised: stringAt(fields, WelcomeAt.advertised),
    maxFrameBytes: positiveAt(fields, WelcomeAt.maxFrameBytes),
    idleMs: positiveAt(fields, WelcomeAt.idleMs),
  };
  if (fields.length > WelcomeAt.bootId) welcome.bootId = stringAt(fields, WelcomeAt.bootId);
  return welcome;
}

/** Returns the error message for when only `side` has a secret. */
export function onlyOneHasSecret(side: Side): string {
  return side === "called"
    ? "the called node wants a shared secret, and the caller has none; give a program its user's secret as " +
        "secretFile (--secret-file), even if it has a certificate. Only a node needs the nodes' secret"
    : "the caller has a shared secret, and the called node has none; check the address, then give that node " +
        "the nodes' secret, or connect without one if the cluster has none";
}

const REASONS: readonly string[] = [
  "version",
  "cluster",
  "role",
  "node",
  "engine",
  "auth",
  "busy",
] satisfies RefusalReason[];
const MAX_REFUSAL_LENGTH = 1000;

export function encodeRefusal({ reason, message, detail }: RefusedError): Uint8Array {
  const fields = [reason, clip(message, MAX_REFUSAL_LENGTH)];
  if (detail !== undefined) fields.push(detail);
  return encode(fields);
}

/**
 * Returns the error that the other side, named `who`, has sent. A reason that this release does not know is reported as
 * "version". The only known detail is "OTHER_IDENTITY", which says that the two clusters' random identities differ.
 */
export function decodeRefusal(body: Uint8Array, who: string): RefusedError {
  const [reason, message, detail] = decodeFields("refused", body);
  const knownReason = typeof reason === "string" && REASONS.includes(reason) ? (reason as RefusalReason) : "version";
  const text = `${who} refuses: ${describeValue(message, MAX_REFUSAL_LENGTH)}`;
  return new RefusedError(knownReason, text, detail === "OTHER_IDENTITY" ? detail : undefined);
}

/** Decodes a handshake message into its fields, which are untrusted and still need validation. */
function decodeFields(what: string, body: Uint8Array): readonly unknown[] {
  const value = decodeSent(body, `a ${what} cannot be decoded`);
  if (!Array.isArray(value)) throw new FrameError(`a ${what} must be an array`);
  return value;
}

/**
 * Returns the highest version that both sides speak. `min` and `max` are the other side's range. A side that sends no
 * `max` speaks only `min`. @throws RefusedError if there is no common version.
 */
function negotiate(who: string, min: unknown, max: unknown = min): number {
  const common = isCount(min) && isCount(max) ? Math.min(max, PROTOCOL_VERSION) : 0;
  if (common >= MIN_PROTOCOL_VERSION && common >= (min as number)) return common;

  const theirs = describeRange(min, max);
  const ours = describeRange(MIN_PROTOCOL_VERSION, PROTOCOL_VERSION);
  const advice =
    common < MIN_PROTOCOL_VERSION
      ? `upgrade ${who} to kvraft 0.14.0 or later. To upgrade older nodes, go through 0.14.0, or stop them all first`
      : "upgrade the side with the lower version";
  throw new RefusedError("version", `${who} speaks protocol version ${theirs}, the other side ${ours}; ${advice}`);
}

function describeRange(min: unknown, max: unknown): string {
  const bounds = min === max ? [min] : [min, max];
  return bounds.map((bound) => describeValue(bound, MAX_QUOTED_LENGTH)).join(" to ");
}

// Each of the following functions returns the field at position `at`, and throws a FrameError if it is invalid.

function stringAt(fields: readonly unknown[], at: number): string {
  const value = fields[at];
  if (typeof value !== "string" || value.length > MAX_NAME_LENGTH) {
    throw new FrameError(`field ${at} of a handshake must be a string of at most ${MAX_NAME_LENGTH} characters`);
  }
  return value;
}

function positiveAt(fields: readonly unknown[], at: number): number {
  const value = fields[at];
  if (typeof value !== "number" || !(value > 0)) throw new FrameError(`field ${at} of a handshake must be above 0`);
  return value;
}

function provingAt(fields: readonly unknown[], at: number): Proving {
  const value = fields[at];
  if (!PROOF_KINDS.includes(value as Proving)) throw new FrameError(`field ${at} of a handshake is unknown`);
  return value as Proving;
}

function nonceAt(fields: readonly unknown[], at: number): Uint8Array {
  const value = fields[at];
  if (!(value instanceof Uint8Array) || value.length !== NONCE_BYTES) {
    throw new FrameError(`field ${at} of a handshake must be ${NONCE_BYTES} random bytes`);
  }
  return value;
}
