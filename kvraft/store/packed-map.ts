import type { MapItem } from "./tree/leaf.js";
import type { RecordFormat } from "./tree/records.js";
import { SortedList } from "./tree/sorted-list.js";

/** The B+tree expects `version` and `modified` in every record. Here `modified` holds the entry's value. */
const ENTRY_RECORD: RecordFormat<MapItem> = {
  fits: () => true,
  write({ modified }, output): void {
    output.number(0);
    output.number(modified);
  },
  read: (key, input): MapItem => ({ key, version: input.number(), modified: input.number() }),
};

/**
 * A sorted map from strings to non-negative integers. Unlike a `Map`, it keeps its keys outside V8's heap and never
 * rehashes.
 */
export class PackedMap {
  readonly #entries = new SortedList(ENTRY_RECORD);

  get(key: string): number | undefined {
    return this.#entries.find(key)?.modified;
  }

  set(key: string, value: number): void {
    this.#entries.add({ key, modified: value });
  }

  /** Yields the entries with keys >= `start`, in order. The map must not change meanwhile. */
  *from(start = ""): Generator<{ readonly key: string; readonly value: number }, void> {
    for (const { key, modified } of this.#entries.from(start)) yield { key, value: modified };
  }
}
