// Authentication on the etcd port, with the policy of the native handshake (transport/auth-policy.ts).
//
// With TLS, every caller needs a certificate. Without a secret, that certificate identifies it. With a secret, the caller must also
// log in, and gets a token for its calls: as "root" with the node secret, under its own name with a user's secret, or as "default"
// with the client secret, in which case a certificate that names a user takes precedence.

import type { X509Certificate } from "node:crypto";

import { getOrMake, poll, Shares, timeOfDay } from "../runtime/index.js";
import { CLUSTER_VERSION_3 } from "../service/internal.js";
import { clientNamesOf, DEFAULT_USER, parseUserSecret, Passwords } from "../transport/index.js";
import { UserPasswords, verifiersOf, type Secret } from "../transport/index.js";
import type { AuthHost, AuthUser, AuthUsers } from "./auth-host.js";
import { isToken, nameInToken, SignedTokens, TokenKind, Tokens } from "./auth-tokens.js";
import { etcdError } from "./errors.js";
import type { AuthenticateRequest } from "./messages.js";
import type { Replica } from "./replica.js";
import { CallerRights, checkCurrent, type Login } from "./rights.js";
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
const OWNER: Login = { user: null };

/** One of the secrets that the nodes accept, with what derives from it. */
interface Accepted {
  readonly secret: Secret;
  readonly passwords: Passwords;
  readonly tokens: Tokens;
}

