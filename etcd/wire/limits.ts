import type { IncomingHttpHeaders } from "node:http";

import { MAX_REQUEST_BYTES } from "../rpc.js";

/** The limits of the etcd port. Times are in milliseconds. */
export const WIRE_LIMITS = {
  /** Maximum size of a request message; see `MessageLimits.bytes`. */
  maxRequestBytes: MAX_REQUEST_BYTES,
  /** Maximum concurrent calls and streams on one connection. gRPC clients queue further ones. */
  maxCallsPerConnection: 4096,
  /**
   * Maximum concurrent calls and streams in all, with a share for each user. Further ones fail with "too many
   * requests".
   */
  maxCalls: 16_384,
  /**
   * Maximum concurrent calls without authentication, with a share for each address. At the limit, a new one replaces a
   * stalled one.
   */
  maxLogins: 1024,
  /** The timeout for the TLS handshake, and the HTTP/2 preface or the headers of the first HTTP/1.1 request. */
  handshakeMs: 10_000,
  /** An HTTP/1.1 connection without a call is closed after this time. */
  idleMs: 300_000,
  /**
   * The timeout for receiving one request message, and for a client that reads nothing of a finished call's response.
   */
  stallMs: 30_000,
  /** A call may keep heap for this long after a user that holds less has begun to wait for it. */
  yieldMs: 2000,
  /**
   * After the node stops trusting the authority of a connection's certificate, its unary calls get this long to finish.
   */
  drainMs: 5000,
  /**
   * When the port closes, clients get this long to read their last responses. It is also the default timeout of
   * `close`.
   */
  closeGraceMs: 500,
};

export type WireLimits = typeof WIRE_LIMITS;

/** An estimate of the memory that Node needs for a call, apart from its buffers. */
export const CALL_BYTES = 4 << 10;
/** HTTP/2's flow control window, which a client can fill while its stream is paused. */
export const WINDOW_BYTES = 64 << 10;
/** `CALL_BYTES` covers headers of this size. A header takes its name and value, and a fixed amount as in HPACK. */
const COVERED_HEADER_BYTES = 1024;
const BYTES_PER_HEADER = 32;

/** Returns the heap that a call with these headers takes, apart from its messages. */
export function callBytesOf(headers: IncomingHttpHeaders): number {
  let bytes = 0;
  for (const name in headers) bytes += BYTES_PER_HEADER + name.length + String(headers[name]).length;
  return CALL_BYTES + Math.max(0, bytes - COVERED_HEADER_BYTES);
}
