// Delays the steps of a change of members until clients, and the shard map of a sharded store, know the new addresses.
// A group's leader asks here (through membership.ts) before it promotes a learner or removes a voter.
//
// A learner gets its vote only once the shard map and the connected clients know its address. Voters are removed only
// after their successors vote. Everyone therefore knows a remaining voter, and a removed machine may be switched off at
// once, however many changes follow each other.
//
// A sharded store may span several clusters. Its shard map lists the addresses of each one, and is itself stored in a
// group, possibly of another cluster. "The map's leader" is the leader of that group.
//
// - Clients follow the members with a long poll, whose next request acknowledges the last reply; see
//   ../../protocol/followers.ts. A client that hangs must not block the cluster, so the wait for clients is limited.
// - The map's leader stores this cluster's new addresses, and then acknowledges them with the RPC `Receipt`. The
//   cluster records the acknowledgement in its system group (`USERS_GROUP`, which also holds the users). This wait has
//   no limit, because a cluster whose addresses the map has missed cannot be found again.
// - If the cluster holds no shards, the wait for the map is limited. An operator may have taken such a cluster out of
//   the store while the cluster was down, and then no acknowledgement will ever come.
//
// The removal of a living voter waits too, until the addresses of the remaining voters are known. Suppose that nodes 1
// and 2 have moved, and node 3 is to be removed: a client that has missed the moves can reach only node 3. Here the
// wait for the map is always limited, so that a machine can be retired while the map is down.

import type { DesiredMembers } from "../../../consensus/index.js";
import { makeService, type Service } from "../../../labrpc/internal.js";
import { InvalidArgumentError, isCount, KvraftError } from "../../../runtime/index.js";
import { reportTo, singleFlight, type SingleFlight } from "../../../transport/index.js";
import { MAP_SHARD, ShardMemberAt } from "../../../shards/internal.js";
import type { NodeParts } from "../parts.js";
import { addressText } from "../../config/address-text.js";
import { USERS_GROUP } from "../../config/settings.js";
import type { Group } from "../group/group.js";
import { WRITE_DEADLINE } from "../../protocol/admin.js";
import { Followers } from "../../protocol/followers.js";
import { ANNOUNCEMENTS_SERVICE, type MapAck } from "../../protocol/members.js";
import { validityMs } from "./promotions.js";
import { setMapAck, type SystemState } from "../../system-group/system-state.js";

/** The length of each of the limited waits above. */
const WAIT_LIMIT_MS = 10_000;

/**
 * One node's reply to the RPC `Unaware`. Its flags `map`, `idleMap` and `clients` each say that this party is still
 * unaware of a member's address.
 */
interface UnawareReply {
  /** Whether the address is missing from a shard map of which this cluster holds shards. */
  readonly map: boolean;
  /** Whether the address is missing from a shard map of which this cluster holds no shards. */
  readonly idleMap?: boolean;
  /**
   * Whether the node's replica of the system group is current. Only then is its `map` reliable, because a node that has
   * left that group sees no further acknowledgement.
   */
  readonly isCurrent?: boolean;
  /** Whether a client that is connected to the node lacks the address. */
  readonly clients: boolean;
  /** Whether clients may be waiting to reconnect to the node. That matters only if it is about to leave. */
  readonly reconnecting?: boolean;
}

/** The addresses that must be known before a step. */
interface Question {
  readonly addresses: readonly string[];
  /** The longest time to wait for the shard map. */
  readonly mapTimeoutMs: number;
  /**
   * Whether the step removes node `id`. The leader decides that, and not the node in its reply, because the node may
   * not have learned of its removal yet.
   */
  readonly removes?: (id: number) => boolean;
}

/** The most addresses that one `Unaware` RPC may ask about. No cluster has this many members. */
const MAX_ADDRESSES = 64;

/** The progress of asking all nodes one `Question`, which is repeated until their replies allow the step. */
interface Inquiry {
  readonly beganAtMs: number;
  /** When the leader last asked for the step. An inquiry that it no longer asks for is dropped. */
  askedAtMs: number;
  /** When the peers' replies last allowed the step. */
  allowedAtMs: number;
}

export class Announcements {
  readonly followers: Followers;
  readonly service: Service;
  readonly #parts: NodeParts;
  readonly #state: SystemState;
  /** The inquiries by the learner's id and address, or by the generation of a removal. */
  readonly #inquiries = new Map<string, Inquiry>();
  readonly #inBackground: SingleFlight<Inquiry>;

