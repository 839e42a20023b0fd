// Maps the ids of a log's members to the RPC endpoints (`ClientEnd`) through which this server calls them.

import { InvalidArgumentError } from "../runtime/index.js";
import type { ClientEnd } from "../labrpc/internal.js";
import type { Member, ReplicaState } from "./core/index.js";
import type { LogOptions } from "./engine.js";

/** Returns this server's id and those of all `peers`. @throws InvalidArgumentError */
export function idsOf(options: LogOptions): { myId: number; ids: readonly number[] } {
  // The option `me` is an index into `peers`. By default, a server's id is its index.
  const { peers, me, ids = peers.map((_, i) => i) } = options;
  const id = ids[me];
  if (id === undefined || ids.length !== peers.length) {
    throw new InvalidArgumentError(
      `me must be an index into the ${peers.length} peers, and each peer needs an id; got me ${me} and ${ids.length} ids`,
    );
  }
  return { myId: id, ids };
}

/**
 * The endpoints of the other servers. If the option `endOf` is set, it supplies them, and they change with the member
 * list. Otherwise they are the fixed `peers`.
 */
export class MemberEnds {
  readonly #state: ReplicaState;
  readonly #endOf: LogOptions["endOf"];
  readonly #ends = new Map<number, ClientEnd>();
  /** The `membersVersion` of the state for which `#ends` caches the results of `endOf`. */
  #cachedVersion = -1;

  constructor(options: LogOptions, state: ReplicaState) {
    this.#state = state;
    this.#endOf = options.endOf;
    if (this.#endOf === undefined) {
      idsOf(options).ids.forEach((id, i) => this.#ends.set(id, options.peers[i] as ClientEnd));
    }
  }

  /** Whether servers other than `peers` may exist. */
  get isDynamic(): boolean {
    return this.#endOf !== undefined;
  }

  /**
   * Whether to handle a request from server `id`. If the members can change, any id is accepted, because this server
   * may lag, and must then follow a leader that its log does not name yet.
   */
  accepts(id: number): boolean {
    return this.isDynamic || this.#ends.has(id);
  }

  /**
   * Returns the endpoint of server `id`. The core passes `member` if it has newer details than its member list: a
   * lagging Paxos server learns its leader's address from that leader's messages.
   */
  get(id: number, member?: Member): ClientEnd | undefined {
    if (this.#endOf === undefined) return this.#ends.get(id);
    if (member !== undefined) return this.#endOf(member);

    if (this.#cachedVersion !== this.#state.membersVersion) {
      this.#cachedVersion = this.#state.membersVersion;
      this.#ends.clear();
    }
    const cached = this.#ends.get(id);
    if (cached !== undefined) return cached;

    const listed = this.#state.members.list.members.find((each) => each.id === id);
    const stranger: Member = { id, incarnation: "", address: "", isVoter: false };
    const end = this.#endOf(listed ?? stranger);
    if (end !== undefined && listed !== undefined) this.#ends.set(id, end);
    return end;
  }
}
