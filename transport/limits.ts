import {
  InvalidArgumentError,
  positive,
  setting,
  resolveSettings,
  type Setting,
  type Resolved,
} from "../runtime/index.js";

const limit = (standard: number): Setting<number, number> => setting(positive(2 ** 31 - 1), standard);

/** A bound on everything that another machine could make grow. Times in milliseconds, sizes in bytes. */
export const transportLimits = {
  /** The largest message between nodes, and the largest reply. One unfinished frame can take as much memory. */
  maxFrameBytes: limit(17 << 20),
  /** The largest request of a client. Smaller than `maxFrameBytes`, so that what a client wrote fits into what nodes send each other. */
  maxClientFrameBytes: limit(16 << 20),
  /** Bytes waiting to be sent on a connection. Beyond that calls answer null, and a server stops reading from a caller that does not read. */
  maxQueuedBytes: limit(32 << 20),
  /**
   * Bytes that all connections of a node keep in its memory: unfinished frames, requests, and what waits to be sent. Beyond
   * that the client is cut off that has held most for longest, and further requests of clients answer null.
   */
  maxBufferedBytes: limit(256 << 20),
  /** Connections to a server, of all kinds. */
  maxConnections: limit(1024),
  /**
   * Connections that have not finished their handshake. For a further one the oldest is closed, first of the machine that has
   * most of them; the same where there are `maxConnections`.
   */
  maxHandshakes: limit(128),
  /** Connections of clients. The rest is kept for nodes, which no crowd of clients can lock out. */
  maxClientConnections: limit(896),
  /** Requests without reply on a connection. Further calls answer null. A server does not count the long polls that it holds. */
  maxInFlight: limit(4096),
  /** Long polls that a client has at one server, cancelled ones included. The client queues further ones; a server refuses them. */
  maxLongPolls: limit(8192),
  /** Time for connection, TLS and handshake together. */
  handshakeMs: limit(3000),
  /** A call waits this long for a connection that is being made, then it answers null. */
  connectWaitMs: limit(100),
  /** A call waits this long for its reply, then it answers null. Longer than a Clerk waits for one server (16 s). */
  patienceMs: limit(20_000),
  /** The pause between two signs of life. */
  pingMs: limit(1000),
  /** A connection that is silent, or takes nothing, for this long is closed and made again. */
  idleMs: limit(5000),
  /** The first pause before connecting again. Each pause is twice as long as the last, less up to half of it at random. */
  backoffMinMs: limit(50),
  /** The longest pause. */
  backoffMaxMs: limit(1000),
  /** Larger requests take the second connection to a node, so that small ones never wait behind them. */
  bulkBytes: limit(32 << 10),
};

export type TransportLimits = Resolved<typeof transportLimits>;

/** The largest frame of a handshake that is accepted of a caller: all that a stranger can make a server keep. */
export const HANDSHAKE_FRAME_BYTES = 8192;

/** Fills in the defaults and refuses limits that could not work. @throws InvalidArgumentError naming the limit. */
export function resolveLimits(given?: Partial<TransportLimits>): TransportLimits {
  const limits = resolveSettings(transportLimits, given, "limits");
  if (limits.maxFrameBytes < HANDSHAKE_FRAME_BYTES) {
    throw new InvalidArgumentError(`limits.maxFrameBytes must be at least ${HANDSHAKE_FRAME_BYTES}`);
  }
  for (const [low, high] of ORDERED) {
    if (limits[low] <= limits[high]) continue;
    const message = `limits.${low} (${limits[low]}) must not be above limits.${high} (${limits[high]}); set both`;
    throw new InvalidArgumentError(message);
  }
  return limits;
}

const ORDERED = [
  ["maxClientFrameBytes", "maxFrameBytes"],
  ["maxFrameBytes", "maxQueuedBytes"],
  ["maxQueuedBytes", "maxBufferedBytes"],
  ["maxClientConnections", "maxConnections"],
  ["backoffMinMs", "backoffMaxMs"],
  ["pingMs", "idleMs"],
] as const;