  constructor(parts: NodeParts, state: SystemState) {
    this.#parts = parts;
    this.#state = state;
    this.#inBackground = singleFlight(
      reportTo({ logger: parts.logger }, "asking the peers about an address has failed"),
    );
    const connected = (): string[] => parts.transport.connections().map(({ remoteAddress }) => remoteAddress);
    this.followers = new Followers(parts.runtime.clock, connected);
    this.service = makeService(ANNOUNCEMENTS_SERVICE, {
      Unaware: (addresses: unknown): UnawareReply => this.#findUnaware(addressesIn(addresses)),
      Receipt: async (ack: unknown, caller): Promise<{ isLogged: boolean }> => {
        if (!isMapAck(ack)) throw new InvalidArgumentError("malformed request: expected a shard map's acknowledgement");
        try {
          await parts.access.checkOperator(caller, "confirm the addresses in a shard map");
          return { isLogged: await this.#commitAck(ack) };
        } catch (error) {
          if (!(error instanceof KvraftError)) throw error;
          return { isLogged: false };
        }
      },
    });
  }

  /** Whether a learner may be promoted. */
  allowsPromotion(id: number, address: string): boolean {
    return this.#inquire(`${id}=${address}`, { addresses: [address], mapTimeoutMs: Infinity });
  }

