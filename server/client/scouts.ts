// A link that expects a node id is refused if another node has taken over the address. That node may belong to the client's cluster
// all the same: members can swap addresses, and a restore may give them other ids. A scout is a second link to such an address. It
// expects no id, and carries no request unless home.ts accepts what its handshake shows.

import { isIdentityRefusal, RefusedError, type TcpEnd } from "../../transport/index.js";
import { addressText } from "../config/address-text.js";
import type { SeedAddress } from "../config/seeds.js";
import type { Link } from "./link.js";

function meetsOtherNode({ isTrusted, isRetired, address, end }: Link): boolean {
  const { error } = end.state();
  return (
    isTrusted && !isRetired && address.id !== undefined && error instanceof RefusedError && error.reason === "node"
  );
}

export class Scouts {
  readonly #links = new Map<string, Link>();
  readonly #open: (address: SeedAddress) => Link;

  constructor(open: (address: SeedAddress) => Link) {
    this.#open = open;
  }

  get links(): Link[] {
    return [...this.#links.values()];
  }

  /**
   * Returns the connection that best explains why `link` is refused. With TLS, a link that expects another id ends at the
   * certificate, so only its scout learns that the node belongs to another cluster.
   */
  explain(link: Link): TcpEnd {
    const scout = meetsOtherNode(link) ? this.#links.get(addressText(link.address)) : undefined;
    return scout !== undefined && isIdentityRefusal(scout.end.state().error) ? scout.end : link.end;
  }

  /** Opens the scouts that these links need, and closes the others. */
  update(others: readonly Link[]): void {
    for (const { address } of others.filter(meetsOtherNode)) {
      const { host, port } = address;
      if (!this.#links.has(addressText(address))) this.#links.set(addressText(address), this.#open({ host, port }));
    }
    for (const [key, scout] of this.#links) {
      const here = others.filter((link) => link.isAt(scout.address));
      // A scout that was accepted may be the only way to the cluster, until an ordinary link has connected.
      const isNeeded = here.some(meetsOtherNode) || (scout.isUsable && !others.some(({ isUsable }) => isUsable));
      if (isNeeded) continue;
      this.#links.delete(key);
      void scout.end.close();
    }
  }
}
