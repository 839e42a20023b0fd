// Compares the nodes' histories (the earlier revisions of the store) in a simulated run whose disks fill. A node that
// is short of space leaves the history out of its snapshots, so equal replicas may write different snapshots. The other
// checks therefore compare the states without the history, and this class compares the histories in memory. A history
// may be shorter than the others only if it begins at such a snapshot.

import { concatBytes, getOrMake } from "../../../runtime/index.js";
import { joinChunks } from "../../../service/internal.js";
import type { KvStore } from "../../../kvraft/internal.js";
import type { ClusterEventOf, ClusterObserver } from "../observer.js";
import { hashBytes } from "../hash.js";

export class Histories implements ClusterObserver {
  readonly #storeOf: (server: number) => KvStore | undefined;
  readonly #fail: (message: string) => void;
  /** The servers whose disks have been full. A node goes on saving space for a minute after that. */
  readonly #shortOfSpace = new Set<number>();
  /** The store's revision after each log index. */
  readonly #revisions = new Map<number, number>();
  /** The first revision after each snapshot that may lack its history. */
  readonly #cuts = new Set<number>();
  /** The hash of the first history seen at each place in the log. A shortened history has a key of its own. */
  readonly #hashes = new Map<string, number>();

  constructor(storeOf: (server: number) => KvStore | undefined, fail: (message: string) => void) {
    this.#storeOf = storeOf;
    this.#fail = fail;
  }

  faultBegan({ fault, servers }: ClusterEventOf<"faultBegan">): void {
    if (fault.kind !== "diskFull") return;
    for (const server of servers) this.#shortOfSpace.add(server);
  }

  applied({ server, index }: ClusterEventOf<"applied">): void {
    const store = this.#storeOf(server);
    if (store !== undefined) this.#revisions.set(index, store.revision);
  }

  snapshotTaken({ server, index }: ClusterEventOf<"snapshotTaken">): void {
    const revision = this.#revisions.get(index);
    if (revision !== undefined && this.#shortOfSpace.has(server)) this.#cuts.add(revision + 1);
  }

  stateHash({ server, index }: ClusterEventOf<"stateHash">): void {
    this.compare(server, `entry ${index}`);
  }

  /** Whether a lack of space explains a history that begins at this revision. */
  mayBeginAt(oldest: number): boolean {
    return this.#cuts.has(oldest);
  }

  /** Compares a server's history with those that other servers had at the same `place` in the log. */
  compare(server: number, place: string): void {
    const store = this.#storeOf(server);
    if (store === undefined) return;
    const { oldest } = store.view.history;
    const key = this.mayBeginAt(oldest) ? `${place}, from ${oldest}` : place;
    const hash = hashBytes(concatBytes(joinChunks(store.snapshotWith(Infinity))));
    if (getOrMake(this.#hashes, key, () => hash) !== hash) {
      this.#fail(`server ${server} has a different history at ${place} than other servers`);
    }
  }
}
