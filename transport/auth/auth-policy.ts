// Decides who the caller of an incoming connection is: a node, an operator or a client. The server's side of the
// handshake (session.ts) passes in the caller's hello and certificate. It gets back the credentials that such a caller
// may prove, each with the identity that it grants.
//
//   the caller                       proves                                 and becomes
//   a node                           the nodes' secret, if there is one     that node
//   a node that forwards requests    the same                               the client that it names
//   a user                           its own secret                         that user
//   any other program                the nodes' secret                      the owner, who has every permission
//                                    the clients' shared secret             its certificate's user, or the default user
//
// In a cluster without a secret, the certificate alone decides. A shared secret is accepted in several *spellings*,
// such as with and without a line end. A user's *verifier* is the public key of its secret (credentials.ts).

import type { X509Certificate } from "node:crypto";

import type { Caller } from "../../labrpc/internal.js";
import { alternativeNamesIn, commonNamesIn, namesAnyNode, namesNode, NODE_ID, nodeIdsIn } from "./certificates.js";
import {
  nodeCredentialFor,
  noCredential,
  nodeSpellings,
  secretOfClients,
  secretOfNodes,
  sharedSecret,
  spellingsOf,
} from "./credentials.js";
import type { Credential, Secret } from "./credentials.js";
import type { Keyring } from "./keyring.js";
import { RefusedError } from "../errors.js";
import type { ClaimedCaller, Hello } from "../handshake.js";

export interface User {
  readonly role: "operator" | "client";
  /** The public key of the user's secret, or null if the user authenticates by certificate only. */
  readonly verifier: Uint8Array | null;
  /** The user's secret before the last change, which stays valid until `untilMs` of the wall clock. */
  readonly previous?: { readonly verifier: Uint8Array; readonly untilMs: number };
}

/** A node's current view of the cluster's users. */
export interface Users {
  find(name: string): User | undefined;
  /**
   * Whether a user of this name has been removed, and not added again. Its certificates are refused. Default: false.
   */
  isRemoved?(name: string): boolean;
  /** Returns false while `find` may be stale. A caller that this list refuses is then told to retry. Default: true. */
  isCurrent?(): boolean;
  /**
   * @internal Whether `isCurrent` has been true at some time since the node started. Until then, a stale list admits
   * no user. From then on, it admits the users that it knows, and the services must check `isCurrent` themselves.
   * Default: false.
   */
  wasCurrent?(): boolean;
  /**
   * @internal The encrypted signing keys of the nodes' earlier secrets; see signing-keys.ts. A change replaces the
   * array.
   */
  readonly retiredKeys?: readonly Uint8Array[];
}

/** The user name of callers that authenticate to the cluster without a name. */
export const DEFAULT_USER = "default";
const DEFAULT_USERS: Users = {
  find: (name) => (name === DEFAULT_USER ? { role: "client", verifier: null } : undefined),
};

/** @internal What a client's hello says of its part in a sharded store. Nothing proves it. */
export interface NodeClaim {
  /** Whether the client is a node of another cluster. */
  readonly isNode: boolean;
  /** The identity of the cluster that the client expects. */
  readonly clusterIdentity: string | null;
}

/** @internal Tells the certificates of nodes from others that have a numeric name. */
export interface NodeCertificates {
  /** Whether the node with this id has every right. */
  isKnown(id: string): boolean;
  /** Whether the peer with this id may make this call now. */
  mayCall(id: string, route: string): boolean;
  /** Returns null if a client whose certificate has these ids is the owner, and otherwise the reason why it is not. */
  refusalOf(ids: readonly string[], claim?: NodeClaim): RefusedError | null;
}

/** The settings from which a server decides which callers to accept. */
export interface AuthPolicy {
  readonly keyring: Keyring;
  /** Returns the wall-clock time in milliseconds. */
  readonly timeOfDay: () => number;
  /** The ids of the other nodes. If undefined, any node id is accepted. */
  readonly members?: readonly string[] | undefined;
  /**
   * Whether any numeric id is accepted as a node's, in place of `members`. Other names are refused, or a user's
   * certificate would pass for a node's.
   */
  readonly anyNodeId?: boolean | undefined;
  /** Judges the ids that `anyNodeId` accepts. By default, each has every right. */
  readonly knownNodes?: NodeCertificates | undefined;
  /** The known users. By default, every authenticated caller is a client. */
  readonly users?: Users | undefined;
}

/** One way to authenticate: the credential to verify, and the identity that it grants. */
export interface AuthMethod {
  readonly credential: Credential;
  /** The identity granted, or the error with which a caller that has this credential is refused. */
  readonly caller: Omit<Caller, "address"> | RefusedError;
}

const ADD_USER = "kvraft user add NAME --read PREFIXES --write PREFIXES";

