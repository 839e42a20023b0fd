// Warns if a node listens on loopback by accident. For example, Debian's /etc/hosts maps a machine's own name to
// 127.0.1.1. A node that listens on that name starts, but no peer can reach it.

import { isIP } from "../../../runtime/index.js";
import type { Logger, TransportServer } from "../../../transport/index.js";
import type { ResolvedNode } from "../../config/config.js";
import type { Peers } from "./peers.js";

interface ListeningNode {
  readonly config: ResolvedNode;
  readonly transport: TransportServer;
  readonly peers: Peers;
}

export const isLoopback = (address: string): boolean => address === "::1" || /^(::ffff:)?127\./.test(address);

/**
 * Returns a warning if the node listens on loopback because its own name resolves to that, while a peer is on another
 * machine.
 */
export function loopbackWarning({ config, transport, peers }: ListeningNode): string | undefined {
  const { host: name } = config.address;
  const { host: bound } = transport.address;
  if (config.bind.host !== name || isIP(name) !== 0 || !isLoopback(bound)) return undefined;
  if (peers.ipAddresses().every(isLoopback)) return undefined;
  return (
    `its own name ${name} resolves to the loopback address ${bound}, so its peers on other machines cannot reach it; ` +
    "correct /etc/hosts or DNS, or set bind, and restart it"
  );
}

/** Logs the warning once, as soon as it applies. The peers' names may resolve long after the start. */
export function logLoopbackWarning(node: ListeningNode, logger: Logger): void {
  const check = (): void => {
    const warning = loopbackWarning(node);
    if (warning === undefined) return;
    unsubscribe();
    logger.warn({ host: node.config.address.host }, `node ${node.config.myid}: ${warning}`);
  };
  const unsubscribe = node.peers.onMembership(check);
  check();
}
