// Makes a starting node a member of its cluster, and answers the peers that do the same. staying.ts takes over once the
// node is a member.
//
// The founders are the nodes with which the cluster began. An incarnation is the random id of a data directory. A
// member list's generation counts the changes of members, so the founders' list has generation 0.
//
// Until the node may vote, it polls its peers for their standing: their report on themselves and on the members. What
// it does with the replies depends on its state (README.md lists all states):
//
//   founding    It has the other founders confirm that it has lost no data (seek-admission.ts).
//   waiting     It logs the command that adds it, and waits until a member list names its incarnation.
//   rejoining   It has lost its data. It asks the cluster to replace it, and then waits for such a list too.
//   replacing   It is a founder with `replaceLostData`. If a peer knows another incarnation of it, it acts as
//               `rejoining` does, and otherwise as `founding` does.

import { Members, type Member, type MemberList } from "../../../consensus/index.js";
import { makeService, type Caller, type Service } from "../../../labrpc/internal.js";
import { InvalidArgumentError, KvraftError, shell } from "../../../runtime/index.js";
import { MIN_SERVING_VERSION } from "../../../service/internal.js";
import { addressText } from "../../config/address-text.js";
import type { NodeAddress } from "../../config/settings.js";
import { DataLostError, NotAMemberError } from "./admission-filter.js";
import { diskFullGuard, introduce, seekAdmission } from "./seek-admission.js";
import type { AdmissionOptions, AdmissionPeer, Meeting, Round } from "./seek-admission.js";
import { PEER_SERVICE } from "../../protocol/admin.js";
import { JOINING_SERVICE, mayBe, namesExactly, newestOf, type Self, type Standing } from "../../protocol/standing.js";
import { UnavailableError } from "../../protocol/unavailable.js";
import { listsOf, selfOf, type JoiningOptions, type Persist } from "./joining-options.js";
import { addedAt, mayBeAdded, needsListing, takesPart } from "./member-state.js";
import { askContacts, reportsOfIntended, type Report } from "./reports.js";
import { Staying } from "./staying.js";
import { Succession } from "./succession.js";

/** How often a node repeats its request to be replaced. */
const REPLACE_INTERVAL_MS = 1000;
const REPLACING =
  "asking the cluster to replace this node's lost data; if no disk was changed, check the node's volume";
const LACKS_MAJORITY =
  "the nodes that still have their data are not a majority, so a copy could be incomplete; restore the directory of " +
  "another node";

/** The replies of the intended cluster's admitted nodes in one polling round. */
interface View {
  readonly reports: readonly Report[];
  /** The number of nodes that did not answer. */
  readonly silent: number;
  /** The newest member list, and the report that has it. */
  readonly newest: MemberList;
  readonly source: Report;
  /** The member of that list that has this node's id. */
  readonly listed: Member | undefined;
}

export class Joining {
  /** The RPCs with which peers ask this node for its standing, or to be replaced. */
  readonly service: Service;
  readonly #options: JoiningOptions;
  readonly #succession: Succession;
  /**
   * The peers that were logged for returning with a different data directory, each with that directory's incarnation.
   */
  readonly #reported = new Map<number, string>();
  readonly #logged = new Set<string>();
  #requestedAtMs = -Infinity;
  /** Whether a majority of the voters still has its data, and has answered this node, whose own files are damaged. */
  #hasFoundCluster = false;
  /** The identity of the cluster that an empty node was told to join. */
  #clusterToJoin: string | null = null;

