// Authentication on the etcd port, with the policy of the native handshake (transport/auth/auth-policy.ts).
//
// With TLS, every caller needs a certificate. If the cluster has no secret, the certificate identifies the caller.
// Otherwise the caller must also log in, and gets a token for its calls (auth-tokens.ts):
//
//   name       password            the caller becomes                                   kind of token
//   "root"     the node secret     the cluster's owner, who has every right             nodeSecret
//   its own    a user's secret     that user                                            signed
//   "default"  the client secret   the user that its certificate names, or the default  clientSecret
//
// The cluster stores no user's secret, but only its *verifier*, the public key of that secret.
//
// The settings can make a certificate or a login enough on its own (see `AuthHost`). If a caller then shows both, its
// token takes precedence over its certificate.
//
// The node's replica of the users may be stale until it is *confirmed* (confirmation.ts). Meanwhile the node accepts a
// caller whom the last confirmed users allow, and waits before it refuses a caller.

import type { X509Certificate } from "node:crypto";

import { getOrMake, Shares, timeOfDay } from "../runtime/index.js";
import { clientNamesOf, clientOf, DEFAULT_USER, nodeIdsIn, parseUserSecret, Passwords } from "../transport/index.js";
import { UserPasswords, verifiersOf, type Secret } from "../transport/index.js";
import type { AuthHost, AuthUser, AuthUsers } from "./auth-host.js";
import { isToken, nameInToken, SignedTokens, TokenKind, Tokens } from "./auth-tokens.js";
import { Confirmation } from "./confirmation.js";
import { EtcdError, etcdError, Status } from "./errors.js";
import type { AuthenticateRequest } from "./messages.js";
import type { Replica } from "./replica.js";
import { CallerRights, type Identity } from "./rights.js";
import type { AuthService, Call, Credentials, Rights } from "./rpc.js";

export type { AuthHost };

/** The name with which the holder of the node secret logs in. It is the name of etcd's administrator. */
const ROOT_USER = "root";

/**
 * A user's secret takes up to a millisecond to verify for the first time. The node verifies one secret per interval,
 * with fair queuing across addresses.
 */
const VERIFY_INTERVAL_MS = 10;
const MAX_WAITING_LOGINS = 256;

/** The kinds of token that stand for a user, and not for the owner. A token's first letter is its kind. */
const USER_TOKEN_KINDS = new Set<string | undefined>([TokenKind.clientSecret, TokenKind.signed]);

/** The owner holds the node secret, or in a cluster without a secret a node's certificate. It has every right. */
const OWNER: Identity = { user: null };

type UserSecret = NonNullable<ReturnType<typeof parseUserSecret>>;

/** One of the secrets that the nodes accept, with what derives from it. */
interface AcceptedSecret {
  readonly secret: Secret;
  readonly passwords: Passwords;
  readonly tokens: Tokens;
}

/** Why a caller is refused. The reason goes to the log only, and never holds text that the caller has chosen. */
class Refusal {
  readonly reason: string;
  /**
   * The user that the caller has tried to be, if the cluster knows that name. An unknown name is left out, because it
   * may be a misplaced password.
   */
  readonly name: string | undefined;

  constructor(reason: string, name?: string) {
    this.reason = reason;
    this.name = name;
  }
}

/** A successful login. The user is null for the owner. */
interface Grant {
  readonly user: AuthUser | null;
  readonly token: Buffer;
}

/** The two things that a caller can be denied, as the log words them. */
const LOG_IN = "log in on the etcd port";
const CALL = "call the etcd port";

const NO_CERTIFICATE =
  "kvraft: this port needs a valid client certificate of its authority; the node's log says why one was refused";
const NO_CREDENTIALS = new Refusal("the caller has neither a token nor a certificate of the port's authority");

