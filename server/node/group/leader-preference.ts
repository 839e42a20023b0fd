// Moves a group's leadership to one of the setting `preferredLeaders`.
//
// If the leader's own setting does not name it, the leader transfers leadership to a preferred voter that has been
// healthy for a while. It skips a node whose own setting would pass the leadership on, so different settings cause no
// cycle. A preferred leader keeps its leadership, wherever it stands in the list.
//
// The leader pauses the preference for ten minutes in two cases:
//
// - An operator chooses the leader. That includes choosing the present one, so that leadership stays there.
// - The leader gives up leadership because of its disk.
//
// The leader tells its peers of the pause, because it may be stopped next. A successor that has missed that message
// learns of the pause from the other nodes' statuses.

import type { ReplicatedLog } from "../../../consensus/index.js";
import { makeService, type Service } from "../../../labrpc/internal.js";
import type { Clock } from "../../../runtime/index.js";
import type { Logger } from "../../../transport/index.js";
import { allGroups, notHealthy, notReady, prefersOthers, type NodeStatus } from "../../protocol/status.js";

export const PREFERENCE_CHECK_MS = 1000;
export const PREFERENCE_SERVICE = "Preference";
const HEALTHY_FOR_MS = 10_000;
const PAUSE_MS = 600_000;
/**
 * The minimum time between transfers. Each stalls writes, so a failing transfer or a preferred node that keeps crashing
 * must not cause many.
 */
const MIN_INTERVAL_MS = 60_000;

export interface PreferenceOptions {
  readonly group: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called when this node, as the leader, pauses the preference. */
  readonly onPause: (() => void) | undefined;
}

/** Creates the RPC with which a leader pauses the preference on its peers. Its argument is the name of a group. */
export function makePreferenceService(groups: ReadonlyMap<string, { readonly preference: LeaderPreference }>): Service {
  return makeService(PREFERENCE_SERVICE, {
    Pause: (group: string) => {
      groups.get(group)?.preference.pauseLocally();
      return {};
    },
  });
}

export class LeaderPreference {
  readonly #getLog: () => ReplicatedLog;
  readonly #options: PreferenceOptions;
  /** For each voter that could lead at the last check, the time since which it has passed every check. */
  #healthySince = new Map<number, number>();
  #pausedAtMs = -Infinity;
  #pausedUntilMs = -Infinity;
  /** The commit index at the previous check. A node counts as caught up if it has stored the log up to this index. */
  #lastCommitIndex = 0;

  constructor(logOf: () => ReplicatedLog, options: PreferenceOptions) {
    this.#getLog = logOf;
    this.#options = options;
  }

  /** The time that is left of the pause. */
  get pausedMs(): number {
    return Math.max(0, Math.floor(this.#pausedUntilMs - this.#options.clock.now()));
  }

  /** Call it before this node gives up leadership at an operator's request, or because of a disk problem. */
  pause(): void {
    if (!this.#getLog().getState().isLeader) return;
    this.pauseLocally();
    this.#options.onPause?.();
  }

  /** Pauses the preference without telling the peers. A follower calls it when the leader has paused. */
  pauseLocally(): void {
    this.#pausedAtMs = this.#options.clock.now();
    this.#pauseFor(PAUSE_MS);
  }

  /** Whether this node or an earlier leader has paused the preference in the last `ms`. */
  hasPausedWithin(ms: number): boolean {
    return this.#options.clock.now() - this.#pausedAtMs < ms;
  }

  /** Call it every `PREFERENCE_CHECK_MS` on a node that prefers others. @throws what a transfer throws */
  async check(preferred: readonly number[], statusOf: (id: number) => Promise<NodeStatus | null>): Promise<void> {
    const { clock, group, logger } = this.#options;
    const log = this.#getLog();
    // Only a leader has followers, so any other node finds no target below.
    const { commitIndex, followers } = log.status();
    const voters = followers.filter(({ active, isVoter }) => active && isVoter);
    const statuses = (await Promise.all(voters.map(({ id }) => statusOf(id)))).filter((status) => status !== null);
    // Adopt the longest pause that a peer reports.
    for (const status of statuses) this.#pauseFor(allGroups(status)[group]?.preferencePausedMs ?? 0);

    const now = clock.now();
    const healthy = statuses.filter((status) => this.#couldLead(status, voters));
    this.#healthySince = new Map(healthy.map(({ id }) => [id, this.#healthySince.get(id) ?? now]));
    this.#lastCommitIndex = commitIndex;

    const target = preferred.find((id) => now - (this.#healthySince.get(id) ?? now) >= HEALTHY_FOR_MS);
    if (target === undefined || this.pausedMs > 0) return;

    // A short pause limits the rate of transfers. Like any pause, it shows in this node's status, where peers find it.
    this.#pauseFor(MIN_INTERVAL_MS);
    logger.info({ group, node: target }, `transferring leadership to the preferred node ${target}`);
    await log.transferLeadership(target);
  }

  #couldLead(status: NodeStatus, voters: readonly { readonly id: number }[]): boolean {
    const replica = allGroups(status)[this.#options.group];
    if (replica === undefined || replica.isChangingMembers === true) return false;
    if (replica.durableIndex < this.#lastCommitIndex || notHealthy(status).length > 0) return false;

    // Only this group must be ready, because the other groups move at about the same time, and briefly know no leader.
    // So `notReady` gets a copy of the status without the system group and without the other groups.
    const { system: _, ...node } = status;
    if (notReady({ ...node, groups: { [this.#options.group]: replica } }).length > 0) return false;

    if (prefersOthers(status.id, status.preferredLeaders)) return false;
    if (status.diskSpace !== "ok") return false;
    // `slow` lists what the node finds slow: its peers by id, and its own disk as null.
    const hasSlowDisk = status.slow?.some(({ peer }) => peer === null);
    if (hasSlowDisk) return false;

    // The node must be connected to every other one of `voters`. Its connections to further nodes do not matter.
    return status.peers.every(
      ({ id, connection }) => connection === "ready" || !voters.some((voter) => voter.id === id),
    );
  }

  #pauseFor(ms: number): void {
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, this.#options.clock.now() + ms);
  }
}
