// Adds up the sizes of keys by prefix for `kvraft usage`, and finds the largest keys, in bounded memory.

import type { SizeRow } from "../../../kvraft/survey.js";
import { getOrMake } from "../../../runtime/index.js";

export interface Size {
  keys: number;
  bytes: number;
  memoryBytes: number;
}

/**
 * At this many prefixes, the smaller half is forgotten. A shard yields the keys of a prefix together, so only a small
 * prefix that is spread over shards can be undercounted. The totals stay exact.
 */
const MAX_PREFIXES = 100_000;

const emptySize = (): Size => ({ keys: 0, bytes: 0, memoryBytes: 0 });

function addTo(size: Size, [, bytes, memoryBytes]: SizeRow): void {
  size.keys++;
  size.bytes += bytes;
  size.memoryBytes += memoryBytes;
}

export class Tally {
  readonly total = emptySize();
  readonly #root: string;
  readonly #depth: number;
  readonly #limit: number;
  #prefixes = new Map<string, Size>();
  #lastPrefix = "";
  #largest: SizeRow[] = [];
  /** A key must exceed this size to be among the largest. */
  #threshold = -1;

  /** Groups the keys below `root` by their next `depth` segments, and keeps the `limit` largest prefixes and keys. */
  constructor(root: string, depth: number, limit: number) {
    this.#root = root;
    this.#depth = depth;
    this.#limit = limit;
  }

  add(row: SizeRow): void {
    const [key, bytes] = row;
    const prefix = this.#prefixOf(key);
    if (prefix !== this.#lastPrefix && this.#prefixes.size >= Math.max(MAX_PREFIXES, 2 * this.#limit)) {
      this.#prefixes = new Map(this.#ranked().slice(0, this.#prefixes.size >> 1));
    }
    this.#lastPrefix = prefix;
    addTo(getOrMake(this.#prefixes, prefix, emptySize), row);
    addTo(this.total, row);
    if (bytes <= this.#threshold || this.#largest.push(row) < 2 * this.#limit) return;
    this.#largest = this.largestKeys();
    [, this.#threshold] = this.#largest.at(-1) as SizeRow;
  }

  /** Returns the prefixes that take most memory. */
  largestPrefixes(): (Size & { readonly prefix: string })[] {
    return this.#ranked()
      .slice(0, this.#limit)
      .map(([prefix, size]) => ({ prefix, ...size }));
  }

  largestKeys(): SizeRow[] {
    return this.#largest.toSorted(([, a], [, b]) => b - a).slice(0, this.#limit);
  }

  #ranked(): [string, Size][] {
    return [...this.#prefixes].sort(([, a], [, b]) => b.memoryBytes - a.memoryBytes);
  }

  /** A segment ends with "/", or with ":" as in the keys of Redis libraries. */
  #prefixOf(key: string): string {
    let end = this.#root.length;
    for (let at = end, left = this.#depth; at < key.length && left > 0; at++) {
      if (key[at] !== "/" && key[at] !== ":") continue;
      end = at + 1;
      left--;
    }
    return key.slice(0, end);
  }
}
