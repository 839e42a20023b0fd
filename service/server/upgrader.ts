// How a leader raises the cluster version and the state machine version. ../versions.ts explains both, and what it
// means for a group to "choose" or "adopt" a version.

import { ignoreExpected, Internal, isCount, type Clock, type TimerHandle } from "../../runtime/index.js";
import { callPeer, type ClientEnd } from "../../labrpc/internal.js";
import { isSameList, type ReplicatedLog } from "../../consensus/index.js";
import { OkReplyAt, Status, type Reply } from "../messages.js";
import { CLUSTER_VERSION, FIRST_CLUSTER_VERSION, FIRST_RULES } from "../versions.js";
import type { ClusterView, VersionReport, Versions } from "../versions.js";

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

/** Whether this server and the peers that have answered are a majority of all members. */
function isMajority(answerCount: number, peerCount: number): boolean {
  return 2 * (answerCount + 1) > peerCount + 1;
}

/** Returns the highest cluster version that all of the reporting servers support. */
function commonClusterVersion(reports: readonly VersionReport[]): number {
  return Math.min(...reports.map(([, maxCluster = FIRST_CLUSTER_VERSION]) => maxCluster));
}

/** Returns the highest state machine version that all of the reporting servers support. */
function commonRules(reports: readonly VersionReport[]): number {
  return Math.min(...reports.map(([maxRules]) => maxRules));
}

/**
 * Raises the versions of one log while this server leads. It works in rounds. A round polls the other members for the
 * versions that they support, and proposes a version entry if a version can rise.
 *
 * A round compares two cluster versions. The "adopted" one is already in force, in this group or another, so it needs
 * no poll. The "allowed" one also counts the poll's answers. If it is higher, this group is the one that chooses it.
 */
export class Upgrader {
  readonly #options: UpgraderOptions;
  /** The round in progress. */
  #round: Promise<void> | undefined;
  #timer: TimerHandle | undefined;
  /** The newest cluster version, or for an embedded store the highest that it has needed. `max` may not allow it. */
  #wantedCluster: number;

  constructor(options: UpgraderOptions) {
    this.#options = options;
    this.#wantedCluster = options.view[Internal.restingVersion] ?? CLUSTER_VERSION;
    options.log.onStateChange(() => this.#upgradePeriodically());
  }

  report(): VersionReport {
    const { max, view, inForce } = this.#options;
    return [max.rules, max.cluster, view.isNew(), inForce().rules];
  }

  /** Resolves once the log has a version entry, which must precede every other entry. Rejects as `Rsm.submit` does. */
  async begin(): Promise<void> {
    const { inForce, propose, readBarrier } = this.#options;
    if (!this.#wantsUpgrade()) {
      // The first versions are all that this server wants. Every server supports those, so no poll is needed.
      await propose({ cluster: FIRST_CLUSTER_VERSION, rules: FIRST_RULES });
      return;
    }

    await readBarrier();
    if (inForce().rules < FIRST_RULES) await this.#joinOrStartRound();
  }

  /**
   * Raises an embedded store to the cluster version that a client needs, unless `max` forbids it. Other servers
   * rise without being asked. Rejects as `Rsm.submit` does.
   */
  async riseTo(needed: number): Promise<void> {
    const { inForce, max, view } = this.#options;
    if (view[Internal.restingVersion] === undefined || needed > max.cluster || needed <= inForce().cluster) return;

    this.#wantedCluster = Math.max(this.#wantedCluster, needed);
    // A round in progress may already have proposed a lower version.
    await this.#round;
    if (this.#wantsUpgrade()) await this.#joinOrStartRound();
  }

  /** Whether a version in force is lower than this server would like. The other members may still hold it back. */
  #wantsUpgrade(): boolean {
    const { max, view, inForce } = this.#options;
    const { cluster, rules } = inForce();
    const canChooseHigher = cluster < Math.min(max.cluster, this.#wantedCluster);
    const canAdoptHigher = cluster < view.reachedVersion();
    // The step from 0 to `FIRST_RULES` is no upgrade: `begin` takes it in any case.
    const hasNewerRules = max.rules > Math.max(rules, FIRST_RULES);
    return canChooseHigher || canAdoptHigher || hasNewerRules;
  }

  /** Starts a round now and at intervals, until no version can rise or this server stops leading. */
  #upgradePeriodically(): void {
    const { clock, log } = this.#options;
    if (this.#timer !== undefined) clock.clearTimeout(this.#timer);
    this.#timer = undefined;
    if (!log.getState().isLeader) return;

    // Stop only at the wanted version. Below it, the timer keeps running even while `max` holds this leader
    // back, because another group may reach a higher version, which this group must then adopt.
    if (this.#options.inForce().cluster >= this.#wantedCluster && !this.#wantsUpgrade()) return;
    this.#timer = clock.setTimeout(() => this.#upgradePeriodically(), POLL_INTERVAL_MS);

    // A leader that is held back has nothing to ask in this round.
    if (!this.#wantsUpgrade()) return;
    // Ignore an upgrade that failed from lost leadership or overload: the next round, or the next leader, tries again.
    this.#joinOrStartRound().catch(ignoreExpected);
  }

  /** Concurrent callers share one round. */
  #joinOrStartRound(): Promise<void> {
    this.#round ??= this.#runRound().finally(() => {
      this.#round = undefined;
    });
    return this.#round;
  }

  async #runRound(): Promise<void> {
    const { inForce, log, propose, readBarrier, view } = this.#options;
    // Catch up first: after a restart, a version entry may be in the log but not applied yet.
    const isCaughtUp = log.lag?.().isCurrent === true;
    if (!isCaughtUp) await readBarrier();

    const peers = this.#options.peers();
    // This is undefined with a program's own engine, if that has fixed members.
    const members = log.members?.().latest;
    const reports = this.#wantsUpgrade() ? await Promise.all(peers.map((peer) => this.#requestReport(peer))) : [];
    const answers = reports.filter((report) => report !== null);

    // The other groups will adopt a version that this one chooses. So it may choose only if the poll has covered their
    // members too.
    const choosesVersion =
      this.#allowedVersions(answers, peers.length).cluster > this.#adoptedVersion(answers, peers.length);
    let hasUnpolledMembers = false;
    if (choosesVersion && members !== undefined) {
      hasUnpolledMembers = (await view[Internal.hasUnpolledMembers]?.(members)) ?? false;
    }

    // A server that was added during the poll has not been asked, so the next round decides.
    if (members !== undefined && !isSameList(members, log.members().latest)) return;

    // Compute the versions again, because this log or another may have risen during the await above.
    const current = inForce();
    const allowed = this.#allowedVersions(answers, peers.length);
    const next = hasUnpolledMembers ? { ...allowed, cluster: this.#adoptedVersion(answers, peers.length) } : allowed;
    if (next.cluster > current.cluster || next.rules > current.rules) await propose(next);
  }

  /** Returns a peer's report, or null if the peer has no endpoint or gives no valid reply in time. */
  async #requestReport(peer: ClientEnd | undefined): Promise<VersionReport | null> {
    if (peer === undefined) return null;
    const { clock, method, pollTimeoutMs } = this.#options;
    const reply = await callPeer<Reply>(clock, peer, method, [], pollTimeoutMs);
    return reply?.[0] === Status.ok && isCount(reply[OkReplyAt.answers][0])
      ? (reply[OkReplyAt.answers] as VersionReport)
      : null;
  }

