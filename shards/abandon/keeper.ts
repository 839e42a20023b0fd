// The background cleanup after an abandon, in which an operator has given a lost group's shards to other groups. It
// stops stale copies of shards from serving: those of the lost group if it returns, and those that an interrupted move
// or command has left in the others. A copy is stale if the map has a higher epoch of its shard, so this is safe at any
// time.
//
// The abandoned group's copies are only frozen, because an operator may still want their data. The others' are dropped.

import { ignoreExpected, type CallOptions } from "../../runtime/index.js";
import type { ShardGroup } from "../config.js";
import { groupsOf, ShardMap, type Abandonment, type ShardMapState } from "../map.js";
import { Groups } from "../mover/groups.js";
import type { ShardOptions } from "../options.js";
import { Outcome, ShardKind, ShardMemberAt } from "../protocol.js";
import { isHalfAbandoned, placementsAt } from "./plan.js";
import { keyOf, Records } from "./records.js";

const REQUEST_MS = 5000;
/**
 * The time between the starts of two rounds. A round that waits for a silent group takes longer. Its pending request is
 * answered as soon as that group is back.
 */
const ROUND_MS = 1000;

export interface KeeperOptions extends ShardOptions {
  readonly signal: AbortSignal;
  /** Called when the keeper begins to wait for an abandoned group. */
  readonly onAbandoned: (record: Abandonment) => void;
  /** Called after the keeper has frozen shards of a group that has returned. */
  readonly onReturned: (group: ShardGroup, shards: readonly number[]) => void;
  readonly onError: (error: unknown) => void;
}

/** The keeper sends nothing and sets no timer while the map has no record of an abandoned group. */
export class AbandonKeeper {
  readonly #options: KeeperOptions;
  /** The map has one record (an `Abandonment`) per abandoned group. These are the keys of those with a running loop. */
  readonly #followed = new Set<string>();
  #state: ShardMapState | undefined;

  constructor(options: KeeperOptions) {
    this.#options = options;
  }

  /** Takes each new state of the map. */
  notice(state: ShardMapState): void {
    this.#state = state;
    for (const record of state.abandoned ?? []) {
      const key = keyOf(record.group);
      if (this.#followed.has(key)) continue;
      this.#followed.add(key);
      this.#options.onAbandoned(record);
      this.#follow(key).catch(this.#options.onError);
    }
  }

  async #follow(key: string): Promise<void> {
    const { signal, runtime } = this.#options;
    const groups = new Groups(this.#options);
    try {
      while (!signal.aborted) {
        const state = this.#state as ShardMapState;
        const record = state.abandoned?.find(({ group }) => keyOf(group) === key);
        if (record === undefined) return;
        const round = this.#round(groups, state, record).catch(ignoreExpected);
        await Promise.all([round, runtime.clock.sleep(ROUND_MS, signal)]);
      }
    } finally {
      this.#followed.delete(key);
      await groups.close();
    }
  }

  /** Cleans the groups that a record lists as `unchecked`, and removes those that are clean from the list. */
  async #round(groups: Groups, state: ShardMapState, record: Abandonment): Promise<void> {
    const { map, signal } = this.#options;
    const limits = { signal, timeoutMs: REQUEST_MS };
    const { name: lost } = record.group;
    const members = groupsOf(state);
    // The abandon has finished if no shard is left at the lost group, or if another cluster has joined under its name.
    // Until then, only the lost group is checked.
    const isFinished = placementsAt(state, lost).length === 0 || state.config.groups.some(({ name }) => name === lost);
    const check = async (name: string): Promise<string[]> => {
      const group = name === lost ? record.group : members.get(name);
      if (group === undefined) return [name];
      const isClean = await this.#silence(groups, group, name === lost, limits).catch(ignoreExpected);
      return isClean === true ? [name] : [];
    };
    const names = record.unchecked.filter((name) => isFinished || name === lost);
    groups.retain(new Set(names));
    const checked = (await Promise.all(names.map(check))).flat();
    if (isFinished && checked.length > 0) await new Records(map).check(state, record, checked, limits);
  }

  /**
   * Freezes a group's stale copies, and drops them unless the group `isAbandoned`. Returns whether the group has
   * replied, and now serves no stale copy.
   */
  async #silence(groups: Groups, group: ShardGroup, isAbandoned: boolean, limits: CallOptions): Promise<boolean> {
    const { member, shards } = await groups.report(group, limits);
    const map = await new ShardMap(this.#options.map).read(limits);
    const { store, placements } = map;
    // This group has been abandoned too, so it keeps its data. The round for its own record freezes its copies.
    if (!isAbandoned && (isHalfAbandoned(map, group.name) || !groupsOf(map).has(group.name))) return false;
    // The cluster at these addresses is not this group. So it has no copy, but an abandoned group may yet return.
    if (member?.[ShardMemberAt.store] !== store.id || member[ShardMemberAt.name] !== group.name) return !isAbandoned;
    const stale = shards.filter(
      ({ shard, epoch, state }) => state !== "gone" && epoch < (placements[shard]?.epoch ?? 0),
    );
    const frozen: number[] = [];
    const silence = async ({ shard, epoch, state }: (typeof stale)[number]): Promise<void> => {
      const copy = [member, shard, epoch] as const;
      if (state === "serving" && (await groups.submit(group, [ShardKind.freeze, ...copy], limits)) === Outcome.done) {
        frozen.push(shard);
      }
      if (!isAbandoned) await groups.submit(group, [ShardKind.drop, ...copy], limits);
    };
    await Promise.all(stale.map(silence));
    if (isAbandoned && frozen.length > 0) this.#options.onReturned(group, frozen);
    return true;
  }
}
