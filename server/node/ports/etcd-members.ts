// Learns the URLs at which the other members serve etcd's API, for the reply to etcd's MemberList.
//
// A node's URL is in its status, and cannot change while it runs. So each peer is asked once per boot id. Its URL is
// kept while it is down, and a node that has restarted meanwhile learns that URL from the others.
//
// A URL is fresh if this node has learned it since its start. The node also records the URLs in node.json, and lists
// such a remembered URL until it has a fresh one. Otherwise a node that starts before its peers would list only itself,
// and a client that asks once, as Vault does, would never fail over.

import { getOrMake } from "../../../runtime/index.js";
import { DiskFullError } from "../../../storage/index.js";
import { reportTo } from "../../../transport/index.js";
import type { NodeParts } from "../parts.js";

type Parts = Pick<NodeParts, "peers" | "identity" | "space" | "logger" | "shutdown">;
type Urls = Readonly<Record<number, string>>;

/** The interval at which the boot ids of the connected peers are compared. The comparison sends nothing. */
export const ETCD_MEMBERS_MS = 1000;

export class EtcdMembers {
  readonly #parts: Parts;
  readonly #group: string;
  /**
   * Each peer's URL, or null if it does not serve this group, and the boot id of the run that said so. A URL that
   * another peer has reported has the boot id "".
   */
  readonly #known = new Map<number, { readonly bootId: string; readonly url: string | null }>();
  readonly #asking = new Map<number, Promise<void>>();
  /** The URLs that node.json had at the start, of those members about which nothing has been learned since. */
  readonly #remembered: Map<number, string>;
  /** The URLs that were last handed to node.json, as JSON, or null if that write must be repeated. */
  #recorded: string | null;

  constructor(parts: Parts, group: string) {
    this.#parts = parts;
    this.#group = group;
    const { etcdUrls } = parts.identity;
    const urls = etcdUrls?.group === group ? etcdUrls.urls : {};
    this.#remembered = new Map(Object.entries(urls).map(([id, url]) => [Number(id), url]));
    this.#recorded = JSON.stringify(urls);
  }

  /** The last known URLs of the other members, by node id. */
  get urls(): Urls {
    return { ...Object.fromEntries(this.#remembered), ...this.freshUrls };
  }

  /** Only these are reported to the peers, because a peer may remember a newer URL than this node does. */
  get freshUrls(): Urls {
    return Object.fromEntries([...this.#known].flatMap(([id, { url }]) => (url === null ? [] : [[id, url]])));
  }

  /**
   * Asks the connected peers that have started since they were last asked. It takes a second at most, does not
   * wait for the disk, and never rejects.
   */
  async refresh(): Promise<void> {
    const { peers } = this.#parts;
    for (const urls of [this.#known, this.#remembered]) {
      for (const id of urls.keys()) if (!peers.ids.includes(id)) urls.delete(id);
    }
    const started = peers
      .membership()
      .members.filter(({ id, bootId }) => peers.isConnected(id) && this.#known.get(id)?.bootId !== bootId);
    await Promise.all(started.map(({ id, bootId }) => getOrMake(this.#asking, id, () => this.#ask(id, bootId))));
    this.#record();
  }

  async #ask(id: number, bootId: string): Promise<void> {
    const { peers } = this.#parts;
    const status = await peers.statusOf(id);
    this.#asking.delete(id);
    if (status === null || status.isOpeningEtcd) return;
    const etcd = status.etcd?.group === this.#group ? status.etcd : undefined;
    this.#learn(id, bootId, etcd?.url ?? null);
    for (const other of peers.ids) {
      const url = etcd?.peerUrls[other];
      if (url !== undefined && !this.#known.has(other)) this.#learn(other, "", url);
    }
  }

  #learn(id: number, bootId: string, url: string | null): void {
    this.#known.set(id, { bootId, url });
    this.#remembered.delete(id);
  }

  /** Writes the URLs to node.json in the background, if they have changed. */
  #record(): void {
    const { identity, logger, shutdown, space } = this.#parts;
    // A node that is closing may have released its directory, and one that is short of space needs its reserve for
    // data.
    if (shutdown.aborted || space.keeper.state !== "ok") return;
    const { urls } = this;
    const text = JSON.stringify(urls);
    if (text === this.#recorded) return;

    this.#recorded = text;
    identity.recordEtcdUrls({ group: this.#group, urls }).catch((error: unknown) => {
      if (error instanceof DiskFullError) {
        this.#recorded = null;
      } else {
        reportTo({ logger }, "the peers' etcd URLs could not be written to node.json; check the disk")(error);
      }
    });
  }
}
