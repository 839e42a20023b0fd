// A node's part in changing the members. The system group stores the target, which is the list of desired members. Its
// leader checks an operator's request (member-change.ts), and logs the new target. In every group that this node leads,
// a reconciler then adds, promotes and removes members until they match the target.

import { hasReached, Reconciler, type DesiredMembers, type Member, type MemberStep } from "../../consensus/index.js";
import { getOrMake, ignoreExpected, onAbort, poll, withDeadline } from "../../runtime/index.js";
import { reportTo } from "../../transport/index.js";
import { SINCE, StoppedError, supports, VersionError, versionTooLow } from "../../service/internal.js";
import { clusterStatus, nodeStatus } from "../parts/node-status.js";
import { addressText, nodeOf } from "../config/address-text.js";
import { NODE_GROUP, USERS_GROUP, type NodeAddress } from "../config/settings.js";
import { memoryCapacityOf } from "../config/state-limits.js";
import type { Group } from "../group/group.js";
import { nameCluster } from "../identity/naming.js";
import { NODE_SERVICE, WRITE_DEADLINE, type AdminReply, type MemberReply, type Target } from "../protocol/admin.js";
import { newClusterIdentity } from "../protocol/instance.js";
import { JOINING_SERVICE, mayBe } from "../protocol/standing.js";
import { UnavailableError } from "../protocol/unavailable.js";
import { Announcements, type AnnouncementParts } from "./announcements.js";
import type { MemberAccess } from "./cluster-members.js";
import { GroupStarts, type StartParts } from "./group-starts.js";
import {
  describeRequest,
  MemberChangeError,
  planChange,
  type MemberRequest,
  type NoProbe,
  type Probe,
} from "./member-change.js";
import { Promotions } from "./promotions.js";
import { credentialVariablesOf } from "./start-command.js";
import { setIdentity, setTarget, type SystemState } from "../users/system-state.js";

const READ_DEADLINE = { timeoutMs: 5000 };
/** How long a new node may take to answer. It covers the backoff of a connection that has failed before. */
const STARTUP_MS = 2500;
const RETRY_MS = 100;
const SILENT: NoProbe = { trouble: "it does not answer" };

export class System {
  readonly starts: GroupStarts;
  readonly announcements: Announcements;
  readonly #parts: StartParts;
  readonly #state: SystemState;
  /**
   * The writes in flight, by their target. A repeated request waits for the same write, or slow disks would build a
   * backlog.
   */
  readonly #storing = new Map<string, Promise<boolean>>();
  #reconcilers: Reconciler[] = [];
  /** The newest target that a peer has reported. A target's `generation` counts the changes of members. */
  #heard: DesiredMembers | null = null;

  constructor(parts: StartParts & AnnouncementParts, state: SystemState) {
    this.#parts = parts;
    this.#state = state;
    this.starts = new GroupStarts(parts, state);
    this.announcements = new Announcements(parts, state);
  }

  /** Returns the desired members as far as this node has applied them, or null if they have never been changed. */
  desired(): Target | null {
    return this.#state.target;
  }

