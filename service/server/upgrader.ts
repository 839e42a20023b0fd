// How a leader raises the cluster version and the state machine version. ../versions.ts explains both, and what it
// means for a group to "choose" or "adopt" a version.

import { ignoreExpected, isCount, type Clock, type TimerHandle } from "../../runtime/index.js";
import { callPeer } from "../../labrpc/internal.js";
import { isSameList, type ReplicatedLog } from "../../consensus/index.js";
import { OkReplyAt, Status, type Reply } from "../messages.js";
import { FIRST_CLUSTER_VERSION, FIRST_RULES, MIN_SERVING_VERSION } from "../versions.js";
import type { ClusterView, VersionReport, Versions } from "../versions.js";
import type { Peer } from "./member-ends.js";

export interface UpgraderOptions {
  readonly clock: Clock;
  readonly log: ReplicatedLog;
  /** The other members, learners included, because they apply the log too. */
  readonly peers: () => readonly Peer[];
  /** The RPC method that answers with a `VersionReport`. */
  readonly method: string;
  readonly pollTimeoutMs: number;
  /** The newest cluster version that this server supports. */
  readonly newestCluster: number;
  /** The highest versions that this server supports and is allowed to use. */
  readonly max: Versions;
  readonly view: ClusterView;
  /** The versions in this server's state. `rules` is 0 before the first version entry. */
  readonly inForce: () => Versions;
  /** Whether no entry has been applied yet. */
  readonly isEmpty: () => boolean;
  /** Resolves once a version entry is applied. */
  readonly propose: (versions: Versions) => Promise<unknown>;
}

/** A peer that has answered a poll. */
interface Answer extends Peer {
  readonly report: VersionReport;
}

const POLL_INTERVAL_MS = 500;

/** Whether this server and the peers that have answered are a majority of all members. */
function isMajority(answerCount: number, peerCount: number): boolean {
  return 2 * (answerCount + 1) > peerCount + 1;
}

function maxClusterOf([, maxCluster]: VersionReport): number {
  return maxCluster;
}

/** Whether this server and the voters that have answered are a majority of the voters. */
function isVoterMajority(answers: readonly Answer[], peers: readonly Peer[]): boolean {
  const isVoter = (peer: Peer): boolean => peer.isVoter;
  return isMajority(answers.filter(isVoter).length, peers.filter(isVoter).length);
}

