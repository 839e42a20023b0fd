// Carries out an operator's changes of the members.
//
// The system group stores the target, also called the desired members. Its stored name is "users", so the code calls it
// `USERS_GROUP`. Its leader checks an operator's request (plan-change.ts), and commits the new target. In every group
// that this node leads, a reconciler then adds, promotes and removes members until they match the target. A target's
// generation counts the changes of members.

import { hasReached, Reconciler, type DesiredMembers, type Member, type MemberStep } from "../../../consensus/index.js";
import { getOrMake, onAbort, poll, withDeadline } from "../../../runtime/index.js";
import { reportTo } from "../../../transport/index.js";
import { StoppedError } from "../../../service/internal.js";
import { clusterStatus, nodeStatus } from "../status.js";
import { addressText } from "../../config/address-text.js";
import { NODE_GROUP, USERS_GROUP, type NodeAddress } from "../../config/settings.js";
import { memoryCapacityOf } from "../../config/state-limits.js";
import type { Group } from "../group/group.js";
import { NODE_SERVICE, WRITE_DEADLINE, type AdminReply, type MemberReply, type Target } from "../../protocol/admin.js";
import { JOINING_SERVICE, mayBe } from "../../protocol/standing.js";
import { UnavailableError } from "../../protocol/unavailable.js";
import type { NodeParts } from "../parts.js";
import { MemberChangeError, type MemberRequest } from "../../protocol/member-request.js";
import { Announcements } from "./announcements.js";
import type { MemberAccess } from "../../admin/cluster-members.js";
import { GroupStarts } from "./group-starts.js";
import { describeRequest, planChange, type NoProbe, type Probe, type Survey } from "./plan-change.js";
import { Promotions } from "./promotions.js";
import { credentialVariablesOf } from "./start-command.js";
import { setTarget, type SystemState } from "../../system-group/system-state.js";

const READ_DEADLINE = { timeoutMs: 5000 };
/** How long a new node may take to answer. It covers the backoff of a connection that has failed before. */
const STARTUP_MS = 2500;
const RETRY_MS = 100;
const SILENT: NoProbe = { trouble: "it does not answer" };

export class Membership {
  readonly starts: GroupStarts;
  readonly announcements: Announcements;
  readonly #parts: NodeParts;
  readonly #state: SystemState;
  /**
   * The writes in flight, by their target. A repeated request waits for the same write, or slow disks would build a
   * backlog.
   */
  readonly #storing = new Map<string, Promise<boolean>>();
  #reconcilers: Reconciler[] = [];
  /** The newest target that a peer has reported. It may be ahead of the one that this node has applied. */
  #reportedTarget: DesiredMembers | null = null;

  constructor(parts: NodeParts, state: SystemState) {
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
   * Adopts the desired members that a peer has reported, if they are newer than this node's. A node that the system
   * group has dropped may still lead another group, and can learn them only from its peers.
   */
  hear(desired: DesiredMembers): void {
    if (desired.generation <= (this.#newestTarget()?.generation ?? 0)) return;
    this.#reportedTarget = desired;
    for (const reconciler of this.#reconcilers) reconciler.wake();
  }

  /** Returns the newer of two targets: the one that this node has applied, and the one that a peer has reported. */
  #newestTarget(): DesiredMembers | null {
    const applied = this.desired();
    return (this.#reportedTarget?.generation ?? 0) > (applied?.generation ?? 0) ? this.#reportedTarget : applied;
  }

  /** Whether a group still differs from the desired members. */
  isChanging({ raft }: Group): boolean {
    const { committed, isChanging } = raft.members();
    const target = this.desired();
    // A group may be ahead of this node's replica of the system group. It then differs from an outdated target, which
    // does not count.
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
      const address = this.#newestTarget()?.members.find((member) => member.id === id)?.address ?? "";
      // Call both without short-circuiting, so that their background RPCs run in parallel.
      return [promotions.allows(id), this.announcements.allowsPromotion(id, address)].every(Boolean);
    };
    const mayRemove = (): boolean => this.announcements.allowsRemoval(this.#newestTarget());

    this.#reconcilers = Array.from(groups.values(), ({ name: group, raft: log }) => {
      const desired = (): DesiredMembers | null => this.#newestTarget();
      const onStep = (step: MemberStep): void => logger.info({ group, ...step }, "changing the members");
      const onError = reportTo({ logger, group }, "a change of members failed; retrying", signal);
      return new Reconciler({ log, clock, desired, electionTimeoutMs, mayPromote, mayRemove, onStep, onError });
    });
    onAbort(signal, () => this.#reconcilers.splice(0).forEach((reconciler) => reconciler.stop()));

    this.starts.update();
    // Wake the reconcilers from a timer, because the target changes while a log entry is being applied.
    this.#state.onTarget = () => {
      clock.setTimeout(() => {
        this.starts.update();
        for (const reconciler of this.#reconcilers) reconciler.wake();
      }, 0);
    };
  }

  // ---- an operator's request ----------------------------------------------------------------------------------------

  /** Checks a request, and stores the target that fulfils it. @throws MemberChangeError, NotLeaderError */
  async change(request: MemberRequest): Promise<MemberReply> {
    const { clients, groups } = this.#parts;
    const group = groups.get(USERS_GROUP) as Group;
    const client = clients.clientOf(group);
    for (;;) {
      const stored = await client.read(() => this.desired(), READ_DEADLINE);
      const before = this.#completeTarget(stored, group);
      const present = this.#presentMembers();

      // The request may replace this leader with another machine that has the same id.
      const replacesThisLeader =
        request.add?.id === this.#parts.id &&
        request.remove === this.#parts.id &&
        !this.#isThisNode(request.add, before);
      if (replacesThisLeader) await this.#redirectToNewLeader(group, request.dryRun);

      const target = await planChange(request, this.#survey(before, present));
      if (target === before || request.dryRun) return { target, isNew: target !== before };

      const { isNew, storing } = this.#storeOnce(target, async () => {
        // Before the first change, the founders must promise to begin no further group on their own (group-starts.ts).
        if (stored === null) await this.starts.seal(before);
        const isAccepted = await client.submit(setTarget(target), WRITE_DEADLINE);
        if (!isAccepted) return false;
        this.#parts.logger.info(
          { audit: true, generation: target.generation },
          `accepted: ${describeRequest(request)}`,
        );
        return true;
      });
      const isStored = await storing;
      if (isStored) return { target, isNew };
      // Another command has set a target meanwhile. This one is checked again on top of it.
    }
  }

  /** Returns the stored target, with the addresses and incarnations that this node can fill in. */
  #completeTarget(stored: Target | null, system: Group): Target {
    const { peers, transport } = this.#parts;
    // Before the first change no target is stored, and the founders stand in for one.
    const { members } = peers.complete(stored ?? system.raft.members().committed, transport.advertised);
    const withoutChanges = { generation: 0, removed: [] };
    return { ...withoutChanges, ...stored, members };
  }

