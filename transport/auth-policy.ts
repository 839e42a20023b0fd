import type { X509Certificate } from "node:crypto";

import type { Caller } from "../labrpc/index.js";
import { credentialForUser, noCredential, secretOfClients, secretOfNodes, sharedSecret } from "./credentials.js";
import type { Credential, Secret } from "./credentials.js";
import { RefusedError } from "./errors.js";
import type { Hello } from "./handshake.js";

export interface User {
  readonly role: "operator" | "client";
  /** The public half of its secret; null where a certificate is all that it has. */
  readonly verifier: Uint8Array | null;
}

/** The users of a cluster, as a node knows them at this moment. */
export interface Users {
  find(name: string): User | undefined;
  /** False while `find` may be out of date. Users are then told to try again. Default: true. */
  isCurrent?(): boolean;
}

/** Callers that prove to belong to the cluster, but have no name of their own, are this user. */
export const DEFAULT_USER = "default";
const ANYBODY: Users = { find: (name) => (name === DEFAULT_USER ? { role: "client", verifier: null } : undefined) };

/** What a server knows about who may call it. */
export interface AuthPolicy {
  readonly secret: Secret | undefined;
  /** The ids of the other nodes; undefined: any. */
  readonly members?: readonly string[] | undefined;
  /** Default: whoever belongs to the cluster is a client. */
  readonly users?: Users | undefined;
}

/** One way in: what must be proven, and who the caller is then. */
export interface AuthMethod {
  readonly credential: Credential;
  /** An error if a caller with this credential is not served. */
  readonly caller: Omit<Caller, "address"> | RefusedError;
}

/** Whoever knows the secret of the nodes, or has the certificate of one, may do everything. */
const OWNER = { role: "operator", name: "" } as const;

/**
 * The ways in for a caller, as its hello and its certificate claim them.
 * @throws RefusedError where there is none.
 */
export function authMethodsFor(
  hello: Hello,
  guests: AuthPolicy,
  certificate: X509Certificate | undefined,
): AuthMethod[] {
  const { secret, members } = guests;
  const { role, name, proving } = hello;
  if (role === "peer") {
    if (members?.includes(name) === false) throw new RefusedError("node", `there is no node "${name}" in this cluster`);
    if (certificate !== undefined && !namesNode(certificate, name)) {
      throw new RefusedError("auth", `the caller's certificate does not name node "${name}"; give that name to it`);
    }
    const credential = secret === undefined ? noCredential : sharedSecret(secretOfNodes(secret));
    return [{ credential, caller: { role: "node", name } }];
  }
  if (proving === "user" && secret !== undefined) {
    if (guests.users?.isCurrent?.() === false) throw notCurrent();
    const user = guests.users?.find(name);
    if (user?.verifier) {
      return [{ credential: credentialForUser(secret, user.verifier), caller: { role: user.role, name } }];
    }
    throw new RefusedError("auth", `there is no user "${name}" with a secret; an operator can add it: kvraft user add`);
  }
  if (secret === undefined) {
    const isOwner = certificate === undefined || members?.some((id) => namesNode(certificate, id)) === true;
    return [{ credential: noCredential, caller: isOwner ? OWNER : nameless(guests, certificate) }];
  }
  const entrances: AuthMethod[] = [{ credential: sharedSecret(secretOfNodes(secret)), caller: OWNER }];
  if (secretOfClients(secret) !== secretOfNodes(secret)) {
    entrances.push({ credential: sharedSecret(secretOfClients(secret)), caller: nameless(guests, certificate) });
  }
  return entrances;
}

/** The user whom the certificate names, or else the one for everybody. */
function nameless({ users = ANYBODY }: AuthPolicy, certificate: X509Certificate | undefined): AuthMethod["caller"] {
  if (users.isCurrent?.() === false) return notCurrent();
  for (const name of [...(certificate === undefined ? [] : namesIn(certificate)), DEFAULT_USER]) {
    const user = users.find(name);
    if (user !== undefined) return { role: user.role, name };
  }
  return new RefusedError(
    "auth",
    "this cluster serves users with a name only; ask an operator for a secret of your own",
  );
}

function notCurrent(): RefusedError {
  return new RefusedError(
    "busy",
    "this node has not caught up with the cluster's users, which takes a majority; try again",
  );
}

const namesNode = (certificate: X509Certificate, id: string): boolean =>
  certificate.checkHost(id, { wildcards: false }) !== undefined;

/** As with hosts, the common name counts only where there is no other. */
function namesIn({ subject, subjectAltName = "" }: X509Certificate): string[] {
  // Node quotes names that hold a comma: somebody wants one to look like two.
  if (subjectAltName.includes('"')) return [];
  const names = Array.from(subjectAltName.matchAll(/(?:^|, )(?:DNS|email):([^,]+)/g), ([, name]) => name as string);
  const [, common] = /^CN=(.*)$/m.exec(subject) ?? [];
  return names.length > 0 || common === undefined ? names : [common];
}
