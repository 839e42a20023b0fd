// Member discovery: a client connects to its seeds, the addresses passed to `connect`, asks them for the members, and
// then connects to those too.
//
// Terms:
// - A link (link.ts) holds the connections to one address. It is a seed, or is learned from a list of members.
// - The home is the cluster that the client belongs to. A link's `objection` is home.ts's reason not to use the link.
// - A node's handshake has three ids: its cluster's random identity, an instance id that changes with each restore of
//   that cluster from a backup, and the boot id, which is the random id of the node's process.
// - An address is retired once it has left the list of members. A node is removed once its id has left that list.
//
// An advertised address may mean another machine to the client: behind a tunnel, "127.0.0.1:7002" can be a local
// cluster with the same name, ids and secret. So a learned address carries no request until its handshake shows the
// boot id that a trusted node has reported for that member, or the home's identity and instance id. From then on it is
// trusted like a seed.
//
// The client follows the members with a long poll, and asks again whenever it loses a connection. A trusted address can
// come to lead to another cluster, so home.ts decides which nodes the client believes.

import { pausesOf, type Clock, type TimerHandle } from "../../runtime/index.js";
import { ANY_INSTANCE, isIdentityRefusal, RefusedError, type TcpEnd } from "../../transport/index.js";
import { addressText } from "../config/address-text.js";
import type { SeedAddress } from "../config/seed-addresses.js";
import { NODE_GROUP, type NodeAddress } from "../config/settings.js";
import { MEMBERS_SERVICE, type Member, type Membership } from "../protocol/members.js";
import { refusalOf } from "./ends.js";
import { Home, withRestartAdvice } from "./home.js";
import { Link, type LinkOptions } from "./link.js";
import { MemberPolls } from "./member-polls.js";
import { FallbackLinks } from "./fallback-links.js";
import { SplitWarning, warnOfSplit } from "./split-warning.js";

const LIST = `${NODE_GROUP}/${MEMBERS_SERVICE}.List`;
/** The least time between two refreshes of the member list. */
const REFRESH_MS = 250;
/** While a connected address is not trusted yet, the time between refreshes doubles up to this. */
const MAX_RECHECK_MS = 30_000;
/**
 * Seeds may lead to different clusters, of which the client chooses one, its home. If some seeds have not answered
 * after this long, it chooses among the others.
 */
const CHOICE_MS = 500;
/**
 * The client waits this long for seeds that tell it to try again, or whose list of members is on its way. That covers
 * an election and a reconnection.
 */
const BUSY_CHOICE_MS = 4000;

/** Whether a link's address is a current address of the home, which may be passed on to another client. */
const isCurrentAddress = ({ isTrusted, isRetired, objection }: Link): boolean =>
  isTrusted && !isRetired && objection === null;
/** Whether a link is expected to reach a member of the home. A retired address counts only while it still works. */
const leadsHome = ({ isTrusted, isRemoved, isRetired, isUsable }: Link): boolean =>
  isTrusted && !isRemoved && (isUsable || !isRetired);
const refusalReasonOf = (end: TcpEnd): RefusedError["reason"] | undefined =>
  (end.state().error as Partial<RefusedError> | null)?.reason;
/**
 * Whether a node refuses the client for a reason that retrying cannot cure, such as a wrong secret or version. The
 * other reasons are "try again later", another cluster at the address, and another node id at the address.
 */
function refusesForGood(end: TcpEnd): boolean {
  const reason = refusalReasonOf(end);
  return reason !== undefined && reason !== "busy" && reason !== "cluster" && reason !== "node";
}
const isOtherCluster = (end: TcpEnd): boolean => refusalReasonOf(end) === "cluster";