  constructor(options: JoiningOptions) {
    this.#options = options;
    this.#succession = new Succession(options);
    options.admission.holdsElections = (role) => this.#succession.holdsElections(role);
    this.service = makeService(JOINING_SERVICE, {
      Standing: (_args: unknown, caller?: Caller) => this.#answer(Number(caller?.name)),
      Probe: (address: unknown, caller?: Caller) => options.cluster.probe(this.#nodeAt(Number(caller?.name), address)),
      Seal: (incarnation: unknown) => this.#seal(incarnation),
      Replace: (args: unknown, caller?: Caller) => this.#replace(Number(caller?.name), args),
    });
  }

  get #self(): Self {
    return selfOf(this.#options);
  }

  get #lists(): MemberList[] {
    return listsOf(this.#options.cluster);
  }

  /**
   * Makes this node a member if it is none yet, and then watches that it stays one. Resolves when `signal` is aborted.
   * @throws DataLostError, NotAMemberError, RemovedError, KvraftError (CLUSTER_RESTORED)
   */
  async join(signal: AbortSignal): Promise<void> {
    const { identity, config, peers, clock, logger } = this.#options;
    const tryPersist = diskFullGuard({ logger, signal });
    const otherFounders = identity.founders
      .filter((id) => id !== config.myid)
      .map((id) => this.#peer({ id, address: "" }));
    const admission: AdmissionOptions = {
      identity,
      myid: config.myid,
      peers: otherFounders,
      nextRound: () => this.#takeNextStep(otherFounders, tryPersist),
      // Until the members first change, every founder is a member, even if this node has no address for it.
      isMember: (id) => peers.ids.includes(id) || newestOf(this.#lists).generation === 0,
      clock,
      logger,
      signal,
    };

    const { state: stateAtStart } = identity;
    if (stateAtStart.name === "outsider") throw new NotAMemberError(config.address, stateAtStart.by);
    try {
      if (!takesPart(stateAtStart)) await seekAdmission(admission);
    } finally {
      identity.awaitedFounders = [];
    }
    // If the node is still not admitted, the signal was aborted.
    if (!takesPart(identity.state)) return;

    peers.inviteReconnects();
    const isFounder = identity.isPersistent && identity.state.name === "founder";
    if (isFounder) this.#warnOfOtherNodes();
    // Peers that were down during admission must also record this node, and may know it with another data directory.
    const introducing = isFounder ? introduce(admission) : undefined;
    const watching = new Staying(this.#options).watch(signal, tryPersist);
    const looking = identity.isPersistent ? this.#succession.watch(signal, tryPersist) : undefined;
    await Promise.all([introducing, watching, looking]);
  }

  #warnOfOtherNodes(): void {
    const { identity, config, logger } = this.#options;
    const ids = config.nodes.map(({ id }) => id);
    // With `join`, the setting may name nodes that are about to be added.
    if (config.join || newestOf(this.#lists).generation > 0 || String(ids) === String(identity.founders)) return;
    const what =
      'nodes differs from the members that this node knows, and does not change them; see "kvraft member --help"';
    logger.warn({ nodes: ids, members: identity.founders }, what);
  }

  /** Returns the operations through which admission calls a member. */
  #peer(member: { readonly id: number; readonly address: string }): AdmissionPeer {
    const { identity, config, peers } = this.#options;
    return {
      id: member.id,
      meet: async () => {
        const node = peers.addressOf(member);
        if (node === undefined) return null;

        // An admitted node of a cluster with an identity also sends the incarnation that it expects the peer to have. A
        // peer with another data directory may then refuse to answer; see the method `meet` below. A node that is not
        // admitted sends none, because it also needs the replies of peers that have lost their data.
        const sendsExpected = identity.clusterIdentity !== null && takesPart(identity.state);
        const expected = sendsExpected ? identity.incarnationOf(member.id) : null;
        const args = [config.myid, identity.incarnation, /* unused */ false, ...(expected === null ? [] : [expected])];
        const reply = await peers.callAt<Meeting>(node, `${PEER_SERVICE}.Meet`, args);

        const isContradicted = reply !== null && reply.known.incarnation !== identity.incarnation;
        if (!isContradicted || !takesPart(identity.state)) return reply;

        // This reply would stop an admitted node with DATA_LOST. So if the peer may be speaking of another node, treat
        // the reply as lost.
        const isInDoubt = await this.#mayMeanAnotherNode(node);
        return isInDoubt ? null : reply;
      },
    };
  }

  /**
   * Whether a peer that knows this node's id with other data may mean another node, so that this one has lost nothing.
   * That happens in two ways:
   *
   * - The peer's address leads to another cluster by now.
   * - Another machine has taken this node's id over. This node was then removed, as staying.ts will find, and must not
   *   be told to replace its successor.
   */
  async #mayMeanAnotherNode(peer: NodeAddress): Promise<boolean> {
    const { config, identity, peers } = this.#options;
    const standing = await peers.standingOf(peer);
    // If the peer gives no standing, the doubt remains, and the next round asks again.
    if (typeof standing === "string") return true;

    // The address leads to a data directory that this node does not know, in another cluster.
    const recorded = identity.incarnationOf(peer.id);
    const isOtherDisk = recorded !== null && recorded !== standing.incarnation;
    if (isOtherDisk && standing.clusterIdentity !== identity.clusterIdentity) return true;

    // The peer was added recently, and has no member list yet by which to tell.
    if (standing.isAdmitted && standing.lists.length === 0) return true;

    // The peer lists this node's id at another address.
    const { address = "" } = newestOf(standing.lists).members.find(({ id }) => id === config.myid) ?? {};
    return address !== "" && address !== addressText(config.address);
  }

  // ---- becoming a member --------------------------------------------------------------------------------------------

  /**
   * Polls the cluster for a node that is not admitted, and takes the next step from the table at the top of this file.
   * `seekAdmission` calls it before each round. Resolves to the peers that must confirm this node, or to null if the
   * node depends on a change of members instead.
   */
  async #takeNextStep(founders: readonly AdmissionPeer[], tryPersist: Persist): Promise<Round | null> {
    const { identity } = this.#options;
    const { state } = identity;
    const view = await this.#pollCluster();

    // No member has answered. An intact founder goes on, because all founders may be new. Any other node has to wait.
    if (view === null) {
      if (!needsListing(state) && !identity.isDamaged) return { peers: founders, instanceId: null };
      this.#logOnce("info", "waiting for a member of the cluster to answer; a new cluster begins only without join");
      return null;
    }

    const { newest, reports, listed } = view;
    const self = this.#self;
    const membersHaveChanged = newest.generation > 0;
    // Whether the newest list has this node's id, and does not name another incarnation for it.
    const mayBeListed = listed !== undefined && mayBe(listed, self);

    // A new founder goes on to be confirmed if the cluster has a place for it, and stops otherwise.
    if (state.name === "founding") return mayBeListed ? this.#roundOf(view, founders) : this.#giveUp(view, tryPersist);

    // A change of members has added this incarnation.
    if (membersHaveChanged && namesExactly(newest, self)) {
      await this.#enter(view, tryPersist);
      return null;
    }

    // A node with damaged files gives up its old incarnation only once a majority that has its data has answered.
    if (identity.isDamaged) {
      const hasMajority = this.#checkMajority(view);
      if (!hasMajority) return null;
      const hasBegunRepair = await tryPersist(() => identity.beginRepair());
      if (!hasBegunRepair) return null;
      this.#hasFoundCluster = true;
    }

    // `known` is the incarnation that a peer has recorded for this node's id.
    const hasLostData = reports.some(({ known }) => known !== null && known !== self.incarnation);

    // A `replacing` founder that has lost nothing needs no change of members.
    if (state.name === "replacing" && mayBeListed && !hasLostData) return this.#roundOf(view, founders);

    // Only a change of members is left. A member that replaces its data requests it. Otherwise the operator must.
    if (state.name !== "waiting" && listed !== undefined) {
      await this.#requestReplacement(view);
    } else {
      this.#logCommand(view);
    }
    return null;
  }

  /**
   * Asks every node that this one has heard of for its standing. Resolves to null if no member of the intended cluster
   * answers.
   */
  async #pollCluster(): Promise<View | null> {
    const { identity, config, peers } = this.#options;
    const { reports: all, silent } = await askContacts(peers);
    const reports = reportsOfIntended(all, config, identity.clusterIdentity);
    this.#clusterToJoin = reports.find(({ clusterIdentity }) => clusterIdentity)?.clusterIdentity ?? null;
    const newest = newestOf(reports.flatMap(({ lists }) => lists));
    const source = reports.find(({ lists }) => lists.includes(newest));
    if (source === undefined) return null;
    for (const member of newest.members) peers.hint(member);
    return { reports, silent, newest, source, listed: newest.members.find(({ id }) => id === config.myid) };
  }

  /** Returns the peers that must confirm a founder. */
  #roundOf({ newest, source }: View, founders: readonly AdmissionPeer[]): Round {
    const others = newest.members.filter(({ id }) => id !== this.#self.id).map((member) => this.#peer(member));
    return { peers: newest.generation > 0 ? others : founders, instanceId: source.instanceId };
  }

  /** Stops a founding node for which the cluster has no place. @throws DataLostError, NotAMemberError */
  async #giveUp({ listed, source }: View, tryPersist: Persist): Promise<never> {
    const { identity, config } = this.#options;
    const by = source.node.id;
    await tryPersist(() => identity.advance({ type: listed === undefined ? "unlisted" : "contradicted", by }));
    throw listed === undefined ? new NotAMemberError(config.address, by) : new DataLostError(identity.directory, by);
  }

