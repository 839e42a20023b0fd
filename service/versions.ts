// Rolling upgrades: the cluster version and the state machine version (`rules`), and how the leader raises them.
//
// Replicas of different releases apply the same log during a rolling upgrade. So a change to entries, snapshots or
// `apply` never takes effect with a release, but with a version entry in the log. The leader polls all members, and
// proposes that entry once each of them supports the version. A new cluster has nothing to stay compatible with, and
// does not wait for absent servers. An embedded store rests at an older version until a client needs a newer one.

import { ignoreExpected, Internal, isCount, type Clock, type TimerHandle } from "../runtime/index.js";
import { callPeer, type ClientEnd } from "../labrpc/internal.js";
import { isSameList, type MemberList, type ReplicatedLog } from "../consensus/index.js";
import { supports } from "./features.js";
import { OkReplyAt, Status, type Reply } from "./messages.js";
import type { StateLimits } from "./state-machine.js";

/** The cluster version of a log that has no version entry. */
export const FIRST_CLUSTER_VERSION = 1;
/** The newest cluster version that this release supports. features.ts lists what each one adds. */
export const CLUSTER_VERSION: number = 6;
/**
 * An embedded store rises above this cluster version only as far as a call needs, so that earlier releases can still
 * open it.
 */
export const RESTING_CLUSTER_VERSION: number = 4;
/** The first state machine version with client sessions. Version 0 stands for logs in the format of release 0.1. */
export const FIRST_RULES = 1;

export interface Versions {
  /** The cluster version, which determines the log entries and snapshot fields that kvraft itself may write. */
  readonly cluster: number;
  /** The state machine version. */
  readonly rules: number;
}

/** The version information that all consensus groups of a node share. */
export interface ClusterView {
  /**
   * Whether this node started without data, and has since seen no sign that the cluster runs an older release or
   * version.
   */
  isNew(): boolean;
  /** The highest cluster version in any of the node's logs. Its other groups adopt it without polling their servers. */
  reachedVersion(): number;
  /** @internal Like `reachedVersion`, but only the logs that have all these members count. */
  readonly [Internal.versionReachedWith]?: (members: MemberList) => number;
  /** @internal Whether another group has a member that `polled` lacks, and that may not support a higher version. */
  readonly [Internal.hasUnpolledMembers]?: (polled: MemberList) => Promise<boolean>;
  /** @internal If set, the cluster version rises above this one only for a client that needs more. */
  readonly [Internal.restingVersion]?: number;
}

/** The reply to a version poll. Servers of cluster version 1 send only the first field. */
export type VersionReport = readonly [maxRules: number, maxCluster?: number, isNew?: boolean, rulesInForce?: number];

export interface UpgraderOptions {
  readonly clock: Clock;
  readonly log: ReplicatedLog;
  /** The endpoints of the other members, learners included, because they apply the log too. */
  readonly peers: () => readonly (ClientEnd | undefined)[];
  /** The RPC method that answers with a `VersionReport`. */
  readonly method: string;
  readonly pollTimeoutMs: number;
  /** The highest versions that this server supports and is allowed to use. */
  readonly max: Versions;
  readonly view: ClusterView;
  /** The versions in this server's state. `rules` is 0 before the first version entry. */
  readonly inForce: () => Versions;
  /** Whether no entry has been applied yet. */
  readonly isEmpty: () => boolean;
  /** Resolves once this server has applied everything that is committed. Rejects unless it leads. */
  readonly readBarrier: () => Promise<unknown>;
  /** Resolves once a version entry is applied. */
  readonly propose: (versions: Versions) => Promise<unknown>;
}

const POLL_INTERVAL_MS = 500;

/** Raises the versions of one log while this server leads. */
export class Upgrader {
  readonly #options: UpgraderOptions;
  /** The poll in progress. */
  #round: Promise<void> | undefined;
  #timer: TimerHandle | undefined;
  /** The cluster version to rise to, if all servers support and allow it. */
  #goal: number;