  /**
   * Notes a peer's desired members. A node that the system group has dropped may still lead another group, and can
   * learn them only from its peers.
   */
  hear(desired: DesiredMembers): void {
    if (desired.generation <= (this.#newest()?.generation ?? 0)) return;
    this.#heard = desired;
    for (const reconciler of this.#reconcilers) reconciler.wake();
  }

  #newest(): DesiredMembers | null {
    const applied = this.desired();
    return (this.#heard?.generation ?? 0) > (applied?.generation ?? 0) ? this.#heard : applied;
  }

  /** Whether a group still differs from the desired members. */
  isChanging({ raft }: Group): boolean {
    const { committed, isChanging } = raft.members();
    const target = this.desired();
    return (
      isChanging || (target !== null && target.generation >= committed.generation && !hasReached(committed, target))
    );
  }

  /** Starts a reconciler for each group, which runs until `signal` is aborted. */
  start(signal: AbortSignal): void {
    const { config, groups, logger, runtime } = this.#parts;
    const { clock } = runtime;
    const electionTimeoutMs = config.electionTimeout;
    const promotions = new Promotions(this.#parts, () => this.starts.begun.map(({ name }) => name));
    const mayPromote = (id: number): boolean => {
      const address = this.#newest()?.members.find((member) => member.id === id)?.address ?? "";
      // Call both without short-circuiting, so that their background RPCs run in parallel.
      return [promotions.allows(id), this.announcements.allows(id, address)].every(Boolean);
    };
    const mayRemove = (): boolean => this.announcements.allowsRemoval(this.#newest());
    this.#reconcilers = Array.from(groups.values(), ({ name: group, raft: log }) => {
      // A target exists only at cluster version 2, so every node understands the entries, whatever this group's version
      // is.
      const desired = (): DesiredMembers | null => this.#newest();
      const onStep = (step: MemberStep): void => logger.info({ group, ...step }, "changing the members");
      const onError = reportTo({ logger, group }, "a change of members failed; retrying", signal);
      return new Reconciler({ log, clock, desired, electionTimeoutMs, mayPromote, mayRemove, onStep, onError });
    });
    onAbort(signal, () => this.#reconcilers.splice(0).forEach((reconciler) => reconciler.stop()));
    this.starts.update();
    // Wake them from a timer, because the target changes while a log entry is being applied.
    this.#state.onTarget = () => {
      clock.setTimeout(() => {
        this.starts.update();
        for (const reconciler of this.#reconcilers) reconciler.wake();
      }, 0);
    };
  }

  /**
   * Gives the cluster its identity, a random id; see naming.ts. A cluster without persistence has nowhere to keep one.
   */
  async name(signal: AbortSignal): Promise<void> {
    const { clients, groups, identity, logger, runtime } = this.#parts;
    const group = groups.get(USERS_GROUP);
    if (group === undefined || !identity.isPersistent) return;
    await nameCluster({
      identity,
      committed: () => this.#state.clusterIdentity,
      mayPropose: () => group.raft.getState().isLeader && supports(group.service.versions.cluster, "clusterIdentity"),
      propose: (drawn) => clients.clientOf(group).submit(setIdentity(drawn), { signal }),
      draw: () => newClusterIdentity(runtime),
      clock: runtime.clock,
      logger,
      signal,
    });
  }

  /**
   * Makes a restored cluster log the addresses of its nodes, as its first change of members. Until then they are only
   * in node.json, where a node that joins later does not see them. Resolves once any target is stored. @throws the
   * signal's reason
   */
  async logRestoredMembers(signal: AbortSignal): Promise<void> {
    const { groups, identity, runtime } = this.#parts;
    const group = groups.get(USERS_GROUP);
    if (group === undefined || identity.restoredNodes.length === 0) return;
    const attempt = async (): Promise<boolean> => {
      const mayLog = group.raft.getState().isLeader && supports(group.service.versions.cluster, "memberChanges");
      if (this.desired() === null && mayLog) await this.#logFounders(group, signal);
      return this.desired() !== null;
    };
    await poll(runtime.clock, { intervalMs: RETRY_MS, signal }, () => attempt().catch(ignoreExpected));
  }

  /** Stores the first target: the founders, which are the cluster's first members, with their addresses. */
  async #logFounders(group: Group, signal: AbortSignal): Promise<void> {
    const { clients, id, identity, logger, peers, transport } = this.#parts;
    const client = clients.clientOf(group);
    const limits = { signal };
    if ((await client.read(() => this.desired(), limits)) !== null) return;
    const founders = peers.complete(group.raft.members().committed, transport.advertised);
    // An address may come from the old cluster's settings, or from an empty node that has called under a member's id.
    // So it counts only if the member's data directory answers there.
    const verified = async (member: Member): Promise<Member> => {
      const given = identity.restoredNodes.find((node) => node.id === member.id)?.address;
      if (member.id === id || given === undefined || given === member.address) return member;
      const answer = peers.isConnected(member.id) ? await peers.standingOf(nodeOf(member)) : null;
      const isThere = typeof answer !== "string" && answer?.incarnation === member.incarnation;
      return isThere ? member : { ...member, address: given };
    };
    const members = await Promise.all(founders.members.map(verified));
    await this.starts.seal({ generation: 0, members });
    if (await client.submit(setTarget({ generation: 1, members, removed: [] }), limits)) {
      logger.info({ members: members.map(({ address }) => address) }, "the restored cluster has logged its addresses");
    }
  }

  /**
   * Checks a request, and stores the target that fulfils it. @throws MemberChangeError, NotLeaderError, VersionError
   */
  async change(request: MemberRequest): Promise<MemberReply> {
    const { clients, config, groups, logger, peers, transport } = this.#parts;
    const group = groups.get(USERS_GROUP) as Group;
    const client = clients.clientOf(group);
    for (;;) {
      const stored = await client.read(() => this.desired(), READ_DEADLINE);
      const { cluster } = group.service.versions;
      if (!supports(cluster, "memberChanges")) {
        throw new VersionError(versionTooLow(SINCE.memberChanges, cluster, true));
      }
      const { members } = peers.complete(stored ?? group.raft.members().committed, transport.advertised);
      const before: Target = { generation: 0, removed: [], ...stored, members };
      const present = [...groups.values()].flatMap(({ raft }) => peers.complete(raft.members().latest).members);
      if (
        request.add?.id === this.#parts.id &&
        request.remove === this.#parts.id &&
        !this.#isThisNode(request.add, before)
      ) {
        await this.#handOver(group, request.dryRun);
      }
      const target = await planChange(request, {
        target: before,
        present,
        own: nodeStatus(this.#parts),
        memory: memoryCapacityOf(config, this.#parts.runtime),
        credentials: credentialVariablesOf(config),
        locate: (member) =>
          member.id === this.#parts.id ? { ...transport.advertised, id: member.id } : peers.addressOf(member),
        probe: (node) => this.#probe(peers.addressOf({ id: node.id, address: addressText(node) }) ?? node, before),
        probeNew: (node) => this.#probeNew(node, before),
      });
      if (target === before || request.dryRun) return { target, isNew: target !== before };
      const store = async (): Promise<boolean> => {
        // Before the first change, the founders must promise to begin no further group on their own (group-starts.ts).
        if (stored === null) await this.starts.seal(before);
        if (!(await client.submit(setTarget(target), WRITE_DEADLINE))) return false;
        logger.info({ audit: true, generation: target.generation }, `accepted: ${describeRequest(request)}`);
        return true;
      };
      const key = JSON.stringify(target);
      const isNew = !this.#storing.has(key);
      const storing = getOrMake(this.#storing, key, () => store().finally(() => this.#storing.delete(key)));
      if (await storing) return { target, isNew };
      // Another command has set a target meanwhile. This one is checked again on top of it.
    }
  }

  /**
   * Whether `node` is this very node. The id is not enough: during this node's replacement, the target lists its id
   * with the address of its successor.
   */
  #isThisNode(node: NodeAddress, { members }: Target): boolean {
    const { id, identity, transport } = this.#parts;
    const listed = members.find((member) => mayBe(member, { id, incarnation: identity.memberIncarnation }));
    const addresses = [addressText(transport.advertised), listed?.address];
    return node.id === id && addresses.includes(addressText(node));
  }

  /**
   * Transfers leadership before this node is replaced, because it cannot call a successor that has its own id. Unless
   * `dryRun`, it then throws, so that the caller retries at the new leader.
   */
  async #handOver({ raft }: Group, dryRun: boolean): Promise<void> {
    if (!raft.status().followers.some(({ active, isVoter }) => active && isVoter)) {
      const what = "no other voter is alive to take over from this node; give its successor another id";
      throw new MemberChangeError("NO_MAJORITY", what);
    }
    if (dryRun) return;
    await raft.transferLeadership(undefined, WRITE_DEADLINE);
    throw new UnavailableError("it has transferred leadership, because it is the node to be replaced");
  }

  async #probeNew(node: NodeAddress, target: Target): Promise<Probe | NoProbe> {
    const { clock } = this.#parts.runtime;
    let probe: Probe | NoProbe = SILENT;
    await poll(clock, { intervalMs: RETRY_MS, timeoutMs: STARTUP_MS }, async () => {
      probe = await this.#probe(node, target);
      return "status" in probe || this.#parts.isClosing;
    });
    return probe;
  }

  async #probe(node: NodeAddress, target: Target): Promise<Probe | NoProbe> {
    const { groups, id, identity, peers } = this.#parts;
    if (this.#isThisNode(node, target)) {
      return { incarnation: identity.memberIncarnation, isWaiting: false, status: nodeStatus(this.#parts) };
    }
    if (node.id !== id) return this.#call(node);
    // The other node has this node's id, so this node cannot call it. A follower relays the probe.
    const { followers } = (groups.get(USERS_GROUP) as Group).raft.status();
    const relay = followers.find(({ active, isVoter }) => active && isVoter);
    const method = `${JOINING_SERVICE}.Probe`;
    const probe = relay && (await peers.call<Probe | NoProbe | string>(relay.id, method, addressText(node)));
    return typeof probe === "string" ? { trouble: probe } : (probe ?? SILENT);
  }

  /**
   * Answers a leader's `Probe`. Release 0.2.0 expects a failure as text, and never leads a cluster that has an
   * identity.
   */
  async relay(node: NodeAddress): Promise<Probe | NoProbe | string> {
    const probe = await this.#call(node);
    return "trouble" in probe && !probe.isStranger ? probe.trouble : probe;
  }

  /**
   * Asks another node for its description and status. A leader has a follower do so for a node that has the leader's
   * id.
   */
  async #call(node: NodeAddress): Promise<Probe | NoProbe> {
    const { peers } = this.#parts;
    const standing = await peers.standingOf(node);
    if (typeof standing === "string") return { trouble: standing, isStranger: peers.isStranger(node) };
    const reply = await peers.callAt<AdminReply>(node, `${NODE_SERVICE}.Status`, []);
    return reply?.ok ? { ...standing, status: reply.status } : SILENT;
  }

  /** Returns the functions through which `node.members` (cluster-members.ts) calls the cluster. */
  access(): MemberAccess {
    const parts = this.#parts;
    const { clock } = parts.runtime;
    return {
      clock,
      call: async (id, method, args, timeoutMs) => {
        if (id === parts.id) {
          return { ok: true, change: await this.change(args as MemberRequest), status: nodeStatus(parts) };
        }
        const sent = parts.peers.endsOf(NODE_GROUP).get(id)?.call<AdminReply>(`${NODE_SERVICE}.${method}`, args);
        const reply = sent && (await withDeadline(clock, method, { timeoutMs }, sent));
        if (reply === undefined || reply === null) throw new UnavailableError("it does not answer");
        return reply;
      },
      statuses: async () => {
        if (parts.isClosing) throw new StoppedError("the node was closed; a change that was accepted goes on");
        return clusterStatus(parts);
      },
      isRemoved: (id) => id === parts.id && parts.identity.state.name === "removed",
    };
  }
}
