import { SnapshotBlob, concatBytes, decode } from "../runtime/index.js";
import { Contents, sizeOf, sizeOfBytes, sizeOfRow } from "./contents.js";
import { SavedState } from "./saved-state.js";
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
 * The labs' Persister: synchronous, in-memory stable storage. Restart a killed server from a `copy()` of its persister,
 * so that the old instance cannot write into its successor's storage.
 */
export class Persister implements Storage {
  readonly #contents = new Contents<Row | Packed>((row) => row, sizeOfRow);
  #snapshot: StoredSnapshot | null = null;
  /** The state last passed to `save`. While it is set, it stands for the hard state in `#contents`. */
  #saved: SavedState | null = null;

  /** Returns the size that term, vote and log would have as MessagePack records. The snapshot is not counted. */
  raftStateSize(): number {
    const { bytes, hardState } = this.#contents;
    return this.#saved === null
      ? bytes
      : bytes - sizeOf(hardState) + sizeOf([]) + sizeOfBytes({ length: this.#saved.size });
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
    // `save` is given no log index, and `#contents` accepts only a snapshot with a higher one, so this counts up.
    const index = (this.#snapshot?.index ?? 0) + 1;
    const stored = snapshot ? { index, metadata: [], data: new SnapshotBlob([snapshot.slice()]) } : null;
    this.#saved = new SavedState(state, this.#saved);
    this.write({ ...NO_CHANGE, snapshot: stored, isInstalled: true }, () => {});
  }

  /** Returns a copy of the state last passed to `save`, or null if nothing was saved. */
  readState(): unknown {
    const hardState = this.#hardState();
    return hardState && decode(hardState[0] as Uint8Array);
  }

  /** An independent persister with the same content. */
  copy(): Persister {
    const copy = new Persister();
    copy.write(wholeOf(this.load()), () => {});
    return copy;
  }

  load(): StoredState {
    const { entries } = this.#contents;
    return {
      hardState: this.#hardState(),
      snapshot: this.#snapshot,
      entries: entries.map((row) => row && fieldsOf(row)),
    };
  }

  stateSize(): number {
    return this.raftStateSize();
  }

  write(write: StorageWrite, done: (error: Error | null) => void): void {
    this.#contents.note(write);
    if (write.hardState !== null) this.#saved = null;
    this.#snapshot = write.snapshot ?? this.#snapshot;
    done(null);
  }

  #hardState(): Row | null {
    return this.#saved === null ? this.#contents.hardState : [this.#saved.encoded()];
  }
}