  constructor(options: UpgraderOptions) {
    this.#options = options;
    this.#goal = options.view[Internal.restingVersion] ?? CLUSTER_VERSION;
    options.log.onStateChange(() => this.#poll());
  }

  report(): VersionReport {
    const { max, view, inForce } = this.#options;
    return [max.rules, max.cluster, view.isNew(), inForce().rules];
  }

  /** Resolves once the log has a version entry, which must precede every other entry. Rejects as `Rsm.submit` does. */
  async begin(): Promise<void> {
    const { inForce, propose, readBarrier } = this.#options;
    if (!this.#canRise()) return void (await propose({ cluster: FIRST_CLUSTER_VERSION, rules: FIRST_RULES }));
    await readBarrier();
    if (inForce().rules < FIRST_RULES) await this.#raise();
  }

  /**
   * Raises a resting server to the cluster version that a client needs, unless it is held below that. Other servers
   * rise without being asked. Rejects as `Rsm.submit` does.
   */
  async riseTo(needed: number): Promise<void> {
    const { inForce, max, view } = this.#options;
    if (view[Internal.restingVersion] === undefined || needed > max.cluster || needed <= inForce().cluster) return;
    this.#goal = Math.max(this.#goal, needed);
    // A poll in progress may already have proposed the previous goal.
    await this.#round;
    if (this.#canRise()) await this.#raise();
  }

  #canRise(): boolean {
    const { max, view, inForce } = this.#options;
    const { cluster, rules } = inForce();
    const highest = Math.max(Math.min(max.cluster, this.#goal), view.reachedVersion());
    return cluster < highest || Math.max(rules, FIRST_RULES) < max.rules;
  }

  /**
   * Polls the servers for their supported versions and upgrades, until no version can rise or this server stops
   * leading.
   */
  #poll(): void {
    const { clock, log } = this.#options;
    if (this.#timer !== undefined) clock.clearTimeout(this.#timer);
    this.#timer = undefined;
    if (!log.getState().isLeader) return;
    // Keep the upgrade timer even if `maxClusterVersion` holds this leader back: another group may reach a higher
    // version.
    if (this.#options.inForce().cluster >= this.#goal && !this.#canRise()) return;
    this.#timer = clock.setTimeout(() => this.#poll(), POLL_INTERVAL_MS);
    if (!this.#canRise()) return;
    // Ignore an upgrade that failed from lost leadership or overload: the next poll, or the next leader, tries again.
    this.#raise().catch(ignoreExpected);
  }

  /** Polls the servers for their versions and proposes an upgrade if possible. Concurrent callers share one poll. */
  #raise(): Promise<void> {
    return (this.#round ??= this.#runRound().finally(() => (this.#round = undefined)));
  }

  async #runRound(): Promise<void> {
    const { inForce, log, propose, readBarrier, view } = this.#options;
    // After a restart, a version entry may be in the log but not applied yet. Once caught up, skip the read barrier.
    if (log.lag?.().isCurrent !== true) await readBarrier();
    const peers = this.#options.peers();
    const members = log.members?.().latest;
    const reports = this.#canRise() ? await Promise.all(peers.map((peer) => this.#requestReport(peer))) : [];
    const answers = reports.filter((report) => report !== null);

    // The other groups adopt a version that this one chooses, so the poll must have covered their members too.
    const choosesVersion = this.#agreed(answers, peers.length).cluster > this.#adoptedVersion(answers, peers.length);
    const mustWait = choosesVersion && members !== undefined && (await view[Internal.hasUnpolledMembers]?.(members));
    // A server that was added during the poll has not been asked, so the next poll decides.
    if (members !== undefined && !isSameList(members, log.members().latest)) return;

    const now = inForce();
    const agreed = this.#agreed(answers, peers.length);
    const next = mustWait ? { ...agreed, cluster: this.#adoptedVersion(answers, peers.length) } : agreed;
    if (next.cluster > now.cluster || next.rules > now.rules) await propose(next);
  }

  async #requestReport(peer: ClientEnd | undefined): Promise<VersionReport | null> {
    if (peer === undefined) return null;
    const { clock, method, pollTimeoutMs } = this.#options;
    const reply = await callPeer<Reply>(clock, peer, method, [], pollTimeoutMs);
    return reply?.[0] === Status.ok && isCount(reply[OkReplyAt.answers][0])
      ? (reply[OkReplyAt.answers] as VersionReport)
      : null;
  }

  /** Returns the cluster version that this group need not choose, because it or another group has reached it. */
  #adoptedVersion(others: readonly VersionReport[], asked: number): number {
    const { inForce, log, view } = this.#options;
    const members = log.members?.().latest;
    const reached = members && view[Internal.versionReachedWith]?.(members);
    const adopted = Math.max(inForce().cluster, reached ?? view.reachedVersion());
    const hasMajority = 2 * (others.length + 1) > asked + 1;
    if (inForce().rules >= FIRST_RULES || !hasMajority) return adopted;

    // An added group may begin with a member that the other groups have removed. It would serve at version 1 until it
    // has removed that member too. So its first entry takes their version, as far as the answering majority supports
    // it.
    const supported = others.map(([, max = FIRST_CLUSTER_VERSION]) => max);
    return Math.max(adopted, Math.min(view.reachedVersion(), ...supported));
  }

  /** Returns the highest versions that the cluster may use, given the reports of the other servers that answered. */
  #agreed(others: readonly VersionReport[], asked: number): Versions {
    const { inForce, isEmpty, view } = this.#options;
    const reports = [this.report(), ...others];
    const isNewCluster = isEmpty() && 2 * reports.length > asked + 1 && reports.every(([, , isNew]) => isNew);
    const mayRise = others.length === asked || isNewCluster;
    // A node may run several consensus groups. Once one group of a new cluster has chosen the cluster version, the
    // other groups adopt that version, and choose no other until all servers have answered.
    const mayChoose = others.length === asked || (isNewCluster && view.reachedVersion() === FIRST_CLUSTER_VERSION);
    const cluster = mayChoose ? Math.min(...reports.map(([, max = FIRST_CLUSTER_VERSION]) => max)) : 0;
    const rules = mayRise ? Math.min(...reports.map(([max]) => max)) : 0;
    return {
      cluster: Math.max(Math.min(cluster, this.#goal), this.#adoptedVersion(others, asked)),
      rules: Math.max(rules, inForce().rules, FIRST_RULES),
    };
  }
}

/** Returns the limits that a leader puts into force under this cluster version. */
export function limitsUnder(clusterVersion: number, limits: StateLimits): StateLimits {
  const { heapBytes, ...others } = limits;
  if (supports(clusterVersion, "memoryBudget") || heapBytes === undefined) return limits;
  return { ...others, stateBytes: Math.min(others.stateBytes, heapBytes) };
}

/**
 * Returns the message of a VersionError. If `isCluster` is true, it names the cluster version, not the state machine's.
 */
export function versionTooLow(needed: number, inForce: number, isCluster: boolean): string {
  const [what, setting] = isCluster ? ["cluster version", "maxClusterVersion"] : ["state machine version", "maxRules"];
  return (
    `this call needs ${what} ${needed}, but version ${inForce} is in force; upgrade and start all nodes, and remove ` +
    `${setting} if it is set. "kvraft status" shows the versions`
  );
}
