// Makes the membership changes of a simulated run on bare servers (`KVServer`s without a node around them). Like an
// operator, it edits the desired members, the "target", and the servers' reconcilers take the steps.
//
// No protocol survives the permanent loss of a majority, and a run must be able to finish. So the operator destroys a
// disk only while no change is in flight and the other voters are a majority, and edits nothing else until that voter
// is replaced. All other faults strike at any time.

import {
  EntryType,
  type DesiredMember,
  type DesiredMembers,
  type Member,
  type MemberList,
} from "../../../consensus/index.js";
import { fieldsOf } from "../../../storage/index.js";
import { serverName } from "../../../sim/internal.js";
import { describeMembers } from "../invariants/members.js";
import type { MemberChange, MembersPlan } from "../plan/members.js";
import type { CorePlan } from "../plan/plan.js";
import { finalClusterVersion } from "../plan/upgrades.js";
import type { KvMachine } from "./machine.js";
import type { ClusterEventOf, ClusterObserver } from "../observer.js";
import { finalCore, POLL_MS, MOST_INCARNATIONS, type OperatedCluster, type Operator } from "./operator.js";

/** The result of an attempt at a change. It is "skipped" if it does not apply, and "unsafe" if it must wait. */
type Attempt = "made" | "skipped" | "unsafe";

export class BareOperator implements Operator, ClusterObserver {
  readonly #sim: OperatedCluster;
  readonly #plan: MembersPlan;
  /** All targets so far, with the times at which they were set. */
  readonly #targets: { readonly atMs: number; readonly list: DesiredMembers }[] = [];
  #target: DesiredMembers;
  /** The voter whose disk is gone, until a committed list does without it. */
  #destroyed: DesiredMember | null = null;
  /** The highest index at which any server has stored members. */
  #lastChangeIndex = 0;
  /**
   * The members at the highest commit index that any server has reported. They are kept here because a restarted server
   * has forgotten its commit index.
   */
  #committedEver: { readonly index: number; readonly members: readonly Member[] } = { index: 0, members: [] };
  /**
   * The number of incarnations (a server on one disk) so far. The invariant checkers can track only a limited number.
   */
  #incarnations: number;
  #isOver = false;

  constructor(sim: OperatedCluster, plan: MembersPlan) {
    this.#sim = sim;
    this.#plan = plan;
    this.#incarnations = sim.plan.servers;
    const { first: founderCount } = plan;
    const founders = sim.cluster.machines.slice(0, founderCount);
    this.#target = { generation: 0, members: founders.map((machine) => toDesiredMember(machine, true)) };
    sim.hub.add(this);
    sim.interventions.onChange = (change) => this.request(change);
  }

  /** Returns the newest target that a server knows. Each server learns of a target only after its `lagMs`. */
  desiredAt(server: number): DesiredMembers | null {
    const knownUntilMs = this.#sim.clock.now() - (this.#plan.lagMs?.[server] ?? 0);
    return this.#targets.findLast(({ atMs }) => atMs <= knownUntilMs)?.list ?? null;
  }

  writing({ write }: ClusterEventOf<"writing">): void {
    for (const [i, row] of write.entries.entries()) {
      if (row === undefined) continue;
      // Raft stores an entry as [term, type, data], and Paxos puts a ballot in front.
      const type = fieldsOf(row).at(-2);
      if (type !== EntryType.members) continue;
      this.#lastChangeIndex = Math.max(this.#lastChangeIndex, write.firstIndex + i);
    }
  }

