import type { LookupFunction, Socket } from "node:net";

import { isIP, MICROTASK, type Sockets } from "../runtime/index.js";

/**
 * The read buffer that all outgoing connections share, which saves Node's allocation per read. A listener may use the
 * bytes only until it returns. Node has no such option for accepted sockets.
 */
const buffer = Buffer.allocUnsafeSlow(64 << 10);

/**
 * Returns the option that makes a socket use this address instead of a lookup. The socket still gets the name, so Node
 * checks certificates against that.
 */
export function resolvedTo(address: string | undefined): { lookup?: LookupFunction } {
  if (address === undefined) return {};
  const family = isIP(address);
  return {
    // A TLS socket is not set up until `connect` has returned, so the answer must come later.
    lookup: (_name, options, answer) =>
      void MICROTASK.then(() => (options.all ? answer(null, [{ address, family }]) : answer(null, address, family))),
  };
}

/** Real TCP sockets. */
export const nodeSockets: Sockets = {
  connect: ({ host, port }, addresses) => {
    const callback = (bytes: number): boolean => socket.emit("data", buffer.subarray(0, bytes));
    const socket: Socket = process.getBuiltinModule("node:net").connect({
      host,
      port,
      ...resolvedTo(addresses?.[0]),
      noDelay: true,
      onread: { buffer, callback },
    });
    return socket;
  },
  makeListener: () => process.getBuiltinModule("node:net").createServer({ noDelay: true }),
};
