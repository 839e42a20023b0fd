// Learns the URLs at which the other members serve etcd's API, for the reply to etcd's MemberList.
//
// A node's URL is in its status, and cannot change while it runs. So each peer is asked once per boot id. Its URL is
// remembered while it is down, and a node that has restarted meanwhile learns that URL from the others.

import { getOrMake } from "../../runtime/index.js";
import type { Peers } from "../peers/peers.js";

/** The interval at which the boot ids of the connected peers are compared. The comparison sends nothing. */
export const ETCD_MEMBERS_MS = 1000;

export class EtcdMembers {
  readonly #peers: Peers;
  readonly #group: string;
  /**
   * Each peer's URL, or null if it does not serve this group, and the boot id of the run that said so. A URL that
   * another peer has reported has the boot id "".
   */
  readonly #known = new Map<number, { readonly bootId: string; readonly url: string | null }>();
  readonly #asking = new Map<number, Promise<void>>();

  constructor(peers: Peers, group: string) {
    this.#peers = peers;
    this.#group = group;
  }

  /** The known URLs of the other members, by node id. */
  get urls(): Record<number, string> {
    return Object.fromEntries([...this.#known].flatMap(([id, { url }]) => (url === null ? [] : [[id, url]])));
  }

  /**
   * Asks the connected peers that have started since they were last asked. It takes a second at most, and never
   * rejects.
   */
  async refresh(): Promise<void> {
    const peers = this.#peers;
    for (const id of this.#known.keys()) if (!peers.ids.includes(id)) this.#known.delete(id);
    const started = peers
      .membership()
      .members.filter(({ id, bootId }) => peers.isConnected(id) && this.#known.get(id)?.bootId !== bootId);
    await Promise.all(started.map(({ id, bootId }) => getOrMake(this.#asking, id, () => this.#ask(id, bootId))));
  }

  async #ask(id: number, bootId: string): Promise<void> {
    const status = await this.#peers.statusOf(id);
    this.#asking.delete(id);
    if (status === null || status.isOpeningEtcd) return;
    const etcd = status.etcd?.group === this.#group ? status.etcd : undefined;
    this.#known.set(id, { bootId, url: etcd?.url ?? null });
    for (const other of this.#peers.ids) {
      const url = etcd?.peerUrls[other];
      if (url !== undefined && !this.#known.has(other)) this.#known.set(other, { bootId: "", url });
    }
  }
}