/** The identity of a caller that holds the node secret or a node's certificate. It has every permission. */
const OWNER = { role: "operator", name: "" } as const;

/**
 * Returns the authentication methods that match a caller's hello and certificate. @throws RefusedError if none does.
 */
export function authMethodsFor(
  hello: Hello,
  authPolicy: AuthPolicy,
  certificate: X509Certificate | undefined,
): AuthMethod[] {
  if (hello.role === "peer") return nodeMethods(hello, authPolicy, certificate);

  // In a cluster without a secret, a caller with a node's certificate is the owner. So is a caller without any
  // certificate, which means that the cluster has no TLS either, and so no authentication at all.
  const { keyring } = authPolicy;
  if (keyring.secret === undefined) {
    const caller = certificate === undefined ? OWNER : identifyByCertificate(hello, authPolicy, certificate);
    return [{ credential: noCredential, caller }];
  }

  if (hello.proving === "user") return userMethods(hello, authPolicy);

  // The caller will prove a shared secret. While the secret is being changed, the previous one counts too.
  return keyring.secrets.flatMap((each) => sharedSecretMethods(each, () => identifyClient(authPolicy, certificate)));
}

/** Identifies a client of a cluster that has no secret. */
function identifyByCertificate(
  { name, clusterIdentity = null }: Hello,
  authPolicy: AuthPolicy,
  certificate: X509Certificate,
): AuthMethod["caller"] {
  if (!isNodeCertificate(certificate, authPolicy)) return identifyClient(authPolicy, certificate);

  const ids = nodeIdsIn(certificate);
  const refusal = authPolicy.knownNodes?.refusalOf(ids, { isNode: ids.includes(name), clusterIdentity }) ?? null;
  if (refusal === null) return OWNER;

  // The number is no node's. Another name in the certificate may still be a user's.
  const client = identifyClient(authPolicy, certificate);
  return client instanceof RefusedError || client.name === DEFAULT_USER ? refusal : client;
}

/** Returns the methods for a caller that says that it is a node. */
function nodeMethods(
  { name, onBehalfOf }: Hello,
  authPolicy: AuthPolicy,
  certificate: X509Certificate | undefined,
): AuthMethod[] {
  const { keyring } = authPolicy;
  const nodeName = keyring.tls?.nodeName;
  if (!isNodeId(name, authPolicy)) throw new RefusedError("node", `there is no node "${name}" in this cluster`);
  if (certificate !== undefined && !namesNode(certificate, name, nodeName)) {
    throw new RefusedError(
      "auth",
      `the caller's certificate does not name node "${name}"; issue a certificate with that name`,
    );
  }

  if (onBehalfOf !== undefined && authPolicy.knownNodes?.isKnown(name) === false) {
    throw new RefusedError(
      "busy",
      `node "${name}" cannot forward calls, because this node does not know it as a member`,
    );
  }

  const credentials =
    keyring.secret === undefined ? [noCredential] : keyring.secrets.flatMap(nodeSpellings).map(sharedSecret);
  const caller =
    onBehalfOf === undefined ? ({ role: "node", name } as const) : checkForwardedClient(onBehalfOf, authPolicy);
  return credentials.map((credential) => ({ credential, caller }));
}

function isNodeId(name: string, { anyNodeId, members }: AuthPolicy): boolean {
  if (anyNodeId) return NODE_ID.test(name);
  return members?.includes(name) ?? true;
}

function isNodeCertificate(certificate: X509Certificate, { keyring, anyNodeId, members }: AuthPolicy): boolean {
  const nodeName = keyring.tls?.nodeName;
  if (anyNodeId) return namesAnyNode(certificate, nodeName);
  return members?.some((id) => namesNode(certificate, id, nodeName)) ?? false;
}

/** Returns the methods for a caller that will prove a user's own secret, and not a shared one. */
function userMethods({ name, nodesKey }: Hello, authPolicy: AuthPolicy): AuthMethod[] {
  const { keyring, users } = authPolicy;
  if (!hasBeenCurrent(users)) throw notCurrent();
  const user = users?.find(name);
  if (!user?.verifier) {
    throw refusalOrRetry(
      users,
      `there is no user "${name}" with a secret; check the address, or ask an operator for a new secret`,
    );
  }

  // The node checks the user's proof with the user's verifier. It signs its own proof with the key that the user
  // expects (`nodesKey`), which may derive from an earlier secret of the nodes.
  const keys = keyring.signingKeys(users?.retiredKeys);
  return verifiersOf(user, authPolicy.timeOfDay()).map((verifier) => ({
    credential: nodeCredentialFor(() => keys.privateKeyFor(nodesKey), verifier),
    caller: { role: user.role, name },
  }));
}

/**
 * Returns the methods for a client that proves a shared secret. The nodes' secret makes it the owner. If the clients
 * have a separate secret, that one grants the identity that `identify` returns.
 */
