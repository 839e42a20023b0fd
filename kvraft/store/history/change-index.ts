// The history's index by key (history.ts): for each key, the positions of its changes in the undo log.

import { bisect } from "../../../runtime/index.js";
import type { RecordFormat } from "../tree/records.js";
import type { SortedItems } from "../tree/sorted-items.js";
import { SortedList } from "../tree/sorted-list.js";

/** The changes of one key. */
export interface KeyChanges {
  readonly key: string;
  /** Always 0. The B+tree that holds the index requires this field in every record. */
  readonly modified: number;
  /** The positions of the key's changes in the undo log, ascending. */
  readonly positions: number[];
  /** The number of elements at the start of `positions` whose changes have been compacted. */
  first: number;
}

/** An index entry with more positions than this is not packed into bytes, so that adding one takes constant time. */
const MAX_PACKED_POSITIONS = 16;

const KEY_CHANGES_RECORD: RecordFormat<KeyChanges> = {
  fits: ({ positions }) => positions.length <= MAX_PACKED_POSITIONS,
  write({ first, modified, positions }, output): void {
    // The tree requires every record to begin with two numbers, which for an item are its version and `modified`.
    output.number(first);
    output.number(modified);
    for (const position of positions) output.number(position);
  },
  read(key, input): KeyChanges {
    const entry: KeyChanges = { key, first: input.number(), modified: input.number(), positions: [] };
    while (input.bytesLeft > 0) entry.positions.push(input.number());
    return entry;
  },
};

/**
 * A copy-on-write view of a `ChangeIndex`. It shares the entries that are not packed, so a reader must ignore their
 * `first`, and the positions that were added after the view was taken.
 */
export type FrozenIndex = SortedItems<KeyChanges>;

export class ChangeIndex extends SortedList<KeyChanges> {
  constructor() {
    super(KEY_CHANGES_RECORD);
  }

  /** Adds a key's newest change. */
  addChange(key: string, position: number): void {
    const entry: KeyChanges = this.find(key) ?? { key, first: 0, modified: 0, positions: [] };
    entry.positions.push(position);
    this.add(entry);
  }

  /** Removes a key's oldest change. */
  dropChange(key: string): void {
    const entry = this.find(key) as KeyChanges;
    entry.first++;
    const { first, positions } = entry;
    if (first === positions.length) return this.delete(entry);

    // Shorten the array only once half of it is compacted, so that a removal takes constant time on average. A frozen
    // view may share the old array.
    const isHalfCompacted = 2 * first >= positions.length;
    this.add(isHalfCompacted ? { ...entry, first: 0, positions: positions.slice(first) } : entry);
  }
}

/** Binary search: returns the index in `positions` of a key's first change at or after `position`. */
export function firstFrom({ positions }: KeyChanges, position: number): number {
  return bisect(0, positions.length, (i) => (positions[i] as number) >= position);
}