export function authService(replica: Replica, host: AuthHost): AuthService & { close(): void } {
  const { users } = host;
  // A cluster without users has no authentication, so every caller is the owner.
  const authenticator = users === null ? null : new Authenticator(host, users, replica);
  const rightsHost = { replica, host, confirmation: authenticator?.confirmation };
  const checkCertificate = ({ certificate, address }: Credentials, what: string): void => {
    if (host.needsCertificate && certificate === undefined) {
      host.logDenial({ address }, `${what}: the caller has no certificate of the port's authority`);
      throw new EtcdError(Status.unauthenticated, NO_CERTIFICATE);
    }
  };
  return {
    authStatus: async () => {
      await replica.untilClusterIdIsKnown();
      return { header: replica.header(), enabled: authenticator !== null };
    },
    authenticate: async (request, call) => {
      checkCertificate(call.credentials, LOG_IN);
      if (authenticator === null) throw etcdError("authNotEnabled");
      const token = await authenticator.logIn(request, call);
      await replica.untilClusterIdIsKnown();
      return { header: replica.header(), token };
    },
    identify: (credentials) => {
      checkCertificate(credentials, CALL);
      const rightsOf = (identity: Identity): Rights => new CallerRights(rightsHost, identity, credentials);
      if (authenticator === null) return rightsOf(OWNER);

      const identity = authenticator.identify(credentials);
      if (identity !== undefined) return rightsOf(identity);

      // The verdict must wait until the users are confirmed, so return a function that waits (`PendingRights`).
      return (signal) => authenticator.identifyLater(credentials, signal).then(rightsOf);
    },
    close: () => authenticator?.confirmation.close(),
  };
}

interface ParsedCertificate {
  readonly isNode: boolean;
  readonly nodeIds: readonly string[];
  readonly names: string[];
}

class Authenticator {
  readonly confirmation: Confirmation;
  readonly #host: AuthHost;
  readonly #users: AuthUsers;
  readonly #replica: Replica;
  readonly #acceptedSecretsCache = new WeakMap<readonly Secret[], readonly AcceptedSecret[]>();
  readonly #userPasswords = new UserPasswords();
  readonly #signed: SignedTokens;
  /** Parsing a certificate's names is too slow for every call. */
  readonly #certificates = new WeakMap<X509Certificate, ParsedCertificate>();
  /** Each connection has its own certificate object, and its first call counts as its login. */
  readonly #loggedIn = new WeakSet<X509Certificate>();
  /**
   * Two semaphores with a share for each address. A login holds `#turn` for one interval to verify a secret, and
   * `#waiting` counts the logins that queue for it.
   */
  readonly #turn = new Shares(1);
  readonly #waiting = new Shares(MAX_WAITING_LOGINS);

  constructor(host: AuthHost, users: AuthUsers, replica: Replica) {
    this.#host = host;
    this.#users = users;
    this.#replica = replica;
    this.confirmation = new Confirmation(replica, users);
    this.#signed = new SignedTokens(host.clusterId);
  }

  /** Returns undefined if the verdict has to wait for a confirmation of the users. @throws EtcdError */
  identify(credentials: Credentials): Identity | undefined {
    const { token = "" } = credentials;
    if (!this.#isByCertificate(credentials) && token === "") {
      // etcd's clients call without a token on purpose, and recognize this error as the sign that they must log in.
      if (this.#host.isCertificateEnough) this.#logRefusal(CALL, credentials, NO_CREDENTIALS);
      throw etcdError("userEmpty");
    }

    const verdict = this.#identityOf(credentials);
    return this.#isFinal(credentials, verdict) ? this.#admitOrRefuse(credentials, verdict) : undefined;
  }

  /** Whether the node may act on a verdict without waiting for a confirmation of its users. */
  #isFinal(credentials: Credentials, verdict: Identity | Refusal): boolean {
    if (verdict instanceof Refusal) {
      const claimsToBeUser = this.#isByCertificate(credentials) || USER_TOKEN_KINDS.has(credentials.token?.[0]);
      return !claimsToBeUser || this.confirmation.isFinal(/* isAllowed */ false);
    }
    const isOwner = verdict.user === null;
    return isOwner || this.confirmation.isFinal(/* isAllowed */ true);
  }

  /** Identifies a caller for which `identify` has returned undefined. @throws EtcdError */
  async identifyLater(credentials: Credentials, signal: AbortSignal): Promise<Identity> {
    await this.confirmation.awaitFinal(signal);
    return this.#admitOrRefuse(credentials, this.#identityOf(credentials));
  }

