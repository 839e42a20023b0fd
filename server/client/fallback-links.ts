// Lets a client (discovery.ts) still reach its cluster after the node ids behind its addresses have changed.
//
// A link, the client's connections to one address, may expect a node id. It is then refused if another node has taken
// over the address. That node may belong to the client's cluster all the same: members can swap addresses, and a
// restore may give them other ids. A fallback is a second link to such an address. It expects no id, and carries no
// request unless home.ts accepts what its handshake shows.

import { isIdentityRefusal, RefusedError, type TcpEnd } from "../../transport/index.js";
import { addressText } from "../config/address-text.js";
import type { SeedAddress } from "../config/seed-addresses.js";
import type { Link } from "./link.js";

function meetsOtherNode({ isTrusted, isRetired, address, end }: Link): boolean {
  const { error } = end.state();
  return (
    isTrusted && !isRetired && address.id !== undefined && error instanceof RefusedError && error.reason === "node"
  );
}

export class FallbackLinks {
  readonly #links = new Map<string, Link>();
  readonly #open: (address: SeedAddress) => Link;

  constructor(open: (address: SeedAddress) => Link) {
    this.#open = open;
  }

  get links(): Link[] {
    return [...this.#links.values()];
  }

  /**
   * Returns the connection that best explains why `link` is refused. With TLS, a link that expects another id ends at
   * the certificate, so only its fallback learns that the node belongs to another cluster.
   */
  explain(link: Link): TcpEnd {
    const fallback = meetsOtherNode(link) ? this.#links.get(addressText(link.address)) : undefined;
    return fallback !== undefined && isIdentityRefusal(fallback.end.state().error) ? fallback.end : link.end;
  }

  /** Opens the fallbacks that these links need, and closes the others. */
  update(others: readonly Link[]): void {
    for (const { address } of others.filter(meetsOtherNode)) {
      const { host, port } = address;
      if (!this.#links.has(addressText(address))) this.#links.set(addressText(address), this.#open({ host, port }));
    }
    for (const [key, fallback] of this.#links) {
      const here = others.filter((link) => link.isAt(fallback.address));
      // A fallback that was accepted may be the only way to the cluster, until an ordinary link has connected.
      const isNeeded = here.some(meetsOtherNode) || (fallback.isUsable && !others.some(({ isUsable }) => isUsable));
      if (isNeeded) continue;
      this.#links.delete(key);
      void fallback.end.close();
    }
  }
}
