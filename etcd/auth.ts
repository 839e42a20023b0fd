// Authentication on the etcd port, with the policy of the native handshake (transport/auth-policy.ts).
//
// With TLS, every caller needs a certificate. Without a secret, that certificate identifies it. With a secret, the caller must also
// log in, and gets a token for its calls: as "root" with the node secret, under its own name with a user's secret, or as "default"
// with the client secret, in which case a certificate that names a user takes precedence.

import type { X509Certificate } from "node:crypto";

import { poll, Shares, type Clock } from "../runtime/index.js";
import { clientNamesOf, DEFAULT_USER, namesAnyNode, parseUserSecret, Passwords } from "../transport/index.js";
import type { AuthHost, AuthUser, AuthUsers } from "./auth-host.js";
import { isToken, nameInToken, TokenKind, Tokens } from "./auth-tokens.js";
import { etcdError } from "./errors.js";
import type { AuthenticateRequest } from "./messages.js";
import type { Replica } from "./replica.js";
import { CallerRights, checkCurrent } from "./rights.js";
import type { AuthService, Credentials } from "./rpc.js";

export type { AuthHost };

/** The name with which the holder of the node secret logs in. It is the name of etcd's administrator. */
export const ROOT_USER = "root";

/** A user's secret takes up to a millisecond to verify for the first time. One is verified per interval, and addresses take turns. */
const VERIFY_INTERVAL_MS = 10;
const MAX_WAITING_LOGINS = 256;
/** A login waits this long for the node's replica of the users. */
const CATCH_UP_TIMEOUT_MS = 3000;
const CATCH_UP_POLL_MS = 50;

/** The owner holds the node secret, or in a cluster without a secret a node's certificate. It has every right. */
const OWNER = null;
type Identity = AuthUser | typeof OWNER;

export function authService(replica: Replica, host: AuthHost): AuthService {
  const { users } = host;
  const authenticator = users && new Authenticator(host, users, replica.runtime.clock);
  return {
    authenticate: async (request, { credentials }) => {
      if (authenticator === null) throw etcdError("authNotEnabled");
      const token = await authenticator.logIn(request, credentials);
      return { header: replica.header(), token };
    },
    identify: (credentials) =>
      new CallerRights(
        replica,
        host,
        authenticator === null ? OWNER : authenticator.identify(credentials),
        credentials,
      ),
  };
}

class Authenticator {
  readonly #host: AuthHost;
  readonly #users: AuthUsers;
  readonly #clock: Clock;
  /** Undefined if the cluster has no secret. */
  readonly #secrets: { readonly passwords: Passwords; readonly tokens: Tokens } | undefined;
  /** Parsing a certificate's names is too slow for every call. */
  readonly #certificates = new WeakMap<X509Certificate, { readonly isNode: boolean; readonly names: string[] }>();
  /** The right to verify a secret, which is held for one interval, and the logins that wait for it. */
  readonly #turn = new Shares(1);
  readonly #waiting = new Shares(MAX_WAITING_LOGINS);

  constructor(host: AuthHost, users: AuthUsers, clock: Clock) {
    this.#host = host;
    this.#users = users;
    this.#clock = clock;
    if (host.secret === undefined) return;
    const passwords = new Passwords(host.secret);
    this.#secrets = { passwords, tokens: new Tokens(passwords, host.clusterId) };
  }