  membersChanged({ committed, server }: ClusterEventOf<"membersChanged">): void {
    const index = this.#sim.cluster.machine(server).kv?.raft.status().commitIndex ?? 0;
    if (index > this.#committedEver.index) this.#committedEver = { index, members: committed.members };
  }

  // ---- changes ------------------------------------------------------------------------------------------------------

  /** Makes a change as soon as that is safe, unless the chaos phase (the part of the run with faults) ends first. */
  request(change: MemberChange): void {
    if (this.#isOver) return;
    const result = this.#attempt(change);
    if (result === "unsafe") this.#sim.clock.setTimeout(() => this.request(change), POLL_MS);
  }

  #attempt(change: MemberChange): Attempt {
    const { cluster, hub } = this.#sim;
    // A `server` of null means the leader.
    const machine = change.server === null ? this.#sim.leader() : cluster.machine(change.server);
    if (machine === null) return "unsafe";
    this.#forgetReplacedDisk();
    if (this.#destroyed !== null) return "unsafe";

    const result = this.#change(machine, change);
    if (result === "made") hub.emit("changeRequested", { change: { ...change, server: machine.number } });
    return result;
  }

  #change(machine: KvMachine, change: MemberChange): Attempt {
    const old = this.#findInTarget(machine.number);
    const others = this.#target.members.filter((member) => member !== old);
    if (change.type === "add") {
      const isPromotion = old?.isVoter === false && change.isVoter;
      if (old !== undefined && !isPromotion) return "skipped";
      this.#setTarget([...others, this.#enlist(machine, change.isVoter)]);
      return "made";
    }

    if (old === undefined) return "skipped";
    switch (change.type) {
      case "remove":
        if (!others.some(({ isVoter }) => isVoter)) return "skipped";
        this.#setTarget(others);
        return "made";
      case "replace":
        if (this.#findInTarget(change.by) !== undefined) return "skipped";
        // The plan may want the old server dead. If the cluster cannot afford that, it is replaced while it runs.
        if (change.isDead && this.#canLose(old)) {
          if (!this.#isAtRest(machine)) return "unsafe";
          this.#destroy(machine, old);
        }
        this.#setTarget([...others, this.#enlist(this.#sim.cluster.machine(change.by), old.isVoter)]);
        return "made";
      case "wipe":
        if (!this.#canLose(old)) return "skipped";
        if (!this.#isAtRest(machine)) return "unsafe";
        this.#destroy(machine, old);
        this.#replaceDisk(machine, change.forMs);
        return "made";
    }
  }

  /** Returns whether a fault may remove files of this machine now. If so, the machine gets a new disk after `forMs`. */
  permitLoss(machine: KvMachine, forMs: number): boolean {
    const member = this.#findInTarget(machine.number);
    if (member === undefined) return false;
    this.#forgetReplacedDisk();
    if (this.#destroyed !== null || !this.#canLose(member) || !this.#isAtRest(machine)) return false;

    this.#recordLoss(member);
    this.#replaceDisk(machine, forMs);
    return true;
  }

  #setTarget(members: readonly DesiredMember[]): void {
    // The run's coverage counts each target that is replaced before the cluster has reached it.
    const committed = this.#committedByRunning();
    if (this.#targets.length > 0 && committed !== undefined && !isSame(committed, this.#target)) {
      this.#sim.hub.emit("reached", { mark: "targetReplaced" });
    }

    const sorted = [...members].sort((a, b) => a.id - b.id);
    this.#target = { generation: this.#target.generation + 1, members: sorted };
    this.#targets.push({ atMs: this.#sim.clock.now(), list: this.#target });
  }

  #findInTarget(server: number): DesiredMember | undefined {
    return this.#target.members.find(({ id }) => id === server);
  }

  /** Returns the member for a machine, after giving a dead one a new disk. */
  #enlist(machine: KvMachine, isVoter: boolean): DesiredMember {
    if (machine.isRetired) machine.wipe();
    return toDesiredMember(machine, isVoter);
  }

  // ---- lost disks ---------------------------------------------------------------------------------------------------

  #canLose(member: Member): boolean {
    const voters = this.#target.members.filter(({ isVoter }) => isVoter);
    return this.#incarnations < MOST_INCARNATIONS && (!member.isVoter || voters.length > 2);
  }

  #recordLoss(member: DesiredMember): void {
    this.#destroyed = member;
    this.#incarnations++;
  }

  /** Shuts a member's machine down for good. */
  #destroy(machine: KvMachine, member: DesiredMember): void {
    this.#recordLoss(member);
    machine.crash(true, "lost disk");
    machine.isRetired = true;
  }

