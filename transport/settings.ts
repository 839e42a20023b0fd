import type { ConnectionOptions, TlsOptions } from "node:tls";

import { InvalidArgumentError, type Runtime, type Sockets } from "../runtime/index.js";
import { UnsafeBindError } from "./errors.js";
import type { Secret } from "./credentials.js";
import { FIRST_ENGINE } from "./handshake.js";
import { resolveLimits, type TransportLimits } from "./limits.js";
import { silentLogger, type Logger } from "./logger.js";
import { Memory } from "./memory.js";
import { nodeSockets } from "./sockets.js";

type Pem = string | Buffer | (string | Buffer)[];

/**
 * Mutual TLS: each side shows a certificate, and believes those that `ca` has signed, no others. A peer's certificate
 * must name its node id, and a server's the node id that the caller expects, or else the host that it calls (as a DNS or
 * IP subject alternative name, or as common name where there is none).
 */
export interface TransportTls {
  readonly ca: Pem;
  readonly cert: Pem;
  readonly key: Pem;
}

/** What both sides of a connection are told. */
export interface EndpointOptions {
  runtime: Runtime;
  /** Default: the TCP of this machine. TLS always uses that. */
  sockets?: Sockets | undefined;
  /** Two sides of different clusters refuse each other. */
  clusterId: string;
  /** The consensus algorithm of a node. Nodes with different ones refuse each other; clients need not know it. Default "raft". */
  engine?: string | undefined;
  tls?: TransportTls | undefined;
  /** Shared by all nodes and clients, or one for nodes and one for clients; a client needs its own only. At least 16 bytes. */
  secret?: Secret | undefined;
  limits?: Partial<TransportLimits> | undefined;
  /** Default: silence. */
  logger?: Logger | undefined;
  /** Counts what all connections keep in memory. Default: one of its own. */
  memory?: Memory | undefined;
  /** Default true. False writes each frame by itself: a system call for each message. */
  coalesce?: boolean;
}

/** The same, checked, with defaults. */
export interface Endpoint {
  readonly runtime: Runtime;
  readonly sockets: Sockets;
  readonly clusterId: string;
  readonly engine: string;
  readonly tls: TransportTls | undefined;
  readonly secret: Secret | undefined;
  readonly limits: TransportLimits;
  readonly logger: Logger;
  readonly memory: Memory;
  readonly coalesce: boolean;
}

/** @throws InvalidArgumentError naming the option. */
export function resolveEndpoint(options: EndpointOptions): Endpoint {
  const { runtime, clusterId, engine = FIRST_ENGINE, tls, secret } = options;
  const { logger = silentLogger, coalesce = true, sockets = nodeSockets } = options;
  const limits = resolveLimits(options.limits);
  const { memory = new Memory(limits.maxBufferedBytes) } = options;
  checkName("clusterId", clusterId);
  checkTls(tls);
  checkSecret(secret);
  return { runtime, sockets, clusterId, engine, tls, secret, limits, logger, memory, coalesce };
}

const MIN_SECRET_BYTES = 16;
const MAX_NAME_LENGTH = 256;

/** Whatever else is in the object is left behind: no option may switch the checks off. */
export function serverTls(tls: TransportTls, handshakeMs: number): TlsOptions {
  const { ca, cert, key } = tls;
  return {
    ca,
    cert,
    key,
    requestCert: true,
    rejectUnauthorized: true,
    minVersion: "TLSv1.2",
    handshakeTimeout: handshakeMs,
  };
}

export function clientTls(tls: TransportTls, expectNodeId: string): ConnectionOptions {
  const { ca, cert, key } = tls;
  const options: ConnectionOptions = { ca, cert, key, rejectUnauthorized: true, minVersion: "TLSv1.2" };
  if (expectNodeId !== "") options.servername = expectNodeId;
  return options;
}

/** @throws InvalidArgumentError where a part is missing: the world's certificate authorities must not be believed instead. */
function checkTls(tls: TransportTls | undefined): void {
  if (tls === undefined) return;
  for (const part of ["ca", "cert", "key"] as const) {
    if (tls[part] === undefined || tls[part].length === 0) {
      throw new InvalidArgumentError(`tls needs ${part} in PEM form; both sides show a certificate that ca has signed`);
    }
  }
}

function checkSecret(secret: Secret | undefined): void {
  if (secret === undefined) return;
  const parts = typeof secret === "string" || secret instanceof Uint8Array ? [secret] : [secret.peer, secret.client];
  for (const part of parts) {
    if ((typeof part === "string" || part instanceof Uint8Array) && Buffer.byteLength(part) >= MIN_SECRET_BYTES)
      continue;
    throw new InvalidArgumentError(
      `a secret must have at least ${MIN_SECRET_BYTES} bytes, or it can be guessed; make one with: openssl rand -hex 32`,
    );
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

/** @throws UnsafeBindError */
export function checkBind(host: string, isAuthenticated: boolean, allowUnauthenticated: boolean): void {
  if (!isLoopback(host) && !isAuthenticated && !allowUnauthenticated) throw new UnsafeBindError(host);
}
