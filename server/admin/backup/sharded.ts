// The part of an online backup that is particular to a sharded store: it pauses the mover, which moves shards between
// groups, and finds the clusters to copy.
//
// The groups are captured one after another. If a shard moved meanwhile, it could be in none of the captures. So the
// pause begins before the first capture, each capture is compared with the map, and the file gets its end mark only if
// no shard has moved by the end.

import { KvraftError, onAbort, type CallOptions } from "../../../runtime/index.js";
import { lostGroupAdvice, MoveBlockedError, stateOf } from "../../../shards/internal.js";
import type { ShardController, ShardGroup, ShardMapState } from "../../../shards/internal.js";
import { hasReason } from "../../protocol/reasons.js";
import { DEFAULT_GROUP } from "../../config/settings.js";
import { placeOf } from "../../protocol/shards.js";
import { BackupError } from "../../backup/errors.js";
import { type PlannedGroup, type ShardRole } from "../../backup/protocol.js";

/** A connection that a backup has opened, and must close. */
export interface Closable {
  close(): Promise<void>;
}

/** After the pause has timed out, the map is read once more to find out why. This limits that read. */
const MAP_READ_TIMEOUT_MS = 1000;

/** Adds the group's name and address to an error that has occurred while its cluster was copied. */
export function inGroup(group: ShardGroup, error: unknown): unknown {
  if (!(error instanceof KvraftError)) return error;
  return new BackupError(error.code, `${placeOf(group)} cannot be backed up: ${error.message}`, { cause: error });
}

function unavailable(group: ShardGroup, problem: string): BackupError {
  const adviceIfLost = lostGroupAdvice(group.name);
  return new BackupError("UNAVAILABLE", `${placeOf(group)} ${problem}; ${adviceIfLost}`);
}

/** A sharded store whose mover is paused for a backup. */
export class PausedStore {
  /** The groups that have joined the store, with the size of their shards. */
  readonly groups: { readonly group: ShardGroup; readonly bytes: number }[] = [];
  readonly #controller: ShardController;
  readonly #limits: Required<Pick<CallOptions, "signal" | "timeoutMs">>;
  readonly #captured: { readonly name: string; readonly role: ShardRole }[] = [];
  /** The shard map during the pause. `begin` sets it. */
  #state!: ShardMapState;
  /** Settles when the pause has ended. It rejects if a shard has moved in spite of the pause. */
  #pauseEnded: Promise<void> = Promise.resolve();
  /** Ends the pause. */
  #resume = (): void => {};

  /** `timeoutMs` limits each step. The pause ends as soon as `signal` is aborted. */
  constructor(controller: ShardController, signal: AbortSignal, timeoutMs: number) {
    this.#controller = controller;
    this.#limits = { signal, timeoutMs };
  }

  /**
   * Pauses the mover, waits for the moves in progress, and checks that every group replies. `mapInMemory` has the
   * keys of the shard map, from the memory of a node whose data files are gone. They are used only if the map has no
   * leader.
   * @throws BackupError
   */
  async begin(mapInMemory: PlannedGroup["mapInMemory"] = []): Promise<void> {
    try {
      this.#state = await this.#pause();
    } catch (error) {
      if ((error as KvraftError).code !== "TIMEOUT") throw error;
      // Parse the keys of the map from memory. They come without a revision, so 0 stands in for it.
      const inMemory = stateOf(mapInMemory, /* revision */ 0);
      this.#state = await this.#withoutPause(inMemory);
      this.#pauseEnded = Promise.resolve();
    }

    for (const { group, report, error } of await this.#controller.reports(this.#state, this.#limits)) {
      // A group whose data files are gone reports no size, but it can still be backed up from its nodes' memory.
      if (hasReason(error, "filesGone")) {
        this.groups.push({ group, bytes: 0 });
        continue;
      }
      if (report === null) {
        const advice = "a backup needs every group; start a majority of its nodes, and see `kvraft shards`";
        throw unavailable(group, `does not reply (${error}); ${advice}`);
      }
      // A group that is about to join has nothing to back up.
      if (report.member === null && this.#placementsOf(group).length === 0) continue;
      this.groups.push({ group, bytes: report.shards.reduce((sum, { bytes }) => sum + bytes, 0) });
    }
  }

  /** Notes that a cluster's group `name` is in the backup. */
  onCaptured(name: string, role: ShardRole): void {
    this.#captured.push({ name, role });
  }

  /**
   * Returns whether the backup has a group, with all shards that the map gives it. One cluster may run several groups.
   */
  has(group: ShardGroup): boolean {
    // A group has one name in the sharded store, and another in its own cluster.
    const { name: nameInStore, group: nameInCluster } = group;
    return this.#captured.some(({ name, role: { member, serving } }) => {
      if (name !== (nameInCluster ?? DEFAULT_GROUP) || !member) return false;
      const [joinedStore, joinedAs] = member;
      if (joinedStore !== this.#state.store.id || joinedAs !== nameInStore) return false;
      const epochs = new Map(serving);
      return this.#placementsOf(group).every(({ shard, epoch }) => epochs.get(shard) === epoch);
    });
  }

