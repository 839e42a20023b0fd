// The snapshot format of a group with shards. It begins as the snapshot of the group's plain store, and is identical to
// that if the group is not sharded. Further sections follow, each after an empty chunk: the table of shards, and then
// for each shard in the table its store's snapshot or the parts that have arrived.

import { decode, encode, InvariantError } from "../../runtime/index.js";
import { RestoredState, type KvStore } from "../../kvraft/internal.js";
import type { ShardState } from "../protocol.js";
import type { Enrollment, Slot } from "./slot.js";
import { Arrival } from "./transfer.js";

const SEPARATOR = new Uint8Array(0);
/** The stored number of each state is its index here. */
const STATES: readonly ShardState[] = ["arriving", "serving", "frozen", "gone", "installed"];

type Row = readonly [shard: number, epoch: number, state: number, attempt?: number, source?: string];
type Table = readonly [enrollment: [store: string, name: string, count: number, mapAddress: string] | null, ...Row[]];

/** The part of a slot (a group's state of one shard) that a snapshot needs. */
export type SavedSlot = Omit<Slot, "store"> & { readonly store?: Pick<KvStore, "snapshot"> };

/**
 * Captures all shards at the time of the call, and encodes them lazily. It must not be a generator, which would capture
 * each store only when its turn came, after later writes.
 */
export function groupSnapshot(
  plain: Iterable<Uint8Array>,
  enrollment: Enrollment | null,
  slots: Iterable<readonly [shard: number, slot: SavedSlot]>,
): Iterable<Uint8Array> {
  const rows: Row[] = [];
  const sections: Iterable<Uint8Array>[] = [];
  for (const [shard, { epoch, state, store, arrival }] of slots) {
    const row = [shard, epoch, STATES.indexOf(state)] as const;
    rows.push(arrival === undefined ? row : [...row, arrival.attempt, arrival.source]);
    if (state !== "gone") sections.push(store?.snapshot() ?? arrival?.parts.filter(({ length }) => length > 0) ?? []);
  }
  const table: Table = [enrollment && [...enrollment.member, enrollment.count, enrollment.mapAddress], ...rows];
  return joinSections(plain, [[encode(table)], ...sections]);
}

function* joinSections(first: Iterable<Uint8Array>, others: readonly Iterable<Uint8Array>[]): Iterable<Uint8Array> {
  yield* first;
  for (const section of others) {
    yield SEPARATOR;
    yield* section;
  }
}

/** The state of a group while it is read from a snapshot. The base class reads the plain store. */
export class RestoredGroup extends RestoredState {
  enrollment: Enrollment | null = null;
  #rows: readonly Row[] = [];
  /** The reader of each section after the table, by shard. */
  readonly #readers = new Map<number, RestoredState | Arrival>();
  #unread: (RestoredState | Arrival)[] = [];
  #section: "plain" | "table" | RestoredState | Arrival = "plain";

  override add(chunk: Uint8Array): void {
    if (chunk.length === 0) {
      this.#section = this.#section === "plain" ? "table" : (this.#unread.shift() ?? damaged());
    } else if (this.#section === "plain") {
      super.add(chunk);
    } else if (this.#section === "table") {
      this.#readTable(decode(chunk) as Table);
    } else {
      this.#section.add(chunk);
    }
  }

  override finish(): boolean {
    if (this.#unread.length > 0) damaged();
    return super.finish() || [...this.#readers.values()].some((each) => each instanceof RestoredState && each.finish());
  }

  /** Returns the slots. Call it once `finish` has returned false, which means that no work is left. */
  slots(storeOf: (restored: RestoredState) => KvStore): (readonly [shard: number, slot: Slot])[] {
    return this.#rows.map(([shard, epoch, state]) => {
      const reader = this.#readers.get(shard);
      const content = reader instanceof Arrival ? { arrival: reader } : reader && { store: storeOf(reader) };
      return [shard, { epoch, state: STATES[state] as ShardState, ...content }];
    });
  }

  #readTable([enrollment, ...rows]: Table): void {
    if (enrollment !== null) {
      const [store, name, count, mapAddress] = enrollment;
      this.enrollment = { member: [store, name], count, mapAddress };
    }
    this.#rows = rows;
    for (const [shard, , state, attempt = 0, source = ""] of rows) {
      if (STATES[state] === "gone") continue;
      this.#readers.set(shard, STATES[state] === "arriving" ? new Arrival(attempt, source) : new RestoredState());
    }
    this.#unread = [...this.#readers.values()];
  }
}

function damaged(): never {
  throw new InvariantError("the snapshot is damaged: its sections do not match its table of shards");
}
