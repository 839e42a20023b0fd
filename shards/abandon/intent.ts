// The intent record of an abandon (`kvraft shards leave --abandon`, which gives a lost group's shards to other groups).
// It holds the command's flags, such as `--from`, which names a backup of the lost data. It is written to the shard map
// before any other change, so that a repetition of an interrupted command cannot omit `--from` by mistake. It outlives
// the command, so that a later one can report a flag that comes after the shards have been given away.

import type { Clerk } from "../../kvraft/internal.js";
import { InvalidArgumentError, type CallOptions } from "../../runtime/index.js";
import { CONFIG_KEY, MAP_FOLDER, put, unchanged, writeIf, type ShardMapState } from "../map.js";
import type { Fate } from "./plan.js";

/** The flags that decide what a lost shard begins with. */
export interface RefillFlags {
  /** The Unix time at which the backup began, which identifies it. */
  readonly backupAtMs: number | undefined;
  /** The flag `--above`: a number that the shard's new revisions must exceed. */
  readonly above: number | undefined;
}

export interface Intent extends RefillFlags {
  /** The number of the last configuration with the group. It tells apart the groups that have had the same name. */
  readonly lastConfig: number;
  /** The shards of the group that the backup has. */
  readonly savedShards: readonly number[];
  /**
   * For each lost shard, the backup from which it is refilled, and the `floor` above which its revisions begin. The
   * refill may still be pending.
   */
  readonly refills: Readonly<Record<number, { readonly backupAtMs: number | undefined; readonly floor: number }>>;
}

/** Clients do not read this key when they load the shard map. */
const keyOf = (name: string): string => `${MAP_FOLDER}/abandons/${name}/intent`;

export class Intents {
  readonly #map: Clerk;

  constructor(map: Clerk) {
    this.#map = map;
  }

  async read(name: string, lastConfig: number, call: CallOptions): Promise<Intent | undefined> {
    const { entries } = await this.#map.list(keyOf(name), call);
    const intents = entries.map(({ value }) => JSON.parse(value as string) as Intent);
    return intents.find((intent) => intent.lastConfig === lastConfig);
  }

  /** Returns false if the configuration has changed since `state`. */
  write(name: string, intent: Intent, state: ShardMapState, call: CallOptions): Promise<boolean> {
    return writeIf(this.#map, [unchanged(CONFIG_KEY, state)], [put(keyOf(name), intent)], call);
  }
}

/**
 * Checks a command without a backup. It is refused if an earlier command's backup has a shard that is still to be
 * refilled, because that shard would start empty. @throws InvalidArgumentError
 */
export function checkNeedsNoBackup(name: string, intent: Intent | undefined, fates: readonly Fate[]): void {
  if (intent?.backupAtMs === undefined) return;
  if (!fates.some(({ kind, placement }) => kind === "refill" && intent.savedShards.includes(placement.shard))) return;
  const what = `the abandon of group ${name} has begun with the backup of ${new Date(intent.backupAtMs).toISOString()}`;
  const advice =
    "repeat it with from (--from), or with withoutBackup (--without-backup) to leave the other shards empty";
  throw new InvalidArgumentError(`${what}; ${advice}`, "from");
}

/**
 * Reports a flag that has had no effect on some shard, because an earlier command had already given that shard to
 * another group.
 * @throws InvalidArgumentError
 */
export function checkApplied(name: string, intent: Intent | undefined, { backupAtMs, above }: RefillFlags): void {
  const check = (flag: string, isMissed: (refill: Intent["refills"][number]) => boolean, advice: string): void => {
    const missed = Object.entries(intent?.refills ?? {}).flatMap(([shard, refill]) => (isMissed(refill) ? shard : []));
    if (missed.length === 0) return;
    const what = `${flag} (--${flag}) comes too late for shard ${missed.join(", ")}, which an earlier command gave away`;
    throw new InvalidArgumentError(`group ${name} has left, but ${what}; ${advice}`, flag);
  };
  if (backupAtMs !== undefined) {
    const advice = "to get the keys, restore the backup with --trial, and copy them from there";
    check("from", (refill) => refill.backupAtMs !== backupAtMs, advice);
  }
  if (above !== undefined) {
    check(
      "above",
      ({ floor }) => floor <= above,
      "to raise the revisions, back the store up and restore it with --above",
    );
  }
}