  #replaceDisk(machine: KvMachine, afterMs: number): void {
    this.#sim.clock.setTimeout(() => {
      machine.wipe();
      const renewed = (old: DesiredMember): DesiredMember =>
        old.id === machine.number ? toDesiredMember(machine, old.isVoter) : old;
      this.#setTarget(this.#target.members.map(renewed));
    }, afterMs);
  }

  /** Clears `#destroyed` once the committed members certainly do without that disk. */
  #forgetReplacedDisk(): void {
    const gone = this.#destroyed;
    if (gone === null) return;
    const list = this.#committedByRunning();
    // Generation 0 is the list with which a server starts, before it has committed any change.
    if (list === undefined || list.generation === 0) return;
    if (!list.members.some((member) => isSameDisk(member, gone))) this.#destroyed = null;
  }

  /**
   * Whether the members have stopped changing: every server knows the target, and a majority of the voters, not
   * counting `victim`, has committed it.
   */
  #isAtRest(victim: KvMachine): boolean {
    // A disk that is lost during a rolling upgrade could never be replaced: the upgrade waits for all members, and a
    // change of the members waits for the upgrade.
    const version = finalClusterVersion(this.#sim.plan);
    const isUpgraded = (id: number): boolean => this.#sim.cluster.machine(id).kv?.replica.versions.cluster === version;
    const voters = this.#target.members.filter(({ isVoter }) => isVoter);
    const informed = voters.filter(({ id }) => id !== victim.number && this.#hasTarget(id) && isUpgraded(id));
    return 2 * informed.length > voters.length && this.#isTargetKnown();
  }

  #isTargetKnown(): boolean {
    const { machines } = this.#sim.cluster;
    return this.#targets.length === 0 || machines.every(({ number }) => this.desiredAt(number) === this.#target);
  }

  #hasTarget(server: number): boolean {
    const log = this.#sim.cluster.machine(server).kv?.raft;
    if (log === undefined || log.status().commitIndex < this.#lastChangeIndex) return false;
    return this.#targets.length === 0 || isSame(log.members().committed, this.#target);
  }

  /**
   * Returns the committed members of the running server that has committed most. After restarts they may be older than
   * `#committedEver`.
   */
  #committedByRunning(): MemberList | undefined {
    const logs = this.#sim.cluster.machines.flatMap(({ kv }) => kv?.raft ?? []);
    return logs.sort((a, b) => b.status().commitIndex - a.status().commitIndex)[0]?.members().committed;
  }

  // ---- after the chaos phase ----------------------------------------------------------------------------------------

  async finish(): Promise<CorePlan> {
    const { clock, cluster, plan } = this.#sim;
    this.#isOver = true;
    // The target may need any machine, so none stays faulty yet.
    const allServers = cluster.machines.map(({ number }) => number);
    this.#sim.heal({ servers: allServers, others: [] });

    const endBound = this.#sim.boundLiveness((late) => this.#tooLate(late));
    for (;;) {
      this.#stopRemoved();
      this.#forgetReplacedDisk();
      if (this.#hasReachedTarget()) break;
      await clock.sleep(POLL_MS);
    }
    endBound();
    return finalCore(this.#target.members, plan.core);
  }

  #hasReachedTarget(): boolean {
    if (this.#destroyed !== null || !this.#isTargetKnown()) return false;
    return this.#target.members.every(({ id }) => this.#hasTarget(id));
  }

  /**
   * Shuts down the servers that certainly are no members any more. Without pre-vote and check-quorum, a server that has
   * missed its removal would depose every leader (dissertation §4.2.3).
   */
  #stopRemoved(): void {
    const { cluster, plan } = this.#sim;
    if (plan.raft.preVote !== false && plan.raft.checkQuorum !== false) return;
    const members = this.#committedByRunning()?.members ?? [];
    if (members.length === 0) return;

    // A server is still needed if the target names it, a committed list does, or any member believes it to be one.
    const needed = [...this.#target.members, ...this.#committedEver.members, ...members];
    for (const { id } of members) {
      const { kv } = cluster.machine(id);
      // A member that is down might name any server.
      if (kv === null) return;
      needed.push(...kv.raft.members().committed.members);
    }

    for (const machine of cluster.machines) {
      if (needed.some(({ id }) => id === machine.number)) continue;
      machine.crash(false, "removed");
      machine.isRetired = true;
    }
  }

  #tooLate(late: string): void {
    const { cluster } = this.#sim;
    const views = cluster.machines.flatMap(({ kv, number }) =>
      kv === null ? [] : [`S${number} has ${describeMembers(kv.raft.members().committed)}`],
    );
    this.#sim.fail(
      "membersReached",
      `${late}, the target is ${describeMembers(this.#target)}, but ${views.join(", ")}`,
    );
  }
}

function toDesiredMember({ number, incarnation, isJoining }: KvMachine, isVoter: boolean): DesiredMember {
  // `hasJoined` means that the server is no founder of the cluster, whether or not it has been added yet.
  return { id: number, incarnation, address: serverName(number), isVoter, hasJoined: isJoining };
}

/** Whether both are the same server on the same disk. */
function isSameDisk(own: Member, wanted: DesiredMember): boolean {
  if (own.id !== wanted.id) return false;
  // A cluster's first list does not know its founders' incarnations, so it matches any founder.
  if (own.incarnation === "") return !wanted.hasJoined;
  return own.incarnation === wanted.incarnation;
}

function isSame(list: MemberList, target: DesiredMembers): boolean {
  const has = (wanted: DesiredMember): boolean =>
    list.members.some((own) => isSameDisk(own, wanted) && own.isVoter === wanted.isVoter);
  if (list.generation !== target.generation) return false;
  return list.members.length === target.members.length && target.members.every(has);
}
