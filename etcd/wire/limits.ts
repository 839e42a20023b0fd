/** The limits of the port. Times are in milliseconds. */
export const WIRE_LIMITS = {
  /**
   * Maximum connections, or fewer if they would take more than a quarter of the memory budget. At the limit, a new one replaces one
   * that has never authenticated, or else the longest idle one.
   */
  maxConnections: 2048,
  /** Maximum concurrent calls and streams on one connection. gRPC clients queue further ones. */
  maxCallsPerConnection: 4096,
  /** Maximum concurrent calls and streams in all. Further ones fail with "too many requests". */
  maxCalls: 16_384,
  /** Maximum concurrent calls of Authenticate, so that unauthenticated clients cannot use up `maxCalls`. */
  maxLogins: 1024,
  /** The timeout for the TLS handshake, and the HTTP/2 preface or the headers of the first HTTP/1.1 request. */
  handshakeMs: 10_000,
  /** An HTTP/1.1 connection without a call is closed after this time. */
  idleMs: 300_000,
  /** The timeout for receiving one request message, and for a client that reads nothing of a finished call's response. */
  stallMs: 30_000,
  /** When the port closes, clients get this long to read their last responses. It is also the default timeout of `close`. */
  closeGraceMs: 500,
};

export type WireLimits = typeof WIRE_LIMITS;

/** Estimates of the memory that Node needs for a connection and for a call, apart from their buffers. */
export const CONNECTION_BYTES = 32 << 10;
export const CALL_BYTES = 4 << 10;