  /** Makes this node the member that the newest list names. */
  async #enter({ reports, newest, source }: View, tryPersist: Persist): Promise<void> {
    const { identity, logger } = this.#options;
    // Record the incarnations of the founders that the list names only by id, such as a founder that is being removed.
    // Such a founder still votes, and this node can send it no message without knowing its incarnation.
    for (const { node, hasJoined: wasAdded, incarnation } of reports) {
      const isListedOnlyById = newest.members.some((each) => each.id === node.id && each.incarnation === "");
      if (!wasAdded && isListedOnlyById && incarnation !== "") {
        await tryPersist(() => identity.meet(node.id, incarnation));
      }
    }

    const { generation } = newest;
    const clusterVersion = Math.max(identity.clusterVersion, MIN_SERVING_VERSION);
    const learned = { instanceId: source.instanceId, clusterIdentity: this.#clusterToJoin, clusterVersion };
    const isAdded = await tryPersist(() => identity.advance({ type: "listed", generation }, learned));
    if (isAdded) logger.info({ generation }, "this node was added to the cluster");
  }

  /** Logs the command with which an operator adds this node, or replaces the member that has its id. */
  #logCommand({ listed, source }: View): void {
    const { myid, address } = this.#options.config;
    const node = `${myid}=${addressText(address)}`;
    const change = listed === undefined ? ["add", node] : ["replace", String(myid), node];
    const { flags = "", variables = [] } = this.#options.clientFlags ?? {};
    const command = `${shell`kvraft member ${change} --nodes ${addressText(source.node)}`} ${flags}`.trim();
    const setup = variables.length === 0 ? "" : `with ${variables.join(", ")} set, `;
    this.#logOnce("info", `this node waits to be added; ${setup}run: ${command}`, String(change));
  }

  /**
   * Logs an error if all nodes have answered, and the voters that still have their data are no majority. Returns
   * whether they are a majority.
   */
  #checkMajority({ reports, newest, silent }: View): boolean {
    const { config } = this.#options;
    const voters = newest.members.filter(({ isVoter }) => isVoter).map(({ id }) => id);
    const intact = voters.filter((id) => reports.some(({ node }) => node.id === id));
    const hasMajority = new Members(voters, config.myid).isMajority(intact.length);
    if (silent === 0 && !hasMajority) this.#logOnce("error", LACKS_MAJORITY);
    return hasMajority;
  }

  async #requestReplacement(view: View): Promise<void> {
    const { config, peers, clock } = this.#options;
    const { reports } = view;
    // Tell the operator if no majority has its data. The request is sent in either case.
    this.#checkMajority(view);

    const nowMs = clock.now();
    if (nowMs < this.#requestedAtMs + REPLACE_INTERVAL_MS) return;
    const isAccepted = reports.some(({ desired }) => namesExactly(desired, this.#self));
    if (isAccepted) return;
    this.#requestedAtMs = nowMs;
    this.#logOnce("warn", REPLACING);

    // Each interval has its own peer, round-robin, because one of them may be cut off from the leader.
    const interval = Math.floor(nowMs / REPLACE_INTERVAL_MS);
    const { node } = reports[interval % reports.length] as Report;
    const args = [addressText(config.address), this.#self.incarnation];
    const refusal = await peers.callAt<string>(node, `${JOINING_SERVICE}.Replace`, args);
    if (refusal) this.#logOnce("warn", `the cluster cannot replace this node's lost data yet: ${refusal}`);
  }

  #logOnce(level: "info" | "warn" | "error", text: string, key = text): void {
    if (!this.#logged.has(key)) this.#options.logger[level]({ node: this.#self.id }, text);
    this.#logged.add(key);
  }

  // ---- answering peers ----------------------------------------------------------------------------------------------

  /** Handles the RPC `Standing`. A node that waits to be added also reports its capacity. */
  #answer(caller: number): Standing | Promise<Standing> {
    const { identity, measure, peers } = this.#options;
    // This call shows that a restarted peer is listening again, so reconnect to it now. Its incoming connection did not
    // show that, because a starting node dials its peers before it has loaded its data and begun to listen.
    peers.skipBackoff(caller);
    if (!mayBeAdded(identity.state)) return this.#standing(caller);
    return measure().then((capacity) => ({ ...this.#standing(caller), capacity }));
  }

  #standing(caller: number): Standing {
    const { identity, config, cluster, memory } = this.#options;
    const { memberIncarnation: incarnation, instanceId, state } = identity;
    const lists = this.#lists;
    return {
      incarnation,
      instanceId,
      clusterIdentity: identity.clusterIdentity ?? this.#clusterToJoin,
      address: addressText(config.address),
      callsAt: this.#addressOfMember(caller),
      isLeading: cluster.logs.some((log) => log.getState().isLeader),
      hasLeader: this.#succession.hasLeader,
      hasKnownLeader: this.#succession.hasKnownLeader,
      outlivedFloor: identity.outlivedFloor,
      isAdmitted: takesPart(state),
      isWaiting: mayBeAdded(state),
      ...(memory && { memory }),
      hasJoined: addedAt(state) !== null,
      known: identity.incarnationOf(caller),
      // Until its logs have the entries that added it, a node's lists may come from its own configuration.
      lists: lists.every(({ generation }) => generation >= (addedAt(state) ?? 0)) ? lists : [],
      desired: cluster.desired(),
    };
  }

  /** Returns the address at which this node calls the committed member `id`, or null if there is no such member. */
  #addressOfMember(id: number): string | null {
    const { cluster, peers } = this.#options;
    const member = cluster.logs.flatMap((log) => log.members().committed.members).find((each) => each.id === id);
    const node = member && peers.addressOf(member);
    return node === undefined ? null : addressText(node);
  }

  #nodeAt(id: number, address: unknown): NodeAddress {
    const node = typeof address === "string" && address !== "" && this.#options.peers.addressOf({ id, address });
    if (!node) throw new InvalidArgumentError("malformed request: expected an address");
    return node;
  }

  /**
   * Resolves to this founder's groups, or to null if the leader means another data directory; see
   * ../membership/group-starts.ts.
   */
  async #seal(incarnation: unknown): Promise<readonly string[] | null> {
    const { identity, cluster } = this.#options;
    return incarnation === identity.incarnation ? identity.seal(cluster.groups) : null;
  }

  /** Handles a peer's request to replace its lost data. Resolves to the reason for a refusal, or to "". */
  async #replace(id: number, args: unknown): Promise<string> {
    const { peers, cluster } = this.#options;
    const [address, incarnation] = Array.isArray(args) ? (args as unknown[]) : [];
    const node = typeof address === "string" && address !== "" ? peers.addressOf({ id, address }) : undefined;
    if (node === undefined || typeof incarnation !== "string") {
      throw new InvalidArgumentError("malformed request: expected an address and an incarnation");
    }
    this.#reportReturn(id, incarnation);

    // A second machine that was started with a copy of a member's settings must not push out a member that is running.
    const member = peers.nodes.find((each) => each.id === id);
    const standing = member && (await peers.standingOf(member));
    if (member !== undefined && typeof standing === "object" && standing.isAdmitted) {
      return `node ${id} is running with its data at ${addressText(member)}; stop it, or give this node another id`;
    }

    try {
      await cluster.replace(node);
      return "";
    } catch (error) {
      if (error instanceof KvraftError) return error.message;
      throw error;
    }
  }

  /**
   * Handles the RPC in which a peer announces the id of its data directory. If the caller's cluster has an identity,
   * the caller also sends `expected`: the incarnation that it has recorded for this node, if any.
   *
   * The reply has this node's incarnation, and in `known` its record of the caller. A caller that finds another
   * incarnation there has lost its data.
   * @throws InvalidArgumentError if `id` is not a peer; UnavailableError
   */
  async meet(id: number, incarnation: string, expected?: string): Promise<Meeting> {
    const { identity, config, peers } = this.#options;
    const { state } = identity;
    // A damaged node may have forgotten its peers. Its reply could then help empty nodes to begin a new cluster that
    // takes the place of the real one.
    if (identity.isDamaged && !this.#hasFoundCluster) throw new UnavailableError("its files are damaged");

    // The caller may belong to an old cluster that once used this machine, while this node is founding a new cluster.
    // The handshake cannot detect that, because the new cluster has no identity yet. Suppose that this node recorded
    // the old node 2's incarnation. It would then refuse the new cluster's node 2, as a node that has lost its data.
    if (identity.clusterIdentity === null && expected !== undefined && expected !== identity.incarnation) {
      throw new UnavailableError("it has another data directory than the caller knows");
    }

    const aboutThisNode = {
      incarnation: identity.incarnation,
      isAdmitted: takesPart(state),
      ...(needsListing(state) && { isJoining: true }),
    };
    // A node that waits to be added knows nothing, and records nothing.
    if (state.name === "waiting" || state.name === "rejoining") {
      return { ...aboutThisNode, known: { incarnation, metFresh: false } };
    }
    if (!peers.ids.includes(id)) throw new InvalidArgumentError(`node ${id} is not a peer of node ${config.myid}`);

    // If a member list names another incarnation for the caller, the list decides. Otherwise node.json does, which
    // records the caller if the two nodes have not met.
    const { generation, members } = newestOf(this.#lists);
    const listedIncarnation = generation > 0 ? members.find((member) => member.id === id)?.incarnation : undefined;
    const known =
      listedIncarnation && listedIncarnation !== incarnation
        ? { incarnation: listedIncarnation, metFresh: false }
        : await identity.meet(id, incarnation);
    if (known.incarnation !== incarnation) this.#reportReturn(id, incarnation);
    return { ...aboutThisNode, known };
  }

  /** A peer with a changed data directory keeps retrying, so this logs only once per directory. */
  #reportReturn(id: number, incarnation: string): void {
    if (this.#reported.get(id) === incarnation) return;
    this.#reported.set(id, incarnation);
    this.#options.logger.error({ id }, `node ${id} has returned with a different data directory, so it must not vote`);
  }
}
