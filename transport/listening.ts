import type { Listener } from "../runtime/index.js";
import { ListenError } from "./errors.js";

type ListenAddress = Parameters<Listener["listen"]>[0];

/**
 * Starts listening. The host "::" stands for all addresses of both families, so on a kernel without IPv6 it means
 * "0.0.0.0". Later errors concern single connections that could not be accepted, and are ignored. @throws ListenError
 */
export function listenOn(listener: Listener, at: ListenAddress): Promise<void> {
  return new Promise((resolve, reject) => {
    const onError = (cause: NodeJS.ErrnoException): void => {
      if (at.host !== "::" || cause.code !== "EAFNOSUPPORT") return reject(new ListenError(at.host, at.port, cause));
      listener.off("error", onError);
      resolve(listenOn(listener, { ...at, host: "0.0.0.0" }));
    };
    listener.on("error", onError);
    // Without `exclusive`, the workers of node:cluster would share one port, and a caller would reach any of their
    // nodes.
    const options = { ...at, exclusive: true };
    listener.listen(options, resolve);
  });
}
