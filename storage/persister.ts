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
 * The labs' Persister: synchronous, in-memory stable storage. Restart a killed server from a `copy()` of its persister, so
 * that the old instance cannot write into its successor's storage.
 */
export class Persister implements Storage {
  readonly #contents = new Contents<Row | Packed>((row) => row, sizeOfRow);
  #snapshot: StoredSnapshot | null = null;

  /** Returns the size that term, vote and log would have as MessagePack records. The snapshot is not counted. */
  raftStateSize(): number {
    return this.#contents.bytes;
  }

  snapshotSize(): number {
    return this.#snapshot?.data.length ?? 0;
  }

  /** Returns a copy of the stored snapshot, or null if there is none. */
  readSnapshot(): Uint8Array | null {
    return this.#snapshot && concatBytes(this.#snapshot.data.parts);
  }

  /**
   * Replaces the whole saved state with `state`, any plain value, as the labs do. If `snapshot` is omitted, the stored
   * snapshot is kept.
   */
  save(state: unknown, snapshot?: Uint8Array): void {
    const index = (this.#snapshot?.index ?? 0) + 1;
    const stored = snapshot ? { index, about: [], data: new SnapshotBlob([snapshot.slice()]) } : null;
    this.write({ ...NO_CHANGE, head: [encode(state, "state")], snapshot: stored, isForeign: true }, () => {});
  }

  /** Returns a copy of the state last passed to `save`, or null if nothing was saved. */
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