function sharedSecretMethods(secret: Secret, identify: () => AuthMethod["caller"]): AuthMethod[] {
  const methods = nodeSpellings(secret).map((each): AuthMethod => ({ credential: sharedSecret(each), caller: OWNER }));
  if (secretOfClients(secret) !== secretOfNodes(secret)) {
    const caller = identify();
    for (const each of spellingsOf(secretOfClients(secret))) methods.push({ credential: sharedSecret(each), caller });
  }
  return methods;
}

/** Returns the public keys of the secrets that a user may have at this wall-clock time. */
export function verifiersOf(user: User | undefined, timeMs: number): Uint8Array[] {
  if (!user?.verifier) return [];
  const { verifier, previous } = user;
  return previous !== undefined && timeMs < previous.untilMs ? [verifier, previous.verifier] : [verifier];
}

/** Identifies a client by its certificate, if it has one. This is for clients that prove no secret of their own. */
function identifyClient(
  { users = DEFAULT_USERS }: AuthPolicy,
  certificate: X509Certificate | undefined,
): AuthMethod["caller"] {
  if (!hasBeenCurrent(users)) return notCurrent();
  const clientOrReason = clientOf(users, clientNamesOf(certificate));
  if (typeof clientOrReason === "string") return refusalOrRetry(users, clientOrReason);
  return { role: clientOrReason.user.role, name: clientOrReason.name };
}

/** Returns the names in a certificate that may be a user's. Unlike for a node, every common name counts. */
export function clientNamesOf(certificate: X509Certificate | undefined): string[] {
  if (certificate === undefined) return [];
  const names = [...alternativeNamesIn(certificate), ...commonNamesIn(certificate)];
  return [...new Set(names)].filter((name) => name !== DEFAULT_USER);
}

/**
 * Returns the user that the `names` in a caller's certificate stand for, or a message that says why the caller is
 * refused. At most one of the names may be a user's, and none a removed user's. If none is a user's, the caller is the
 * default user.
 */
export function clientOf<U extends User>(
  users: Pick<Users, "isRemoved"> & { find(name: string): U | undefined },
  names: readonly string[],
): { readonly name: string; readonly user: U } | string {
  const removed = names.find((each) => users.isRemoved?.(each));
  if (removed !== undefined) {
    return `the certificate names user "${removed}", which was removed; an operator can add it again: ${ADD_USER}`;
  }

  const [name = DEFAULT_USER, other] = names.filter((each) => users.find(each) !== undefined);
  if (other !== undefined) {
    return `the certificate names several users, "${name}" and "${other}"; issue a certificate that names only one`;
  }

  const user = users.find(name);
  return user ? { name, user } : "this cluster accepts only named users; ask an operator for a user secret";
}

// A node that forwards a client's requests (forwarder.ts) names that client in its hello. It makes this claim with
// `claimFor`, and the node that it calls checks the claim with `checkForwardedClient`.

/** Returns the claim for a caller that this node has just authenticated, or null if the caller is a node. */
export function claimFor({ role, name, address = "" }: Caller, { users }: AuthPolicy): ClaimedCaller | null {
  return role === "node" ? null : { role, name, address, verifier: users?.find(name)?.verifier ?? null };
}

/** Checks a forwarded identity against this node's users, because the forwarding node may have missed a change. */
function checkForwardedClient(
  { role, name, verifier }: ClaimedCaller,
  { users = DEFAULT_USERS }: AuthPolicy,
): AuthMethod["caller"] {
  // The owner has no name, and is not in the list of users.
  if (name === "") return { role, name };
  if (!hasBeenCurrent(users)) return notCurrent();

  const user = users.find(name);
  const none = new Uint8Array(0);
  if (user?.role === role && Buffer.compare(user.verifier ?? none, verifier ?? none) === 0) return { role, name };
  return refusalOrRetry(users, `user "${name}" was changed or removed after the forwarding node authenticated it`);
}

/** Whether the list of users is up to date. A list without `isCurrent` always is. */
export function isCurrent(users: Users | undefined): boolean {
  return users?.isCurrent?.() !== false;
}

/**
 * Whether the list of users is current, or was at some time since the node started. Only then may the node authenticate
 * callers by it.
 */
function hasBeenCurrent(users: Users | undefined): boolean {
  return users?.wasCurrent?.() === true || isCurrent(users);
}

/**
 * Returns the error for a caller that the list of users does not admit. If the list may be stale, the error tells the
 * caller to try again, in place of `message`.
 */
export function refusalOrRetry(users: Users | undefined, message: string): RefusedError {
  return isCurrent(users) ? new RefusedError("auth", message) : notCurrent();
}

function notCurrent(): RefusedError {
  return new RefusedError(
    "busy",
    "this node has not caught up with the cluster's users, which takes a majority; try again",
  );
}