/** The members of a cluster as a client knows them, and its links to them. */
export class Discovery {
  /** The members, sorted by id. Until a node has listed them, these are the seeds whose ids are known. */
  members: readonly NodeAddress[] = [];
  /** All links. Those whose address names a node id come first. */
  links: readonly Link[];
  readonly seeds: readonly Link[];
  /** How often the client has moved to a restored cluster. */
  restores = 0;
  readonly home: Home;
  /** @internal Notices that the cluster is split by a restore. */
  readonly split: SplitWarning;
  /** Whether `CHOICE_MS` has passed. */
  #isOverdue = false;
  /** Whether the choice of the home still waits for busy seeds and for lists of members; see `BUSY_CHOICE_MS`. */
  #isPatient = true;
  #cancelChoice: () => void;
  /** The seeds that have been listed as the address of a member. */
  readonly #advertised = new WeakSet<Link>();
  /** The links that were responsive at their last change. */
  readonly #connected = new WeakSet<Link>();
  readonly #polls: MemberPolls;
  readonly #options: LinkOptions;
  readonly #clock: Clock;
  readonly #listeners = new Set<() => void>();
  /** The links to the addresses that the client has learned from a list of members, by node id. */
  readonly #learned = new Map<number, Link>();
  /** Second links, which expect no node id, to addresses at which another node has answered. */
  readonly #fallbacks = new FallbackLinks((address) => new Link(address, false, this.#options, this.#onLinkChange));
  /** The links with a request for the members in flight. */
  readonly #asking = new Set<Link>();
  /** The newest list of members. Its `generation` is 0 until the members first change, and rises with each change. */
  #listed: Membership | null = null;
  #refreshedAtMs = -Infinity;
  #recheckMs = REFRESH_MS;
  #recheckTimer: TimerHandle | undefined;
  #isClosed = false;