  /** Acts on a verdict: throws a refusal's error, or returns the identity. It logs a certificate's first call. */
  #admitOrRefuse(credentials: Credentials, verdict: Identity | Refusal): Identity {
    const { certificate, address } = credentials;
    const isByCertificate = this.#isByCertificate(credentials);
    if (verdict instanceof Refusal) {
      this.#logRefusal(CALL, credentials, verdict);
      throw etcdError(isByCertificate ? "permissionDenied" : "invalidAuthToken");
    }
    if (isByCertificate && certificate !== undefined && !this.#loggedIn.has(certificate)) {
      this.#loggedIn.add(certificate);
      this.#logLogin(verdict.user, address);
    }
    return verdict;
  }

  #logRefusal(what: string, { address }: Credentials, { reason, name }: Refusal): void {
    const caller = name === undefined ? { address } : { name, address };
    this.#host.logDenial(caller, `${what}: ${reason}`);
  }

  /** Whether a caller is identified without a token. */
  #isByCertificate({ token = "", certificate }: Credentials): boolean {
    const { keyring, isCertificateEnough } = this.#host;
    return keyring.secret === undefined || (isCertificateEnough && token === "" && certificate !== undefined);
  }

  /** Checks a call's certificate or token against the users that the node has now. */
  #identityOf(credentials: Credentials): Identity | Refusal {
    const { token = "", certificate } = credentials;
    if (this.#isByCertificate(credentials)) return this.#holderOf(certificate);

    // The token's kind says with which secret the caller has logged in.
    const kind = token[0];
    if (kind === TokenKind.nodeSecret) {
      const accepted = this.#acceptedSecrets.find(({ tokens }) => isToken(token, tokens.ofOwner));
      return accepted ? { user: null, secret: accepted.secret } : new Refusal("the token is not of the nodes' secret");
    }
    if (kind === TokenKind.clientSecret) {
      const client = this.#clientOf(certificate);
      if (client instanceof Refusal) return client;
      const accepted = this.#acceptedSecrets.find(({ tokens }) => isToken(token, tokens.ofClient(client.user)));
      return accepted ? { ...client, secret: accepted.secret } : outdatedToken(client.user);
    }

    if (kind !== TokenKind.signed) return new Refusal("the token is malformed");
    const user = this.#users.find(nameInToken(token));
    if (user === undefined) return this.#noSuchUser(nameInToken(token));
    const verifier = this.#verifiersOf(user).find((each) => this.#signed.isValid(token, user, each));
    return verifier ? { user, verifier } : outdatedToken(user);
  }

  /** Identifies a caller that has no token. */
  #holderOf(certificate: X509Certificate | undefined): Identity | Refusal {
    const parsed = certificate && this.#parse(certificate);
    if (parsed?.isNode !== true) return this.#clientOf(certificate);
    const reason = this.#host.refusalOfNode?.(parsed.nodeIds) ?? null;
    if (reason === null) return OWNER;

    // The number is no node's. Another name in the certificate may still be a user's.
    const client = this.#clientOf(certificate);
    return client instanceof Refusal || client.user.name === DEFAULT_USER ? new Refusal(reason) : client;
  }

  #noSuchUser(name: string): Refusal {
    if (this.#users.isRemoved?.(name) === true) return new Refusal("the user was removed", name);
    return new Refusal("there is no such user");
  }

  /** Returns a token. @throws EtcdError, which is the same for an unknown user as for a wrong password. */
  async logIn(request: AuthenticateRequest, call: Call): Promise<string> {
    const { credentials } = call;
    if (this.#host.keyring.secret === undefined) throw etcdError("authNotEnabled");
    const grant = await this.#grantFor(request, call);
    if (grant instanceof Refusal) {
      this.#logRefusal(LOG_IN, credentials, grant);
      throw etcdError("authFailed");
    }
    this.#logLogin(grant.user, credentials.address);
    return grant.token.toString();
  }

  async #grantFor({ name, password }: AuthenticateRequest, call: Call): Promise<Grant | Refusal> {
    const { certificate, address } = call.credentials;
    if (name === ROOT_USER) {
      const asNodeSecret = this.#acceptedSecrets.find(({ passwords }) => passwords.isNodeSecret(password));
      if (asNodeSecret !== undefined) return { user: null, token: asNodeSecret.tokens.ofOwner };
    }

    const asClientSecret = this.#acceptedSecrets.find(({ passwords }) => passwords.isClientSecret(password));
    if (asClientSecret !== undefined) {
      return this.#tryLogin(call, () => this.#grantForClient(name, asClientSecret, certificate));
    }

    // `etcdctl --user SECRET` splits a user's secret at its first colon, into the name and the rest.
    const secret = parseUserSecret(password.trim()) ?? parseUserSecret(`${name}:${password.trim()}`);
    if (secret?.name === name) return this.#tryLogin(call, () => this.#grantForUser(secret, address));

    const knownName = this.#users.find(name)?.name;
    if (secret) return new Refusal("the password is the secret of another user", knownName);
    if (name === ROOT_USER) return new Refusal("the password is not the nodes' secret", knownName);
    return new Refusal("the password is neither a user's nor the clients' secret", knownName);
  }

  /** Tries a login against the node's present users. If they are unconfirmed and refuse it, waits and tries again. */
  async #tryLogin(call: Call, attempt: () => Grant | Refusal | Promise<Grant | Refusal>): Promise<Grant | Refusal> {
    const { confirmation } = this;
    const wasConfirmed = confirmation.isConfirmed();
    // The revision is -1 until the node has confirmed its users for the first time.
    if (confirmation.revision >= 0) {
      const outcome = await attempt();
      if (wasConfirmed || !(outcome instanceof Refusal)) return outcome;
    }
    await confirmation.awaitFinal(call.signal);
    return attempt();
  }

  #grantForClient(name: string, { tokens }: AcceptedSecret, certificate: X509Certificate | undefined): Grant | Refusal {
    const client = this.#clientOf(certificate);
    if (client instanceof Refusal) return client;
    const { user } = client;
    if (name === DEFAULT_USER || name === user.name) return { user, token: tokens.ofClient(user) };
    return new Refusal("the clients' secret logs in only as default, or as the user of the certificate", user.name);
  }

  async #grantForUser(secret: UserSecret, address: string): Promise<Grant | Refusal> {
    const { name, nodes: issuerKey } = secret;
    // A user's secret contains a signing key of the nodes that issued it, so this cheap test refuses callers that never
    // had a secret of this cluster. The nodes' earlier keys are stored with the users.
    if (!this.#host.keyring.signingKeys(this.#users.retiredKeys).has(issuerKey)) {
      return new Refusal("the password is a secret of another cluster", this.#users.find(name)?.name);
    }

    // A secret that has been verified before is cached. Any other secret must wait for its turn.
    const passwords = this.#userPasswords;
    if (passwords.findVerified(secret, this.#verifiersOf(this.#users.find(name))) === undefined) {
      await this.#awaitTurnToVerify(address);
    }

    // Look up the user and the cache again, because both may have changed during the wait.
    const user = this.#users.find(name);
    const verifiers = this.#verifiersOf(user);
    const verifier = passwords.findVerified(secret, verifiers) ?? passwords.verify(secret, verifiers);
    if (user === undefined) return this.#noSuchUser(name);
    if (verifier === undefined) return new Refusal("the password is not the user's present secret", name);

    return { user, token: this.#signed.issue(user, verifier, secret.seed) };
  }

  /** A null user is the owner. */
  #logLogin(user: AuthUser | null, address: string): void {
    this.#host.logLogin?.({ role: user?.role ?? "operator", name: user?.name ?? "", address });
  }

  /** The secrets that the nodes accept, the current one first. */
  get #acceptedSecrets(): readonly AcceptedSecret[] {
    const { keyring, clusterId } = this.#host;
    return getOrMake(this.#acceptedSecretsCache, keyring.secrets, () =>
      keyring.secrets.map((secret) => ({
        secret,
        passwords: new Passwords(secret),
        tokens: new Tokens(secret, clusterId),
      })),
    );
  }

  #verifiersOf(user: AuthUser | undefined): Uint8Array[] {
    return verifiersOf(user, timeOfDay(this.#replica.runtime));
  }

  /** Identifies a caller without a user's secret. */
  #clientOf(certificate: X509Certificate | undefined): (Identity & { readonly user: AuthUser }) | Refusal {
    const names = certificate === undefined ? [] : this.#parse(certificate).names;
    const client = clientOf(this.#users, names);
    return typeof client === "string" ? new Refusal(client) : { user: client.user, names };
  }

  #parse(certificate: X509Certificate): ParsedCertificate {
    return getOrMake(this.#certificates, certificate, () => ({
      isNode: this.#host.isNode(certificate),
      nodeIds: nodeIdsIn(certificate),
      names: clientNamesOf(certificate),
    }));
  }

  /** Waits until one interval after the previous verification. @throws EtcdError if too many logins are waiting. */
  async #awaitTurnToVerify(address: string): Promise<void> {
    const mayWait = this.#waiting.tryTake(address, 1);
    if (!mayWait) throw etcdError("tooManyRequests");
    await this.#turn.take(address, 1);
    this.#waiting.change(address, -1);

    const releaseTurn = (): void => this.#turn.change(address, -1);
    void this.#replica.runtime.clock.sleep(VERIFY_INTERVAL_MS).then(releaseTurn);
  }
}

function outdatedToken({ name }: AuthUser): Refusal {
  return new Refusal("the token is not of the user's present secret and role", name);
}
