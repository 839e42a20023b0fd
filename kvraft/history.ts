import { Tail } from "../runtime/index.js";
import type { ChangeRow, RevisionRow } from "./commands.js";
import { costOf, rowOf, type Item, type UnknownRevision } from "./items.js";

/** A key as it was just before a revision changed it. */
export interface Past {
  readonly revision: number;
  readonly key: string;
  /** Null: it was absent. */
  readonly before: Item | null;
  /** About the memory that it takes. The same on every server. */
  readonly bytes: number;
}

export function pastOf(revision: number, key: string, before: Item | null): Past {
  return { revision, key, before, bytes: 100 + (before === null ? 2 * key.length : costOf(before)) };
}

/** Looks up what a key is now. */
export type Now = (key: string) => Item | undefined;

/**
 * The last changes of a store, so that watches can resume, and several reads can see one revision. It keeps what
 * keys were before each change: what they were after it, the next change knows, or the store.
 */
export class History {
  #changes = new Tail<Past>(0);
  #bytes = 0;
  /** All changes from this revision on are here. */
  oldest = 1;

  get bytes(): number {
    return this.#bytes;
  }

  /** Forgets the oldest beyond `maxBytes`. */
  add(past: Past, maxBytes: number): void {
    this.#changes.set(this.#changes.last + 1, past);
    this.#bytes += past.bytes;
    while (this.#bytes > maxBytes) this.#forget();
  }

  #forget(): void {
    const index = this.#changes.base + 1;
    const past = this.#changes.at(index) as Past;
    this.#bytes -= past.bytes;
    this.oldest = past.revision + 1;
    this.#changes.drop(index);
  }

  /** Also forgets that a part of its own revision may still be here. */
  forgetUpTo(revision: number): void {
    while (this.#changes.last > this.#changes.base && this.#first.revision <= revision) this.#forget();
    this.oldest = Math.max(this.oldest, revision + 1);
  }

  get #first(): Past {
    return this.#changes.at(this.#changes.base + 1) as Past;
  }

  /** Returns the keys that have changed since then, as they were at `revision`, which must not be before `oldest - 1`. */
  since(revision: number): Map<string, Item | null> {
    const then = new Map<string, Item | null>();
    for (const { key, before } of this.#backwards(revision, "")) then.set(key, before);
    return then;
  }

  /** Returns one key as it was at `revision`, which must not be before `oldest - 1`. */
  itemAt(key: string, revision: number, now: Item | null): Item | null {
    const first = this.#backwards(revision, key).findLast((past) => past.key === key);
    return first === undefined ? now : first.before;
  }

  /** The changes from `revision` on to keys with this prefix. */
  changes(prefix: string, revision: number, now: Now, unknown: UnknownRevision): RevisionRow[] {
    const backwards = this.#backwards(revision - 1, prefix);
    return backwards.length === 0 ? [] : changesIn(backwards, prefix, now, unknown);
  }

  /** Returns the changes to keys with this prefix: newest first, down to the one after `revision`. */
  #backwards(revision: number, prefix: string): Past[] {
    const found: Past[] = [];
    for (let index = this.#changes.last; index > this.#changes.base; index--) {
      const past = this.#changes.at(index) as Past;
      if (past.revision <= revision) break;
      if (past.key.startsWith(prefix)) found.push(past);
    }
    return found;
  }

  /** Copies the newest changes that fit into `maxBytes`, oldest first. They are complete from revision `oldest` on. */
  newest(maxBytes: number): { readonly oldest: number; readonly changes: readonly Past[] } {
    const { base, last } = this.#changes;
    let first = this.#bytes <= maxBytes ? base + 1 : last + 1;
    for (let bytes = 0; first > base + 1; first--) {
      bytes += (this.#changes.at(first - 1) as Past).bytes;
      if (bytes > maxBytes) break;
    }
    const oldest = first === base + 1 ? this.oldest : (this.#changes.at(first - 1) as Past).revision + 1;
    return { oldest, changes: this.#changes.slice(first, last) as Past[] };
  }
}

/** Returns the changes to keys with this prefix: each revision once, oldest first. `backwards`: the newest first, up to now. */
export function changesIn(
  backwards: Iterable<Past>,
  prefix: string,
  now: Now,
  unknown: UnknownRevision,
): RevisionRow[] {
  const after = new Map<string, Item | null>();
  const found: [revision: number, ...ChangeRow[]][] = [];
  for (const { revision, key, before } of backwards) {
    if (!key.startsWith(prefix)) continue;
    const known = after.get(key);
    const item = known === undefined ? (now(key) ?? null) : known;
    after.set(key, before);
    let last = found.at(-1);
    if (last?.[0] !== revision) found.push((last = [revision]));
    // Several changes of one revision to a key count as one. A key that it made and deleted again does not count.
    const place = known === undefined ? -1 : last.findIndex((row) => Array.isArray(row) && row[0] === key);
    if (place < 0) last.push(item === null ? [key] : rowOf(item, unknown));
    else if (before === null && (last[place] as ChangeRow).length === 1) last.splice(place, 1);
  }
  const told = found.filter(({ length }) => length > 1).toReversed();
  return told.map(([revision, ...rows]) => [revision, ...rows.toReversed()]);
}