  /**
   * The nodes that `KvClient.status` asks, which are usually the members. But a program can examine only some nodes by
   * giving every seed an id. That choice holds until the members change, because it is out of date then.
   */
  get reported(): readonly NodeAddress[] {
    const given = this.seeds.flatMap(({ address }) =>
      address.id === undefined ? [] : [{ ...address, id: address.id }],
    );
    const allSeedsHaveIds = given.length === this.seeds.length;
    const membersHaveChanged = (this.#listed?.generation ?? 0) > 0;
    return allSeedsHaveIds && !membersHaveChanged ? given.sort((a, b) => a.id - b.id) : this.members;
  }

  /** If `identity` is given, the client believes only the nodes of that cluster. */
  constructor(seeds: readonly SeedAddress[], options: LinkOptions, identity?: string) {
    this.home = new Home(identity);
    this.split = new SplitWarning((message) => warnOfSplit(options, message));
    this.#options = { ...options, clusterIdentity: () => this.home.identity };
    this.#clock = options.runtime.clock;
    this.#polls = new MemberPolls(this.#clock, (link, reply) => {
      this.#onList(link, reply);
      this.#update();
    });
    this.seeds = seeds.map((seed) => new Link(seed, true, this.#options, this.#onLinkChange));
    this.links = this.seeds;
    this.#cancelChoice = pausesOf(this.#clock).afterRunning(CHOICE_MS, () => this.#onOverdue());
    this.#update();
  }

  /** The newest list of members that a node has sent, or null. */
  get listed(): Membership | null {
    return this.#listed;
  }

  /** The addresses with which another client can reach this cluster now. */
  get addresses(): string[] {
    return [...new Set(this.links.flatMap((link) => (isCurrentAddress(link) ? addressText(link.address) : [])))];
  }

  /** The connections that are known to lead to this cluster. */
  get trustedEnds(): TcpEnd[] {
    return this.links.filter(leadsHome).map(({ end }) => end);
  }

  /**
   * Returns the error with which calls should fail because retrying cannot help, or null. Once the client has met its
   * cluster, another node at one of its addresses counts as a dead one, because machines are reused. Only if other
   * clusters have taken all addresses is that an error.
   */
  refusal(): RefusedError | null {
    // `explain` picks the connection, a link's own or its fallback's, whose error best says why the link is refused.
    const ends = this.links.filter(leadsHome).map((link) => this.#fallbacks.explain(link));
    const refusal = refusalOf(ends);
    if (refusal === null || !this.home.isKnown) return refusal;

    if (ends.every(isOtherCluster)) return this.#refusalByOtherClusters(refusal);

    const refusing = ends.filter(refusesForGood);
    return 2 * refusing.length > ends.length ? refusalOf(refusing) : null;
  }

  /** Returns the error for a client at whose trusted addresses only other clusters answer, or null if there is hope. */
  #refusalByOtherClusters(refusal: RefusedError): RefusedError | null {
    // A new member may not have accepted the client yet, for example because it lacks the users.
    const learned = Array.from(this.#learned.values(), (link) => this.#fallbacks.explain(link));
    if (!learned.every(isOtherCluster)) return null;

    if (!isIdentityRefusal(refusal)) return refusal;
    return new RefusedError(refusal.reason, withRestartAdvice(refusal.message), refusal.detail);
  }

  /** Waits briefly for the client to choose its cluster, and resolves to whether it has. */
  async untilHome(): Promise<boolean> {
    const isHopeless = (): boolean => this.seeds.every(({ wasTried, isReady }) => wasTried && !isReady);
    await this.until(() => this.home.isKnown || this.home.conflict !== null || isHopeless(), 2 * CHOICE_MS);
    return this.home.isKnown;
  }

  /** Calls `listener` whenever the client has moved to a restored cluster. */
  onRestored(listener: () => void): void {
    let { restores } = this;
    this.onChange(() => {
      if (restores === this.restores) return;
      restores = this.restores;
      listener();
    });
  }

  /** Whether no better member list is to be expected soon. */
  get isSettled(): boolean {
    const isPending = ({ address, wasTried }: Link): boolean => address.id === undefined && !wasTried;
    // A list has arrived, or none will be accepted because the seeds are tied between clusters.
    if (this.#listed !== null || this.home.conflict !== null) return true;
    // A seed has connected, and its list will count as soon as the client has chosen its home.
    if (!this.home.isKnown && this.seeds.some(({ isReady }) => isReady)) return false;
    // A list is on its way, or the first connection to a seed may still reveal that node's id.
    if (this.#asking.size > 0 || this.seeds.some(isPending)) return false;
    // No node has sent a list. The client makes do with the seeds once one of them works or all have been tried.
    return this.seeds.some(({ isUsable }) => isUsable) || this.seeds.every(({ wasTried }) => wasTried);
  }

  /** Calls `listener` after each change of the members or of a link. Returns the function that unsubscribes it. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** Resolves once `condition` holds after a change, the process has run for `timeoutMs`, or the client is closed. */
  until(condition: () => boolean, timeoutMs: number): Promise<void> {
    if (this.#isClosed || condition()) return Promise.resolve();
    return new Promise((resolve) => {
      const end = (): void => {
        cancel();
        unsubscribe();
        resolve();
      };
      const cancel = pausesOf(this.#clock).afterRunning(timeoutMs, end);
      const unsubscribe = this.onChange(() => {
        if (this.#isClosed || condition()) end();
      });
    });
  }

  /** Asks the reachable nodes for the members again, unless that was done a moment ago. */
  refresh(): void {
    const nowMs = this.#clock.now();
    if (nowMs - this.#refreshedAtMs < REFRESH_MS) return;
    this.#refreshedAtMs = nowMs;
    for (const link of this.links) this.#ask(link);
  }

  /**
   * Waits until the client has its own links to these living members, so that it can do without the nodes that it knew
   * before.
   */
  async reach(ids: readonly number[], timeoutMs: number): Promise<void> {
    const isPending = (id: number): boolean => {
      const link = this.#learned.get(id);
      if (link === undefined) return !this.members.some((member) => member.id === id);
      // Behind a tunnel, an advertised address may never answer.
      return !link.isUsable && link.end.state().error === null && this.#clock.now() - link.openedAtMs < timeoutMs;
    };
    if (!ids.some(isPending)) return;
    for (const link of this.links) this.#ask(link);
    await this.until(() => !ids.some(isPending), timeoutMs);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#polls.close();
    if (this.#recheckTimer !== undefined) this.#clock.clearTimeout(this.#recheckTimer);
    this.#cancelChoice();
    for (const listener of this.#listeners) listener();
    await Promise.all(this.links.map(({ end }) => end.close()));
  }

  /** Runs after `CHOICE_MS`. If the client has no home by then, it gives the busy seeds until `BUSY_CHOICE_MS`. */
  #onOverdue(): void {
    this.#isOverdue = true;
    if (this.home.isKnown) {
      this.#isPatient = false;
    } else {
      this.#cancelChoice = pausesOf(this.#clock).afterRunning(BUSY_CHOICE_MS - CHOICE_MS, () => {
        this.#isPatient = false;
        this.#update();
      });
    }
    this.#update();
  }

  readonly #onLinkChange = (link: Link): void => {
    this.#review();

    // Ask a node that has connected for the members. After a lost connection ask all nodes, since it may have left.
    if (link.end.isResponsive) {
      this.#ask(link);
    } else if (this.#connected.has(link)) {
      this.refresh();
    }

    // Remember the link's state for its next change.
    if (link.end.isResponsive) {
      this.#connected.add(link);
    } else {
      this.#connected.delete(link);
    }
    this.#update();
  };

  /**
   * Shuts out the links to other clusters, and takes the newest members that the remaining ones have listed. It must
   * run between each change of the links and the next use of their `objection` or of `#listed`, and may run more often.
   */
  #review(): void {
    const { seeds, links } = this;
    const busy = this.#isPatient ? seeds.filter(({ end }) => refusalReasonOf(end) === "busy") : [];
    const survey = {
      seeds,
      links,
      busy,
      fallbacks: this.#fallbacks.links,
      listed: this.#listed,
      isOverdue: this.#isOverdue,
      isPatient: this.#isPatient,
    };
    const hasMovedToRestore = this.home.review(survey);
    if (hasMovedToRestore) {
      // A restored cluster counts its generations anew.
      this.#listed = null;
      this.restores++;
      // A node that was empty at its handshake showed no instance id. A new handshake shows which one it has by now.
      for (const { isReady, end } of links) if (isReady && end.instanceId === undefined) end.reconnect();
    }

    // A link may hold a list that was not adopted, because it came before the client had chosen its cluster.
    if (this.#listed === null) for (const link of links) this.#adopt(link);
  }

  #onList(link: Link, reply: Membership | null): void {
    if (reply === null) return;
    link.list = reply;
    link.heardAtMs = this.#clock.now();
    this.#review();
    this.#adopt(link);
  }

  /** Takes a link's list of members, if the client believes that node and the list is not older than `#listed`. */
  #adopt({ list, isTrusted, objection }: Link): void {
    if (list === null || !isTrusted || objection !== null) return;
    // An empty node lists only its own configuration.
    if (list.cluster.instanceId === ANY_INSTANCE && this.home.identity !== null) return;
    const known = this.#listed?.generation ?? 0;
    if (list.generation > known) this.#polls.expectChanges();
    if (list.generation >= known) this.#listed = list;
  }

  #ask(link: Link): void {
    if (!link.isTrusted || !link.end.isResponsive || this.#asking.has(link)) return;
    this.#asking.add(link);
    const onReply = (reply: Membership | null): void => {
      this.#asking.delete(link);
      this.#onList(link, reply);
      this.#update();
    };
    link.end.call<Membership>(LIST, [], "urgent").then(onReply, () => onReply(null));
  }

  /** Derives `links` and `members` anew, and notifies the listeners. It runs after every reply and change of a link. */
  #update(): void {
    if (this.#isClosed) return;
    this.#review();

    // Bring the links into line with the newest list.
    const listed = this.#listed?.members;
    if (listed !== undefined) this.#relink(listed);
    const ordinary = [...this.seeds, ...this.#learned.values()];
    if (this.home.isKnown) this.#fallbacks.update(ordinary);
    const all = [...ordinary, ...this.#fallbacks.links];
    const namesNodeId = ({ address }: Link): boolean => address.id !== undefined;
    this.links = [...all.filter(namesNodeId), ...all.filter((link) => !namesNodeId(link))];

    this.members = this.#membersFrom(listed);
    for (const seed of this.seeds) this.#markIfGone(seed);
    // The steps above may have changed which links are trusted or retired, so judge the links again.
    this.#review();
    this.split.review(this.links, this.#fallbacks.links, this.home);

    this.#recheckLater();
    this.#polls.update(this.links);
    for (const listener of this.#listeners) listener();
  }

  /** Returns the listed members, each at the address that the client uses. Without a list, the seeds stand in. */
  #membersFrom(listed: readonly Member[] | undefined): NodeAddress[] {
    const members = new Map<number, NodeAddress>();
    for (const { id, host, port } of listed ?? []) members.set(id, { id, host, port });

    for (const { nodeId: id, address } of this.seeds) {
      if (id === undefined) continue;
      const isSeedOfMember = address.id === id && members.has(id);
      // The client opens a learned link only to a member for which no seed will do.
      const isSeedInUse = isSeedOfMember && !this.#learned.has(id);
      // A listed port of 0 means that the node has picked a free port, so only the seed has its real address.
      const isPortUnlisted = members.get(id)?.port === 0;
      if (listed === undefined || isSeedInUse || isPortUnlisted) members.set(id, { ...address, id });
    }
    return [...members.values()].sort((a, b) => a.id - b.id);
  }

  /** Closes the links to addresses that are no longer listed, opens the missing ones, and checks their boot ids. */
  #relink(listed: readonly Member[]): void {
    for (const [id, link] of this.#learned) {
      // In generation 0, each node lists the addresses from its own settings. So two nodes may list one member at
      // different addresses, for example if one of them goes through a proxy. A link that works is kept whichever list
      // came last, because closing it would lose its calls in flight.
      const keepsAnyAddress = this.#listed?.generation === 0 && link.isUsable;
      if (listed.some((member) => member.id === id && (keepsAnyAddress || link.isAt(member)))) continue;
      this.#learned.delete(id);
      void link.end.close();
    }

    for (const { id, host, port, bootId } of listed) {
      const link = this.#learned.get(id);
      if (link !== undefined) {
        link.isTrusted ||= (bootId !== "" && link.end.bootId === bootId) || this.home.includes(link);
      } else if (port !== 0 && !this.#hasSeedFor({ id, host, port })) {
        this.#learned.set(id, new Link({ id, host, port }, false, this.#options, this.#onLinkChange));
      }
    }
  }

  /**
   * Updates a seed's `isRemoved` and `isRetired`, and drops its connection to a node that was just removed. The seed
   * keeps dialling: a load balancer then picks another node, and the address may come to serve a new member or a
   * restored cluster.
   */
  #markIfGone(seed: Link): void {
    const listed = this.#listed;
    const wasRemoved = seed.isRemoved;
    seed.isRemoved = listed !== null && this.#leadsToRemovedNode(seed, listed);
    if (listed === null) return;

    // The address is retired if it was listed once, and no longer is.
    const isAddressListed = listed.members.some((member) => seed.isAt(member));
    if (isAddressListed) this.#advertised.add(seed);
    seed.isRetired = !isAddressListed && this.#advertised.has(seed);

    // Only a seed that names no node id can accept another node on a new connection.
    if (seed.isRemoved && !wasRemoved && seed.end.isResponsive && seed.address.id === undefined) seed.end.reconnect();
  }

  /** Whether the node behind a seed has left the list of members. */
  #leadsToRemovedNode(seed: Link, { generation, members }: Membership): boolean {
    // In generation 0, the members have never changed.
    if (generation === 0 || seed.nodeId === undefined) return false;
    if (members.some(({ id }) => id === seed.nodeId)) return false;

    // The id is not listed, but a new member may be at the address by now. Without a live connection, `nodeId` is only
    // that of the last node there. And a new connection may lead to a member that only a newer list names, so the
    // connection must last until its node has sent a list.
    const isNodeUncertain = !seed.end.isResponsive || this.#asking.has(seed);
    const mayBeNewMember = isNodeUncertain && seed.address.id === undefined && members.some((each) => seed.isAt(each));
    return !mayBeNewMember;
  }

  /** Whether a seed already leads to this member, so that it needs no learned link. */
  #hasSeedFor(member: NodeAddress): boolean {
    return this.seeds.some((seed) => {
      const namesMember = seed.address.id === member.id;
      if (seed.isAt(member)) return namesMember || seed.address.id === undefined;
      // A seed at another address, such as that of a tunnel, will do while it works.
      return namesMember && seed.end.state().error === null && seed.objection === null;
    });
  }

  /**
   * Whether a link should reconnect, in order to look its host name up again. While DNS fails, a link uses the name's
   * last good IP address, which may belong to another node by now. That shows as a node with the wrong id at a member's
   * address. The link stays if that node is still of use: it belongs to the home, and knows a leader.
   */
  #isMisdirected(link: Link): boolean {
    const isUseful = link.objection === null && link.mayHaveLeader;
    if (!link.isReady || isUseful || link.end.dns === undefined) return false;
    return this.#listed?.members.some((member) => link.isAt(member) && member.id !== link.nodeId) === true;
  }

  /** Whether a newer list of members could change the client's view of a working link. */
  #needsNewList(link: Link): boolean {
    if (!link.end.isResponsive) return false;
    // The nodes may still have been starting.
    if (!link.isTrusted || this.#listed === null) return true;
    // The client has found a restored cluster, and moves there once a list shows that its home has no leader.
    if (this.home.hasSuccessor) return true;
    // A reply from a node from before a restore would prove that the cluster is split.
    if (this.split.isUnconfirmed) return true;
    // An objection may go away once both the node and the home have an identity to compare.
    return link.objection !== null && (link.identity === null || this.home.identity === null);
  }

  /** Schedules the next refresh, with exponential backoff, while some link needs a new list or a new connection. */
  #recheckLater(): void {
    if (!this.links.some((link) => this.#needsNewList(link) || this.#isMisdirected(link))) {
      if (this.#recheckTimer !== undefined) this.#clock.clearTimeout(this.#recheckTimer);
      this.#recheckTimer = undefined;
      this.#recheckMs = REFRESH_MS;
      return;
    }

    this.#recheckTimer ??= this.#clock.setTimeout(() => {
      this.#recheckTimer = undefined;
      this.#recheckMs = Math.min(2 * this.#recheckMs, this.home.hasSuccessor ? 4 * REFRESH_MS : MAX_RECHECK_MS);
      for (const link of this.links) {
        if (this.#isMisdirected(link)) {
          link.end.reconnect();
        } else {
          this.#ask(link);
        }
      }
    }, this.#recheckMs);
  }
}
