// The options of TLS sockets, and the log lines about handshakes that fail.
//
// With TLS, a caller sends the node's id as the server name (SNI), or the host name if it does not know the id. The
// resolved address plays no part in the check of the certificate.

import { constants, X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import type { ConnectionOptions, TlsOptions, TLSSocket } from "node:tls";

import { isIP } from "../runtime/index.js";
import { asTrustAnchors, oneLine, type Chain } from "./auth/authorities.js";
import { namesAnyNode, namesNode } from "./auth/certificates.js";
import { RefusedError } from "./errors.js";
import { addressOf } from "./limits/handshake-limiter.js";
import type { Keyring, TransportTls } from "./auth/keyring.js";

/**
 * Copies only `ca`, `cert` and `key`, so that no other property of `tls` can turn verification off. The server must ask
 * `certificateRefusal` about each caller: Node's own rejection would close the socket before the certificate can be
 * logged.
 *
 * Only the etcd port may have an empty `ca`. It then asks callers for no certificate, and trusts no authority.
 */
export function serverTls({ ca, cert, key, trustsIntermediates }: TransportTls): TlsOptions {
  // OpenSSL accepts only a chain that ends in a root, unless an intermediate authority is marked as a trust anchor.
  const anchors = trustsIntermediates === true ? asTrustAnchors(ca) : ca;
  return {
    // An empty list trusts nobody. Without any `ca`, Node would trust the public authorities.
    ca: ca.length === 0 ? [] : anchors,
    cert,
    key,
    requestCert: ca.length > 0,
    rejectUnauthorized: false,
    minVersion: "TLSv1.2",
    // A resumed session skips the verification, so it would outlast its certificate and its authority.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
}

export function clientTls(tls: TransportTls, calledHost: string, expectNodeId: string): ConnectionOptions {
  const { ca, cert, key, nodeName } = tls;
  const options: ConnectionOptions = { ca, cert, key, rejectUnauthorized: true, minVersion: "TLSv1.2" };
  // Node sends no SNI unless it is given one. RFC 6066 allows neither an IP address nor a trailing dot.
  if (expectNodeId !== "") {
    options.servername = expectNodeId;
  } else if (isIP(calledHost) === 0) {
    options.servername = calledHost.replace(/\.$/, "");
  }

  // Node calls this once it has verified the certificate's chain. Returning undefined accepts the server.
  options.checkServerIdentity = (host, peer) => {
    // Node's own check of the server name is enough, unless `nodeName` is set. That is a pattern, such as
    // "kvraft-{id}.example.com", which every node's certificate must match.
    const hostError = process.getBuiltinModule("node:tls").checkServerIdentity(host, peer);
    if (hostError === undefined && nodeName === undefined) return undefined;

    // Accept a certificate that names the expected node. This is needed even without `nodeName`, because the check of
    // Node 26 fails for an id such as "1", which it takes for an IP address.
    const certificate = new X509Certificate(peer.raw);
    if (expectNodeId !== "" && namesNode(certificate, expectNodeId, nodeName)) return undefined;

    // Refuse a certificate that is not a node's at all.
    const finding = `TLS: the called node's certificate names ${peer.subjectaltname ?? String(peer.subject?.CN)}`;
    if (!namesAnyNode(certificate, nodeName)) {
      if (nodeName === undefined) return hostError;
      return new RefusedError(
        "auth",
        `${finding}, but tls.nodeName is "${nodeName}"; issue a certificate with that name`,
      );
    }

    // The certificate is some node's. Accept it if the caller expects no particular node: any node may answer behind a
    // load balancer or a tunnel, and its certificate need not name that address.
    if (expectNodeId === "") return undefined;

    // A genuine node has answered, but the wrong one. So the reason is "node", as it would be without TLS, and not
    // "auth".
    const advice = "check the address, and which certificate that node was given";
    return new RefusedError("node", `${finding}, not node "${expectNodeId}"; ${advice}`);
  };
  return options;
}

/** The details of a log line about a failed handshake. */
export interface HandshakeFailure {
  readonly reason: string;
  readonly remoteAddress: string;
  /** The error code of OpenSSL or Node. */
  readonly code?: string | undefined;
  readonly subject?: string;
  readonly issuer?: string;
  readonly validTo?: string;
}

const UNKNOWN_AUTHORITY = "the caller's certificate is not from an authority that this port trusts";

/** The usual causes. The first pattern that matches an error code counts. */
const REASONS: readonly (readonly [RegExp, string])[] = [
  [/^CERT_HAS_EXPIRED/, "the caller's certificate, or that of its authority, has expired"],
  [/^CERT_NOT_YET_VALID/, "the caller's certificate is not valid yet; check the clocks"],
  [/^INVALID_PURPOSE/, "the caller's certificate is not for client authentication; check its extended key usage"],
  [/^UNABLE_TO_GET_ISSUER_CERT$/, "the caller's authority is an intermediate one; add its root to tls.ca"],
  [/^UNABLE_TO_(GET|VERIFY)|SELF_SIGNED|^CERT_SIGNATURE_FAILURE/, UNKNOWN_AUTHORITY],
  [/ALERT_.*(UNKNOWN_CA|CERTIFICATE)/, "the caller has refused this node's certificate"],
  [/WRONG_VERSION_NUMBER|HTTP_REQUEST|PACKET_LENGTH_TOO_LONG/, "the caller does not use TLS"],
  [/UNSUPPORTED_PROTOCOL|VERSION_TOO_LOW/, "the caller offers only versions below TLS 1.2"],
  [/^ECONNRESET/, "the caller hung up; it may have refused this node's certificate"],
];

function reasonFor(code: string): string | undefined {
  const [, reason] = REASONS.find(([pattern]) => pattern.test(code)) ?? [];
  return reason;
}

/**
 * Explains a server's "tlsClientError" event. Returns null if the caller has hung up without a byte, as a health check
 * does.
 */
export function handshakeFailure({ code, message }: NodeJS.ErrnoException, socket: TLSSocket): HandshakeFailure | null {
  // After a hang-up, only the TCP socket below still knows the address, and Node has no public name for that socket.
  const { _parent: tcp = socket } = socket as TLSSocket & { _parent?: Socket };
  if (code === "ECONNRESET" && tcp.bytesRead === 0) return null;
  return { reason: reasonFor(code ?? "") ?? message, remoteAddress: addressOf(tcp), code };
}

/**
 * Returns why a server must not believe the certificate of a caller that has finished its handshake, or null if it may.
 */
export function certificateRefusal(socket: TLSSocket, chain: Chain, keyring: Keyring): HandshakeFailure | null {
  const [certificate] = chain;
  const remoteAddress = addressOf(socket);
  if (certificate === undefined) return { reason: "the caller has presented no certificate", remoteAddress };
  if (socket.authorized && keyring.stillTrusts(chain)) return null;

  // If OpenSSL has accepted the certificate, its authority was withdrawn after the handshake began.
  let reason = UNKNOWN_AUTHORITY;
  let code: string | undefined;
  if (!socket.authorized) {
    code = String(socket.authorizationError);
    reason = reasonFor(code) ?? "the caller's certificate is invalid";
  }
  const { subject, issuer, validTo } = certificate;
  return { reason, remoteAddress, code, subject: oneLine(subject), issuer: oneLine(issuer), validTo };
}