  /** Whether the living voters that `desired` lacks may be removed. */
  allowsRemoval(desired: DesiredMembers | null): boolean {
    const remainingVoters = (desired?.members ?? []).filter(({ isVoter }) => isVoter);
    const addresses = remainingVoters.map(({ address }) => address).filter((address) => address !== "");
    const removes = (id: number): boolean => desired?.members.every((member) => member.id !== id) === true;
    return this.#inquire(`removal ${desired?.generation}`, {
      addresses,
      mapTimeoutMs: WAIT_LIMIT_MS,
      removes,
    });
  }

  /**
   * Returns a text for the node's status that says which promotion waits for a shard map, or undefined if none does.
   */
  obstacle(): string | undefined {
    const present = this.#system?.raft.members().latest.members ?? [];
    const isToVote = (id: number): boolean =>
      this.#state.target?.members.some((m) => m.id === id && m.isVoter) === true;
    const learner = present.find(
      ({ id, address, isVoter }) => !isVoter && isToVote(id) && this.#mapLacks(address, "holding"),
    );
    if (learner === undefined) return undefined;
    return `node ${learner.id} waits until the shard map has its address; the cluster with the map needs a leader`;
  }

  /** Answers from the last inquiry, and begins another if that does not allow the step. */
  #inquire(key: string, question: Question): boolean {
    const nowMs = this.#parts.runtime.clock.now();
    const validMs = validityMs(this.#parts.config.electionTimeout);

    // Drop the inquiries for steps that the leader no longer asks for.
    for (const [old, { askedAtMs }] of this.#inquiries) {
      if (nowMs - askedAtMs > Math.max(WAIT_LIMIT_MS, validMs)) this.#inquiries.delete(old);
    }

    const inquiry = this.#inquiries.get(key) ?? { beganAtMs: nowMs, askedAtMs: 0, allowedAtMs: -Infinity };
    this.#inquiries.set(key, inquiry);
    inquiry.askedAtMs = nowMs;
    if (nowMs - inquiry.allowedAtMs < validMs) return true;
    this.#inBackground(inquiry, () => this.#ask(question, inquiry));
    return false;
  }

  get #system(): Group | undefined {
    return this.#parts.groups.get(USERS_GROUP);
  }

  /**
   * Runs one round of an inquiry: asks this node and its connected peers, and notes if their replies allow the step.
   */
  async #ask({ addresses, mapTimeoutMs, removes }: Question, inquiry: Inquiry): Promise<void> {
    const { peers, runtime } = this.#parts;
    const asked = peers.ids.filter((id) => peers.isConnected(id));
    const replies = await Promise.all(
      asked.map((id) => peers.call<UnawareReply>(id, `${ANNOUNCEMENTS_SERVICE}.Unaware`, addresses)),
    );
    // A silent node may have unaware clients.
    const silent: UnawareReply = { map: false, clients: true };
    const answers = [
      { id: peers.myid, reply: this.#findUnaware(addresses) },
      ...asked.map((id, i) => ({ id, reply: replies[i] ?? silent })),
    ];

    const nowMs = runtime.clock.now();
    const waitedMs = nowMs - inquiry.beganAtMs;
    // Whether clients may be reconnecting to a node that the step removes.
    const isReconnecting = answers.some(({ id, reply }) => removes?.(id) && reply.reconnecting);
    // About the map, believe only the nodes whose system group is current, if there are any.
    const current = answers.filter(({ reply }) => reply.isCurrent);
    const mapIsUnaware = (current.length > 0 ? current : answers).some(({ reply }) => reply.map);
    // Clients, and a map of which this cluster holds no shards, get only the limited wait.
    const needsLimitedWait = isReconnecting || answers.some(({ reply }) => reply.clients || reply.idleMap);
    const mustWait = (mapIsUnaware && waitedMs < mapTimeoutMs) || (needsLimitedWait && waitedMs < WAIT_LIMIT_MS);
    if (!mustWait) inquiry.allowedAtMs = nowMs;
  }

  #findUnaware(addresses: readonly string[]): UnawareReply {
    return {
      map: addresses.some((address) => this.#mapLacks(address, "holding")),
      idleMap: addresses.some((address) => this.#mapLacks(address, "idle")),
      isCurrent: this.#system?.service.isCurrent === true,
      clients: this.#clientsLack(addresses),
      reconnecting: this.followers.mayReconnect,
    };
  }

  /** Whether a client that follows the members at this node lacks one of the addresses. */
  #clientsLack(addresses: readonly string[]): boolean {
    const { members } = this.#parts.peers.membership();
    // If this node knows no member at an address yet, then no client can have learned it here. `someLack(undefined)` is
    // true in that case, unless there is no client. The set avoids asking twice.
    const membersAtAddresses = new Set(
      addresses.map((address) => members.find((each) => addressText(each) === address)),
    );
    return [...membersAtAddresses].some((member) => this.followers.someLack(member));
  }

  /**
   * Whether a shard map may lack `address`, judging by its last acknowledgement. A map counts only if this cluster
   * has the given role in its store: it is "holding" shards, or "idle".
   */
  #mapLacks(address: string, role: "holding" | "idle"): boolean {
    const { groups, peers } = this.#parts;
    return [...this.#state.mapAcks.values()].some(({ group, generation, servers }) => {
      const followsMembers = servers !== null;
      if (!followsMembers) return false;
      const actualRole = hasShards(groups.get(group)) ? "holding" : "idle";
      if (actualRole !== role) return false;
      // The map may have dropped an address since an older acknowledgement.
      return !servers.includes(address) || generation < peers.membership().generation;
    });
  }

  /**
   * Commits a shard map's acknowledgement to the system group. Resolves to false if the acknowledgement comes from
   * another store, such as the store from before a restore.
   */
  async #commitAck(ack: MapAck): Promise<boolean> {
    const { clients, groups } = this.#parts;
    const system = this.#system;
    const store = storeIdOf(groups.get(ack.group));
    if (system === undefined || store !== ack.store) return false;
    await clients.clientOf(system).submit(setMapAck(ack), WRITE_DEADLINE);
    return true;
  }
}

/** Returns the id of the sharded store that the group has joined, if any. */
function storeIdOf(group: Group | undefined): string | undefined {
  const enrollment = group?.kv?.group.enrollment;
  return enrollment?.member[ShardMemberAt.store];
}

function hasShards(group: Group | undefined): boolean {
  return [...(group?.kv?.group.slots ?? [])].some(([shard, { state }]) => shard !== MAP_SHARD && state !== "gone");
}

function isMapAck(value: unknown): value is MapAck {
  const { store, group, revision, generation, servers } = (value ?? {}) as Partial<MapAck>;
  const hasServers = servers === null || (Array.isArray(servers) && servers.every((each) => typeof each === "string"));
  return (
    typeof store === "string" && typeof group === "string" && isCount(revision) && isCount(generation) && hasServers
  );
}

/**
 * Reads the addresses of an inquiry. Each member among them costs a pass over the node's connections, and any client
 * may ask.
 */
function addressesIn(args: unknown): string[] {
  const addresses = [args].flat();
  if (addresses.length <= MAX_ADDRESSES && addresses.every((each) => typeof each === "string")) return addresses;
  throw new InvalidArgumentError(`malformed request: expected at most ${MAX_ADDRESSES} addresses`);
}