/** Returns the highest cluster version that all of the reporting servers support. */
function commonClusterVersion(reports: readonly VersionReport[]): number {
  return Math.min(...reports.map(maxClusterOf));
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
  /** While this is set, a round runs it in place of proposing a version entry. */
  insteadOfProposing: (() => Promise<void>) | undefined;
  readonly #options: UpgraderOptions;
  #isStopped = false;
  #isInRound = false;
  #timer: TimerHandle | undefined;

  constructor(options: UpgraderOptions) {
    this.#options = options;
    options.log.onStateChange(() => this.#upgradePeriodically());
    // The log of a sole member may lead already.
    this.#upgradePeriodically();
  }

  /**
   * Stops the polls, and returns a function that proposes this server's own highest versions. That is safe only if all
   * members run the same code.
   */
  takeOver(): () => void {
    const { max, propose } = this.#options;
    this.#isStopped = true;
    return () => void propose(max).catch(ignoreExpected);
  }

  report(): VersionReport {
    const { max, view, inForce } = this.#options;
    return [max.rules, max.cluster, view.isNew(), inForce().rules];
  }

  /** Whether a version in force is lower than this server would like. The other members may still hold it back. */
  #wantsUpgrade(): boolean {
    const { max, view, inForce } = this.#options;
    const { cluster, rules } = inForce();
    const canChooseHigher = cluster < max.cluster;
    const canAdoptHigher = cluster < view.reachedVersion();
    return canChooseHigher || canAdoptHigher || rules < max.rules;
  }

  /** Starts a round now and at intervals, until no version can rise or this server stops leading. */
  #upgradePeriodically(): void {
    const { clock, inForce, log, newestCluster } = this.#options;
    if (this.#timer !== undefined) clock.clearTimeout(this.#timer);
    this.#timer = undefined;
    if (!log.getState().isLeader || this.#isStopped) return;

    // Stop only at the newest version. Below it, the timer keeps running even while `max` holds this leader
    // back, because another group may reach a higher version, which this group must then adopt.
    if (inForce().cluster >= newestCluster && !this.#wantsUpgrade()) return;
    this.#timer = clock.setTimeout(() => this.#upgradePeriodically(), POLL_INTERVAL_MS);

    // A leader that is held back has nothing to ask in this round.
    if (!this.#wantsUpgrade() || this.#isInRound) return;
    this.#isInRound = true;
    // Ignore an upgrade that failed from lost leadership: the next round, or the next leader, tries again.
    void this.#runRound()
      .catch(ignoreExpected)
      .finally(() => (this.#isInRound = false));
  }

  async #runRound(): Promise<void> {
    const { inForce, log, propose, view } = this.#options;
    // Catch up first: after a restart, a version entry may be in the log but not applied yet.
    const isCaughtUp = log.lag?.().isCurrent === true;
    if (!isCaughtUp) await log.readBarrier();

    const peers = this.#options.peers();
    // This is undefined with a program's own engine, if that has fixed members.
    const members = log.members?.().latest;
    const answers = this.#wantsUpgrade() ? await this.#poll(peers) : [];
    const reports = answers.map(({ report }) => report);

    // The other groups will adopt a version that this one chooses. So it may choose only if the poll has covered their
    // members too.
    const choosesVersion =
      this.#allowedVersions(reports, peers.length).cluster > this.#adoptedVersion(reports, peers.length);
    let hasUnpolledMembers = false;
    if (choosesVersion && members !== undefined) {
      hasUnpolledMembers = (await view.hasUnpolledMembers?.(members)) ?? false;
    }

    // A server that was added during the poll has not been asked, so the next round decides.
    if (members !== undefined && !isSameList(members, log.members().latest)) return;

    // Compute the versions again, because this log or another may have risen during the await above.
    const current = inForce();
    const allowed = this.#allowedVersions(reports, peers.length);
    let cluster = hasUnpolledMembers ? this.#adoptedVersion(reports, peers.length) : allowed.cluster;
    if (cluster < MIN_SERVING_VERSION) {
      // Every member supports the floor. But a new cluster may go higher, which only a majority's answers can show.
      if (!isVoterMajority(answers, peers)) return;
      cluster = MIN_SERVING_VERSION;
    }
    if (cluster <= current.cluster && allowed.rules <= current.rules) return;
    await (this.insteadOfProposing?.() ?? propose({ cluster, rules: allowed.rules }));
  }

  /** Leaves out the peers that have no endpoint, or give no valid reply in time. */
  async #poll(peers: readonly Peer[]): Promise<Answer[]> {
    const { clock, method, pollTimeoutMs } = this.#options;
    const ask = async (peer: Peer): Promise<Answer[]> => {
      const reply = peer.end && (await callPeer<Reply>(clock, peer.end, method, [], pollTimeoutMs));
      const report = reply?.[0] === Status.ok ? (reply[OkReplyAt.answers] as VersionReport) : undefined;
      return report !== undefined && isCount(maxClusterOf(report)) ? [{ ...peer, report }] : [];
    };
    return (await Promise.all(peers.map(ask))).flat();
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
    // from none of them, and would serve at the floor.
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
    return view.versionReachedWith?.(members) ?? view.reachedVersion();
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
    if (mayChooseCluster) cluster = Math.max(cluster, commonClusterVersion(reports));

    let rules = Math.max(inForce().rules, FIRST_RULES);
    if (haveAllAnswered || isNewCluster) rules = Math.max(rules, commonRules(reports));

    return { cluster, rules };
  }
}
