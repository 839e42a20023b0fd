// The addresses at which a node calls the other nodes. `addressOf` takes a member's address from the first of these
// sources that has one:
//
// 1. The member list in the log. If the member was found elsewhere, `redirect` overrides that address.
// 2. The configuration. The list with which a cluster begins has no addresses.
// 3. A hint: an address that the member has announced when it connected, or that a peer has reported.
//
// The book only stores addresses. peers.ts fills it, and opens the connections.

import type { Member, MemberList } from "../../../consensus/index.js";
import type { NodeAddress } from "../../config/settings.js";
import { keyOf } from "./connections.js";

/** Maximum number of nodes whose address is remembered although no list of this node has it. */
export const MAX_HINTS = 64;

/** A node's id, and its address as text. The address is "" if it is unknown. */
export type MemberAddress = Pick<Member, "id" | "address">;

export class AddressBook {
  /** Rises with each call of `setLists`, so that a cache of addresses knows when to look them up again. */
  version = 0;
  readonly #configured: readonly NodeAddress[];
  /** The addresses exactly as the member lists in the logs have them. */
  #listed: readonly NodeAddress[] = [];
  /** Maps an outdated address in a member list, by its `keyOf`, to the address at which that member was found. */
  readonly #redirects = new Map<string, NodeAddress>();
  /** The newest hint for each id. A node that lags knows its leader only by these. */
  readonly #hints = new Map<number, NodeAddress>();
  /**
   * The address that each id has last announced in a handshake. It becomes a hint too, but there a peer's outdated
   * report may replace it, and a node announces it only once per connection.
   */
  readonly #announced = new Map<number, NodeAddress>();

  constructor(configured: readonly NodeAddress[]) {
    this.#configured = configured;
  }

  /** Returns the address at which to call a member, or undefined if no source has one. */
  addressOf({ id, address }: MemberAddress): NodeAddress | undefined {
    const listed = nodeAt(id, address);
    if (listed !== undefined) return this.#redirects.get(keyOf(listed)) ?? listed;
    return this.#configured.find((node) => node.id === id) ?? this.#hints.get(id);
  }

  /** Returns the address that node `id` announced when it last connected, or else a hint. */
  callerAddressOf(id: number): NodeAddress | undefined {
    return this.#announced.get(id) ?? this.#hints.get(id);
  }

  /** Returns the listed, configured, hinted and announced addresses. There may be duplicates. */
  all(): NodeAddress[] {
    return [...this.#listed, ...this.#configured, ...this.#hints.values(), ...this.#announced.values()];
  }

  /** Takes the addresses of the current member lists, and forgets the redirect of each address that has left them. */
  setLists(lists: readonly MemberList[]): void {
    const listed = lists.flatMap(({ members }) => members.flatMap(({ id, address }) => nodeAt(id, address) ?? []));
    for (const key of this.#listed.map(keyOf)) {
      const isStillListed = listed.some((node) => keyOf(node) === key);
      if (!isStillListed) this.#redirects.delete(key);
    }
    this.#listed = listed;
    this.version++;
  }

  /** Puts `node` in the place of a member's listed address, if it has one. Returns whether that is a change. */
  redirect(member: MemberAddress, node: NodeAddress): boolean {
    const listed = nodeAt(member.id, member.address);
    if (listed === undefined) return false;
    const current = this.#redirects.get(keyOf(listed)) ?? listed;
    if (keyOf(current) === keyOf(node)) return false;

    this.#redirects.set(keyOf(listed), node);
    return true;
  }

  /** Remembers where a node can be reached. Returns whether that is a change. */
  hint({ id, address }: MemberAddress): boolean {
    const node = dialableNodeAt(id, address);
    if (node === undefined) return false;
    const known = this.#hints.get(id);
    if (known !== undefined && keyOf(known) === keyOf(node)) return false;

    remember(this.#hints, node);
    return true;
  }

  /** Remembers the address that a node has announced in its handshake. */
  noteAnnounced({ id, address }: MemberAddress): void {
    const node = dialableNodeAt(id, address);
    if (node !== undefined) remember(this.#announced, node);
  }
}

/** Stores a node under its id. Beyond `MAX_HINTS`, the oldest id is forgotten. */
function remember(nodes: Map<number, NodeAddress>, node: NodeAddress): void {
  nodes.set(node.id, node);
  if (nodes.size > MAX_HINTS) nodes.delete(nodes.keys().next().value as number);
}

/** The inverse of `addressText`. Returns undefined for "", the unknown address. */
export function nodeAt(id: number, address: string): NodeAddress | undefined {
  const [, host, port] = /^\[?(.+?)\]?:(\d{1,5})$/.exec(address) ?? [];
  return host === undefined || Number(port) > 65_535 ? undefined : { id, host, port: Number(port) };
}

/** Like `nodeAt`, but also returns undefined for port 0, which stands for any free port. */
function dialableNodeAt(id: number, address: string): NodeAddress | undefined {
  const node = nodeAt(id, address);
  return node?.port === 0 ? undefined : node;
}
