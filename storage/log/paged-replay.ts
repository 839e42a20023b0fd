// Bounds the memory that recovery needs for a long log. Once the replayed entries (rows) exceed `memoryBytes`, each
// further payload is replaced by a `PagedBytes` placeholder, and is read from disk when needed. See paging.ts.

import { sizeOf } from "../contents.js";
import type { LogReader } from "./log-reader.js";
import { PagedBytes } from "../paging.js";
import type { Field, PagingOptions, Row, StoredState } from "../types.js";

export const RECORDS_PER_HEAP_CHECK = 256;

/** Decides which payloads stay in memory while a log is replayed: the first ones, which are also applied first. */
export class PagedReplay {
  readonly reader: LogReader;
  readonly #options: PagingOptions;
  #bytes = 0;
  #entries = 0;

  constructor(options: PagingOptions, reader: LogReader) {
    this.#options = options;
    this.reader = reader;
  }

  /** Returns what to keep of a row, which no longer refers to the bytes of its segment. */
  keep(row: Row): Row {
    if (++this.#entries % RECORDS_PER_HEAP_CHECK === 0) this.#options.checkHeap?.();
    this.#bytes += sizeOf(row);
    const isPaged = this.#bytes > this.#options.memoryBytes && this.#options.isPageable(row);
    return isPaged
      ? row.with(row.length - 1, new PagedBytes(payloadOf(row).length) as unknown as Field)
      : detached(row);
  }

  /**
   * Reads back the payloads that the engine needs in memory. `residentFrom` finds them from the hard state
   * (`hardState`), whose final value is known only after the replay.
   */
  async finish(state: StoredState): Promise<StoredState> {
    const first = (state.snapshot?.index ?? 0) + 1;
    const entries = [...state.entries];
    for (let i = Math.max(0, this.#options.residentFrom(state.hardState) - first); i < entries.length; i++) {
      if (!(entries[i]?.at(-1) instanceof PagedBytes)) continue;
      const [row] = await this.reader.read(first + i, first + i);
      entries[i] = detached(row as Row);
    }
    return { ...state, entries };
  }
}

const payloadOf = (row: Row): Uint8Array => row.at(-1) as Uint8Array;

const detached = (row: Row): Row => row.map((field) => (field instanceof Uint8Array ? new Uint8Array(field) : field));
