// The options that `connectTo` and `listen` have in common, and their validation. An endpoint is either side of a
// connection.

import { InvalidArgumentError, mustBe, type Runtime, type Sockets } from "../runtime/index.js";
import { UnsafeBindError } from "./errors.js";
import { checkSecret, type Secret } from "./auth/credentials.js";
import type { InstanceId } from "./instance.js";
import { Keyring, type TransportTls } from "./auth/keyring.js";
import { memoryFor, resolveLimits, type TransportLimits } from "./limits/limits.js";
import { silentLogger, type Logger } from "./logger.js";
import type { Memory } from "./limits/memory.js";
import { nodeSockets } from "./sockets.js";

/** The options that clients and servers have in common. */
export interface EndpointOptions {
  runtime: Runtime;
  /** The socket implementation. The default is real TCP, which TLS always uses. */
  sockets?: Sockets | undefined;
  /** The cluster's id. Two sides with different ids refuse each other. */
  clusterId: string;
  /**
   * A node's consensus algorithm, by default "raft". Nodes with different ones refuse each other. Clients can omit it.
   */
  engine?: string | undefined;
  /**
   * @internal Returns the id that tells a restored cluster from the original; see instance.ts. By default it is null,
   * which means never restored. It changes at most once: a node without data returns `ANY_INSTANCE` until it joins.
   */
  instanceId?: (() => InstanceId) | undefined;
  /**
   * @internal Returns the identity of the cluster that this side belongs to, or null if it knows none; see instance.ts.
   */
  clusterIdentity?: (() => string | null) | undefined;
  tls?: TransportTls | undefined;
  /** One secret for nodes and clients, or one for each; a client needs only its own. A secret has at least 16 bytes. */
  secret?: Secret | undefined;
  /** @internal Credentials that can change. They take the place of `secret` and `tls`. */
  keyring?: Keyring | undefined;
  limits?: Partial<TransportLimits> | undefined;
  /** Receives connection events. By default nothing is logged. */
  logger?: Logger | undefined;
  /** @internal The memory budget for connection buffers, which endpoints can share. By default each has its own. */
  memory?: Memory | undefined;
  /** Whether to coalesce the frames of one tick into one write. Default true; false costs a system call per message. */
  coalesce?: boolean;
}

/** Validated `EndpointOptions` with the defaults applied. */
export interface Endpoint {
  readonly runtime: Runtime;
  readonly sockets: Sockets;
  readonly clusterId: string;
  readonly engine: string;
  readonly instanceId: () => InstanceId;
  readonly clusterIdentity: () => string | null;
  /**
   * Whether the option `clusterIdentity` was given. This side then refuses other clusters, as soon as it has learned
   * the identity of its own.
   */
  readonly checksIdentity: boolean;
  readonly keyring: Keyring;
  readonly limits: TransportLimits;
  readonly logger: Logger;
  readonly memory: Memory;
  readonly coalesce: boolean;
}

/** Validates the options and applies the defaults. @throws InvalidArgumentError naming the option. */
export function resolveEndpoint(options: EndpointOptions): Endpoint {
  const { runtime, clusterId, engine = "raft", tls, secret, instanceId = () => null } = options;
  const { clusterIdentity = () => null, logger = silentLogger, coalesce = true, sockets = nodeSockets } = options;
  if (runtime === undefined) throw mustBe("runtime", "a Runtime, such as realRuntime()", runtime);

  // The default memory budget derives from the limits and the runtime, so those are checked first.
  const limits = resolveLimits(options.limits);
  const { memory = memoryFor(options.limits, runtime.heapBytes) } = options;
  checkName("clusterId", clusterId);

  const { keyring = new Keyring({ secret, tls }) } = options;
  checkTls(keyring.tls);
  keyring.secrets.forEach(checkSecret);

  return {
    runtime,
    sockets,
    clusterId,
    engine,
    instanceId,
    clusterIdentity,
    checksIdentity: options.clusterIdentity !== undefined,
    keyring,
    limits,
    logger,
    memory,
    coalesce,
  };
}

const MAX_NAME_LENGTH = 256;

/**
 * @throws InvalidArgumentError if a field is missing. Without `ca`, Node would trust the public certificate
 * authorities.
 */
function checkTls(tls: TransportTls | undefined): void {
  if (tls === undefined) return;
  for (const field of ["ca", "cert", "key"] as const) {
    if (tls[field] === undefined || tls[field].length === 0) {
      throw new InvalidArgumentError(
        `tls needs ${field} in PEM form; both sides must present a certificate signed by ca`,
      );
    }
  }
}

export function checkName(what: string, name: unknown): asserts name is string {
  if (typeof name === "string" && name !== "" && name.length <= MAX_NAME_LENGTH && !name.includes("/")) return;
  throw new InvalidArgumentError(
    `${what} must be a string of 1 to ${MAX_NAME_LENGTH} characters without "/", not ${JSON.stringify(name)}`,
  );
}

function isLoopback(host: string): boolean {
  return host === "localhost" || host === "::1" || /^127(\.\d{1,3}){3}$/.test(host);
}

/** @throws UnsafeBindError if `host` is not a loopback address and has no authentication, unless that is allowed. */
export function checkBind(host: string, isAuthenticated: boolean, allowUnauthenticated: boolean): void {
  if (!isLoopback(host) && !isAuthenticated && !allowUnauthenticated) throw new UnsafeBindError(host);
}
