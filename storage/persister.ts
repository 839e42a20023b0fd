import { SnapshotBlob, concatBytes, decode, encode } from "../runtime/index.js";
import { Contents, sizeOfRow } from "./contents.js";
import {
  fieldsOf,
  NO_CHANGE,
  wholeOf,
  type Packed,
  type Row,
  type Storage,
  type StorageWrite,
  type StoredSnapshot,
  type StoredState,
} from "./types.js";

/**
 * The labs' Persister: stable storage in memory, written synchronously. A server that is killed leaves its persister
 * behind; the next one starts from a `copy()`, so that a zombie cannot write into its successor's storage.
 */
export class Persister implements Storage {
  readonly #contents = new Contents<Row | Packed>((row) => row, sizeOfRow);
  #snapshot: StoredSnapshot | null = null;

  /** Bytes of term, vote and log, as a file of msgpack records would take them; without the snapshot. */
  raftStateSize(): number {
    return this.#contents.bytes;
  }

  snapshotSize(): number {
    return this.#snapshot?.data.length ?? 0;
  }

  /** The stored snapshot, a copy; null where there is none. */
  readSnapshot(): Uint8Array | null {
    return this.#snapshot && concatBytes(this.#snapshot.data.parts);
  }

  /**
   * For a log that writes all of its state at once, as in the labs: `state` is any plain value, and replaces the one saved
   * before. Without `snapshot` the stored one stays.
   */
  save(state: unknown, snapshot?: Uint8Array): void {
    const index = (this.#snapshot?.index ?? 0) + 1;
    const stored = snapshot ? { index, about: [], data: new SnapshotBlob([snapshot.slice()]) } : null;
    this.write({ ...NO_CHANGE, head: [encode(state, "state")], snapshot: stored, isForeign: true }, () => {});
  }

  /** A copy of what `save` got last; null where nothing was saved. */
  readState(): unknown {
    const { head } = this.#contents;
    return head && decode(head[0] as Uint8Array);
  }

  /** An independent persister with the same content. */
  copy(): Persister {
    const copy = new Persister();
    copy.write(wholeOf(this.load()), () => {});
    return copy;
  }

  load(): StoredState {
    const { head, rows } = this.#contents;
    return { head, snapshot: this.#snapshot, rows: rows.map((row) => row && fieldsOf(row)) };
  }

  stateSize(): number {
    return this.raftStateSize();
  }

  write(write: StorageWrite, done: (error: Error | null) => void): void {
    this.#contents.note(write);
    this.#snapshot = write.snapshot ?? this.#snapshot;
    done(null);
  }
}
