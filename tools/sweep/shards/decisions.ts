// Checks, in a simulated sharded store, that each live move has one outcome: published or cancelled. It follows the
// records of moves in the committed shard map, and checks that the groups act only as the map has decided. A live move
// copies a shard while its owner still serves it.

import { OpKind, TransactionAt, type WriteOp } from "../../../kvraft/internal.js";
import { MAP_SHARD, PLACEMENTS, RoutedAt, ShardKind } from "../../../shards/internal.js";
import type { GroupStore, Placement, ShardCommand } from "../../../shards/internal.js";

type MoveRecord = Pick<Placement, "epoch" | "to" | "phase">;

export class Decisions {
  /** The newest record of each move, by its shard and the epoch at its owner. */
  readonly #records = new Map<string, MoveRecord>();
  readonly #fail: (message: string) => void;

  constructor(fail: (message: string) => void) {
    this.#fail = fail;
  }

  recordOf(shard: number, epoch: number): MoveRecord | undefined {
    return this.#records.get(`${shard} ${epoch}`);
  }

  /** Follows a committed command of the map's group, which `store` has just applied. */
  onCommand(store: GroupStore, command: WriteOp | ShardCommand): void {
    const isRouted = command[0] === ShardKind.routed && command[RoutedAt.shard] === MAP_SHARD;
    const op = isRouted ? command[RoutedAt.inner] : command;
    if (op[0] !== OpKind.transaction) return;
    const map = store.slots.get(MAP_SHARD)?.store ?? store;
    for (const [, key] of op[TransactionAt.thenOps]) {
      const [value] = (key.startsWith(PLACEMENTS) && map.query(key)) || [];
      if (value !== undefined) {
        this.#follow(Number(key.slice(PLACEMENTS.length)), JSON.parse(String(value)) as MoveRecord);
      }
    }
  }

  /**
   * Checks a group that begins to serve a shard after the move from `epoch`, as the move's target, or as the old owner
   * if `isResumed`. A move without a `phase` is not live.
   */
  onServing(group: string, shard: number, epoch: number, isResumed: boolean): void {
    const { phase } = this.recordOf(shard, epoch) ?? {};
    if (isResumed ? phase === "cancelled" : phase === "published" || phase === undefined) return;
    this.#fail(`shard ${shard}: ${group} begins to serve it, although the move from epoch ${epoch} is ${phase}`);
  }

  #follow(shard: number, record: MoveRecord): void {
    const { epoch, phase, to } = record;
    if (to === null) return;
    const known = this.recordOf(shard, epoch);
    const move = `shard ${shard}: the move from epoch ${epoch}`;
    if (known !== undefined && known.phase !== "copying" && known.phase !== phase) {
      this.#fail(`${move} is ${phase}, after it was ${known.phase}`);
    }
    this.#records.set(`${shard} ${epoch}`, record);
  }
}