export function authService(replica: Replica, host: AuthHost): AuthService {
  const { users } = host;
  const authenticator = users && new Authenticator(host, users, replica);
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
  readonly #replica: Replica;
  readonly #bySecrets = new WeakMap<readonly Secret[], readonly Accepted[]>();
  readonly #userPasswords = new UserPasswords();
  readonly #signed: SignedTokens;
  /** Parsing a certificate's names is too slow for every call. */
  readonly #certificates = new WeakMap<X509Certificate, { readonly isNode: boolean; readonly names: string[] }>();
  /** Each connection has its own certificate object, and its first call counts as its login. */
  readonly #loggedIn = new WeakSet<X509Certificate>();
  /** The right to verify a secret, which is held for one interval, and the logins that wait for it. */
  readonly #turn = new Shares(1);
  readonly #waiting = new Shares(MAX_WAITING_LOGINS);

  constructor(host: AuthHost, users: AuthUsers, replica: Replica) {
    this.#host = host;
    this.#users = users;
    this.#replica = replica;
    this.#signed = new SignedTokens(host.clusterId);
  }

  /** @throws EtcdError */
  identify({ token, certificate, address }: Credentials): Login {
    if (this.#host.needsCertificate && certificate === undefined) throw etcdError("userEmpty");
    if (this.#host.keyring.secret === undefined) {
      const user = certificate !== undefined && this.#parse(certificate).isNode ? null : this.#clientOf(certificate);
      if (user !== undefined) {
        if (certificate !== undefined && !this.#loggedIn.has(certificate)) {
          this.#loggedIn.add(certificate);
          this.#logLogin(user, address);
        }
        return { user };
      }
      this.#host.logDenial({ address }, "call the etcd port with a certificate that names no user");
      throw etcdError("permissionDenied");
    }
    if (token === undefined || token === "") throw etcdError("userEmpty");
    const login = this.#loginOf(token, certificate);
    if (login !== undefined) return login;
    this.#host.logDenial({ address }, "call the etcd port with an invalid token");
    throw etcdError("invalidAuthToken");
  }

  #loginOf(token: string, certificate: X509Certificate | undefined): Login | undefined {
    const kind = token[0];
    if (kind === TokenKind.nodeSecret) {
      const accepted = this.#accepted.find(({ tokens }) => isToken(token, tokens.ofOwner));
      return accepted && { user: null, secret: accepted.secret };
    }
    if (kind !== TokenKind.clientSecret && kind !== TokenKind.userSecret && kind !== TokenKind.signed) return undefined;
    checkCurrent(this.#users);
    const user = kind === TokenKind.clientSecret ? this.#clientOf(certificate) : this.#users.find(nameInToken(token));
    if (user === undefined) return undefined;
    if (kind === TokenKind.signed) {
      const verifier = this.#verifiersOf(user).find((each) => this.#signed.isValid(token, user, each));
      return verifier && { user, verifier };
    }
    const accepted = this.#accepted.find(({ tokens }) => isToken(token, tokens.of(kind, user)));
    return accepted && { user, secret: accepted.secret };
  }

  /** Returns a token. @throws EtcdError, which is the same for an unknown user as for a wrong password. */
  async logIn(request: AuthenticateRequest, credentials: Credentials): Promise<string> {
    const { certificate, address } = credentials;
    if (this.#host.keyring.secret === undefined) throw etcdError("authNotEnabled");
    const hasCertificate = !this.#host.needsCertificate || certificate !== undefined;
    const token = hasCertificate ? await this.#tokenFor(request, credentials) : undefined;
    if (token !== undefined) return token.toString();
    // The name stays out of the log, because it may be a misplaced password.
    this.#host.logDenial({ address }, "log in on the etcd port");
    throw etcdError("authFailed");
  }

  async #tokenFor(request: AuthenticateRequest, { certificate, address }: Credentials): Promise<Buffer | undefined> {
    const { name, password } = request;
    const ofOwner = name === ROOT_USER && this.#accepted.find(({ passwords }) => passwords.isNodeSecret(password));
    if (ofOwner) {
      this.#logLogin(null, address);
      return ofOwner.tokens.ofOwner;
    }
    const ofClients = this.#accepted.find(({ passwords }) => passwords.isClientSecret(password));
    if (ofClients === undefined) return this.#tokenForUser(request, address);
    await this.#catchUp();
    const user = this.#clientOf(certificate);
    const isNamed = name === DEFAULT_USER || name === user?.name;
    if (user === undefined || !isNamed) return undefined;
    this.#logLogin(user, address);
    return ofClients.tokens.of(TokenKind.clientSecret, user);
  }

  async #tokenForUser({ name, password }: AuthenticateRequest, address: string): Promise<Buffer | undefined> {
    // `etcdctl --user SECRET` splits a user's secret at its first colon, into the name and the rest.
    const secret = parseUserSecret(password.trim()) ?? parseUserSecret(`${name}:${password.trim()}`);
    if (secret?.name !== name) return undefined;
    // This cheap test fails for callers that never had a secret of this cluster. The retired keys come with the users.
    const isOfCluster = (): boolean => this.#host.keyring.signingKeys(this.#users.retiredKeys).has(secret.nodes);
    if (!isOfCluster() && this.#users.isCurrent()) return undefined;
    await this.#catchUp();
    checkCurrent(this.#users);
    if (!isOfCluster()) return undefined;
    const passwords = this.#userPasswords;
    if (passwords.findVerified(secret, this.#verifiersOf(this.#users.find(name))) === undefined)
      await this.#pace(address);
    checkCurrent(this.#users);
    const user = this.#users.find(name);
    const verifiers = this.#verifiersOf(user);
    const verifier = passwords.findVerified(secret, verifiers) ?? passwords.verify(secret, verifiers);
    if (user === undefined || verifier === undefined) return undefined;
    this.#logLogin(user, address);
    const maySign = this.#replica.server.versions.cluster >= CLUSTER_VERSION_3 || verifier !== user.verifier;
    if (maySign) return this.#signed.issue(user, verifier, secret.seed);
    return this.#accepted[0]?.tokens.of(TokenKind.userSecret, user);
  }

  /** A null user is the owner. */
  #logLogin(user: AuthUser | null, address: string): void {
    this.#host.logLogin?.({ role: user?.role ?? "operator", name: user?.name ?? "", address });
  }

  /** The secrets that the nodes accept, the current one first. */
  get #accepted(): readonly Accepted[] {
    const { keyring, clusterId } = this.#host;
    return getOrMake(this.#bySecrets, keyring.secrets, () =>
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
      parsed = { isNode: this.#host.isNode(certificate), names: clientNamesOf(certificate) };
      this.#certificates.set(certificate, parsed);
    }
    return parsed;
  }

  async #catchUp(): Promise<void> {
    await poll(this.#replica.runtime.clock, { intervalMs: CATCH_UP_POLL_MS, timeoutMs: CATCH_UP_TIMEOUT_MS }, () =>
      this.#users.isCurrent(),
    );
  }

  /** Waits until one interval after the previous verification. @throws EtcdError if too many logins are waiting. */
  async #pace(address: string): Promise<void> {
    if (!this.#waiting.tryTake(address, 1)) throw etcdError("tooManyRequests");
    await this.#turn.take(address, 1);
    this.#waiting.change(address, -1);
    void this.#replica.runtime.clock.sleep(VERIFY_INTERVAL_MS).then(() => this.#turn.change(address, -1));
  }
}
