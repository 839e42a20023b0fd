import { connect, createServer, type Socket } from "node:net";

import type { Sockets } from "../runtime/index.js";

/**
 * The read buffer that all outgoing connections share, which saves Node's allocation per read. A listener may use the bytes
 * only until it returns. Node has no such option for accepted sockets.
 */
const buffer = Buffer.allocUnsafeSlow(64 << 10);

/** Real TCP sockets. */
export const nodeSockets: Sockets = {
  connect: ({ host, port }) => {
    const callback = (bytes: number): boolean => socket.emit("data", buffer.subarray(0, bytes));
    const socket: Socket = connect({ host, port, noDelay: true, onread: { buffer, callback } });
    return socket;
  },
  makeListener: () => createServer({ noDelay: true }),
};