  /** Returns the cluster version that this group need not choose, because it or another group has reached it. */
  #adoptedVersion(others: readonly VersionReport[], peerCount: number): number {
    const { inForce, view } = this.#options;
    const reached = this.#versionReachedByOurMembers();
    const adopted = Math.max(inForce().cluster, reached);
    const hasVersionEntry = inForce().rules >= FIRST_RULES;
    if (hasVersionEntry || !isMajority(others.length, peerCount)) return adopted;

    // A log's first version entry may go higher: to the version of any other group, as far as the majority that has
    // answered supports it. Otherwise a new group that still lists a server which all others have removed could adopt
    // from none of them, and would serve at version 1.
    const supported = Math.min(view.reachedVersion(), commonClusterVersion(others));
    return Math.max(adopted, supported);
  }

  /**
   * Returns the highest cluster version of any group, if the members of this group are known to support it. If the log
   * or the view cannot tell the members, they are assumed to.
   */
  #versionReachedByOurMembers(): number {
    const { log, view } = this.#options;
    const members = log.members?.().latest;
    if (members === undefined) return view.reachedVersion();
    return view[Internal.versionReachedWith]?.(members) ?? view.reachedVersion();
  }

  /** Returns the highest versions that the cluster may use, given the reports of the other servers that answered. */
  #allowedVersions(others: readonly VersionReport[], peerCount: number): Versions {
    const { inForce, isEmpty, view } = this.#options;
    const reports = [this.report(), ...others];
    const haveAllAnswered = others.length === peerCount;
    const isNewCluster = isEmpty() && isMajority(others.length, peerCount) && reports.every(([, , isNew]) => isNew);

    // Once one group of a new cluster has chosen the cluster version, the other groups adopt that version, and choose
    // no other until all servers have answered.
    const mayChooseCluster = haveAllAnswered || (isNewCluster && view.reachedVersion() === FIRST_CLUSTER_VERSION);
    let cluster = this.#adoptedVersion(others, peerCount);
    if (mayChooseCluster) {
      const chosen = Math.min(commonClusterVersion(reports), this.#wantedCluster);
      cluster = Math.max(cluster, chosen);
    }

    let rules = Math.max(inForce().rules, FIRST_RULES);
    if (haveAllAnswered || isNewCluster) rules = Math.max(rules, commonRules(reports));

    return { cluster, rules };
  }
}