  /** @throws EtcdError */
  identify({ token, certificate, address }: Credentials): Identity {
    if (this.#host.hasTls && certificate === undefined) throw etcdError("userEmpty");
    if (this.#secrets === undefined) {
      if (certificate !== undefined && this.#parse(certificate).isNode) return OWNER;
      const user = this.#clientOf(certificate);
      if (user !== undefined) return user;
      this.#host.logDenial({ address }, "call the etcd port with a certificate that names no user");
      throw etcdError("permissionDenied");
    }
    if (token === undefined || token === "") throw etcdError("userEmpty");
    const { tokens } = this.#secrets;
    const kind = token[0];
    if (kind === TokenKind.nodeSecret && isToken(token, tokens.ofOwner)) return OWNER;
    if (kind === TokenKind.clientSecret || kind === TokenKind.userSecret) {
      checkCurrent(this.#users);
      const user = kind === TokenKind.userSecret ? this.#users.find(nameInToken(token)) : this.#clientOf(certificate);
      if (user !== undefined && isToken(token, tokens.of(kind, user))) return user;
    }
    this.#host.logDenial({ address }, "call the etcd port with an invalid token");
    throw etcdError("invalidAuthToken");
  }

  /** Returns a token. @throws EtcdError, which is the same for an unknown user as for a wrong password. */
  async logIn(request: AuthenticateRequest, credentials: Credentials): Promise<string> {
    const { certificate, address } = credentials;
    if (this.#secrets === undefined) throw etcdError("authNotEnabled");
    const hasCertificate = !this.#host.hasTls || certificate !== undefined;
    const token = hasCertificate ? await this.#tokenFor(request, credentials, this.#secrets) : undefined;
    if (token !== undefined) return token.toString();
    // The name stays out of the log, because it may be a misplaced password.
    this.#host.logDenial({ address }, "log in on the etcd port");
    throw etcdError("authFailed");
  }

  async #tokenFor(
    { name, password }: AuthenticateRequest,
    { certificate, address }: Credentials,
    { passwords, tokens }: { readonly passwords: Passwords; readonly tokens: Tokens },
  ): Promise<Buffer | undefined> {
    if (name === ROOT_USER && passwords.isNodeSecret(password)) return tokens.ofOwner;
    if (passwords.isClientSecret(password)) {
      await this.#catchUp();
      const user = this.#clientOf(certificate);
      const isNamed = name === DEFAULT_USER || name === user?.name;
      return user !== undefined && isNamed ? tokens.of(TokenKind.clientSecret, user) : undefined;
    }
    // `etcdctl --user SECRET` splits a user's secret at its first colon, into the name and the rest.
    const secret = parseUserSecret(password.trim()) ?? parseUserSecret(`${name}:${password.trim()}`);
    if (secret?.name !== name || !passwords.isOfCluster(secret)) return undefined;
    await this.#catchUp();
    if (!passwords.wasVerified(secret, this.#users.find(name)?.verifier)) await this.#pace(address);
    checkCurrent(this.#users);
    const user = this.#users.find(name);
    const isValid = passwords.wasVerified(secret, user?.verifier) || passwords.verify(secret, user?.verifier);
    return user !== undefined && isValid ? tokens.of(TokenKind.userSecret, user) : undefined;
  }

  /** Identifies a caller without a user's secret: the user that its certificate names, or else the default user. */
  #clientOf(certificate: X509Certificate | undefined): AuthUser | undefined {
    checkCurrent(this.#users);
    for (const name of certificate === undefined ? [DEFAULT_USER] : this.#parse(certificate).names) {
      const user = this.#users.find(name);
      if (user !== undefined) return user;
    }
    return undefined;
  }

  #parse(certificate: X509Certificate): { readonly isNode: boolean; readonly names: string[] } {
    let parsed = this.#certificates.get(certificate);
    if (parsed === undefined) {
      parsed = { isNode: namesAnyNode(certificate), names: clientNamesOf(certificate) };
      this.#certificates.set(certificate, parsed);
    }
    return parsed;
  }

  async #catchUp(): Promise<void> {
    await poll(this.#clock, { intervalMs: CATCH_UP_POLL_MS, timeoutMs: CATCH_UP_TIMEOUT_MS }, () =>
      this.#users.isCurrent(),
    );
  }

  /** Waits until one interval after the previous verification. @throws EtcdError if too many logins are waiting. */
  async #pace(address: string): Promise<void> {
    if (!this.#waiting.tryTake(address, 1)) throw etcdError("tooManyRequests");
    await this.#turn.take(address, 1);
    this.#waiting.change(address, -1);
    void this.#clock.sleep(VERIFY_INTERVAL_MS).then(() => this.#turn.change(address, -1));
  }
}