  /** Returns the members of all groups. A node appears once for each group that has it. */
  #presentMembers(): Member[] {
    const { groups, peers } = this.#parts;
    return [...groups.values()].flatMap(({ raft }) => peers.complete(raft.members().latest).members);
  }

  /** Returns what `planChange` needs to know of the cluster. */
  #survey(target: Target, present: readonly Member[]): Survey {
    const { config, id, peers, runtime, transport } = this.#parts;
    return {
      target,
      present,
      own: nodeStatus(this.#parts),
      memory: memoryCapacityOf(config, runtime),
      credentials: credentialVariablesOf(config),
      locate: (member) => (member.id === id ? { ...transport.advertised, id } : peers.addressOf(member)),
      // If the member at this address is known to have moved, `addressOf` returns its new address.
      probe: (node) => this.#probe(peers.addressOf({ id: node.id, address: addressText(node) }) ?? node, target),
      probeNew: (node) => this.#probeNew(node, target),
    };
  }

  /** Calls `store`, unless a write of the same target is in flight already. `isNew` is false in that case. */
  #storeOnce(target: Target, store: () => Promise<boolean>): { isNew: boolean; storing: Promise<boolean> } {
    const key = JSON.stringify(target);
    const isNew = !this.#storing.has(key);
    const storing = getOrMake(this.#storing, key, () => store().finally(() => this.#storing.delete(key)));
    return { isNew, storing };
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
  async #redirectToNewLeader({ raft }: Group, dryRun: boolean): Promise<void> {
    if (!raft.status().followers.some(({ active, isVoter }) => active && isVoter)) {
      const what = "no other voter is alive to take over from this node; give its successor another id";
      throw new MemberChangeError("NO_MAJORITY", what);
    }
    if (dryRun) return;
    await raft.transferLeadership(undefined, WRITE_DEADLINE);
    throw new UnavailableError("it has transferred leadership, because it is the node to be replaced");
  }

  // ---- probing the nodes that a request concerns --------------------------------------------------------------------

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
    if (node.id !== id) return this.probeDirectly(node);
    // The other node has this node's id, so this node cannot call it. A follower relays the probe.
    const { followers } = (groups.get(USERS_GROUP) as Group).raft.status();
    const relay = followers.find(({ active, isVoter }) => active && isVoter);
    if (relay === undefined) return SILENT;
    const reply = await peers.call<Probe | NoProbe>(relay.id, `${JOINING_SERVICE}.Probe`, addressText(node));
    return reply ?? SILENT;
  }

  /**
   * Asks another node for its description and status. A leader has a follower do so for a node that has the leader's
   * id.
   */
  async probeDirectly(node: NodeAddress): Promise<Probe | NoProbe> {
    const { peers } = this.#parts;
    const standing = await peers.standingOf(node);
    if (typeof standing === "string") return { trouble: standing, isStranger: peers.isStranger(node) };
    const reply = await peers.callAt<AdminReply>(node, `${NODE_SERVICE}.Status`, []);
    return reply?.ok ? { ...standing, status: reply.status } : SILENT;
  }

  // ---- the node's own `members` API ---------------------------------------------------------------------------------

  /** Returns the functions through which `node.members` (../../admin/cluster-members.ts) calls the cluster. */
  access(): MemberAccess {
    const parts = this.#parts;
    const { clock } = parts.runtime;
    return {
      clock,
      call: async (id, method, args, timeoutMs) => {
        // `ClusterMembers` calls only the method `ChangeMembers`, so a call to this node goes straight to `change`.
        if (id === parts.id) {
          return { ok: true, change: await this.change(args as MemberRequest), status: nodeStatus(parts) };
        }
        // A node serves its admin RPCs under the reserved group name `NODE_GROUP`.
        const adminEnd = parts.peers.endsOf(NODE_GROUP).get(id);
        const sent = adminEnd?.call<AdminReply>(`${NODE_SERVICE}.${method}`, args);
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
