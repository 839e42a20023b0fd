import type { Listener, Sockets } from "../../../runtime/index.js";

/** Returns sockets for which every address stands for one Unix socket or named pipe. They keep no process alive. */
export function localSockets(path: string): Sockets {
  return {
    connect: () => process.getBuiltinModule("node:net").connect(path).unref(),
    makeListener: (): Listener => {
      const server = process.getBuiltinModule("node:net").createServer((socket) => socket.unref());
      const listenAt = server.listen.bind(server);
      const listen: Listener["listen"] = ({ backlog }, onListening) =>
        // Without `exclusive`, a worker of node:cluster would ask the primary process to listen in its place.
        listenAt({ path, backlog, exclusive: true }, onListening).unref();
      return Object.assign(server, { listen, address: () => ({ address: "localhost", port: 0 }) });
    },
  };
}