  /** Checks a group after its cluster has been copied. @throws BackupError */
  async check(group: ShardGroup): Promise<void> {
    if (this.has(group)) return;

    // The copy lacks a shard. The likely cause is that the pause was lost and the shard has moved, and then `finish`
    // throws. If it does not, the fault is in the group.
    await this.finish();
    throw unavailable(group, "lacks shards that the map gives it; check its addresses and its data directories");
  }

  /** Ends the pause. @throws BackupError if a shard has moved in spite of it. */
  async finish(): Promise<void> {
    this.#resume();
    await this.#pauseEnded.catch((error: unknown) => {
      throw error instanceof MoveBlockedError ? new BackupError("BACKUP_INTERRUPTED", error.message) : error;
    });
  }

  /** Ends the pause, whatever has happened. */
  async close(): Promise<void> {
    await this.finish().catch(() => {});
  }

  /** Resolves to the map once the mover is paused. The pause lasts until `#resume` is called. */
  #pause(): Promise<ShardMapState> {
    const resumed = new Promise<void>((resolve) => (this.#resume = resolve));
    const stopListening = onAbort(this.#limits.signal, this.#resume);
    return new Promise((resolve, reject) => {
      // `whilePaused` calls this once the mover is paused, and keeps it paused until the returned promise settles.
      const holdPause = (state: ShardMapState): Promise<void> => {
        resolve(state);
        return resumed;
      };
      this.#pauseEnded = this.#controller.whilePaused(holdPause, this.#limits);
      void this.#pauseEnded.catch(reject).finally(stopListening);
    });
  }

  #placementsOf({ name }: ShardGroup): ShardMapState["placements"] {
    return this.#state.placements.filter(({ owner }) => owner?.name === name);
  }

  /**
   * Called if the pause has timed out. While the shard map has no leader, no shard moves. So the backup can go on with
   * `inMemory`, the map in the memory of a node whose files are gone, if that shows no move in progress.
   */
  async #withoutPause(inMemory: ShardMapState | null): Promise<ShardMapState> {
    const state = await this.#controller.state({ timeoutMs: MAP_READ_TIMEOUT_MS }).catch(() => null);
    if (state === null && inMemory?.placements.every(({ to }) => to === null)) return inMemory;
    throw this.#whyNotPaused(state);
  }

  #whyNotPaused(state: ShardMapState | null): BackupError {
    const within = `within ${this.#limits.timeoutMs} ms`;
    if (state === null) {
      return new BackupError("UNAVAILABLE", `the shard map has not replied ${within}; check \`kvraft status\``);
    }
    const moving = state.placements.find(({ to }) => to !== null);
    if (moving === undefined) {
      return new BackupError("BUSY", `another backup of this store has not ended ${within}; try again later`);
    }
    const { shard, to, problem } = moving;
    const what = `the move of shard ${shard} to group ${to?.name} has not finished ${within}`;
    const advice = "see `kvraft shards`, or wait longer with requestTimeoutMs (--timeout)";
    return new BackupError("UNAVAILABLE", `${what}${problem === null ? "" : ` (${problem})`}; ${advice}`);
  }
}
