import { fieldsOf, type Row, type StorageWrite, type StoredState } from "../../../storage/index.js";

/** Rows by index, from `base` on: those before it are only in a snapshot that came from another server. */
interface Content {
  head: Row | null;
  base: number;
  rows: (Row | undefined)[];
}

/**
 * Follows which state of one server is durable, from the writes that its storage has acknowledged. What was handed to the storage and not
 * acknowledged may be there after a crash, or a first part of it; what was acknowledged must be.
 */
export class DurableState implements Content {
  head: Row | null = null;
  base = 0;
  rows: (Row | undefined)[] = [];
  readonly pending: StorageWrite[] = [];

  get lastIndex(): number {
    return this.rows.length - 1;
  }

  /** Of Raft; in Paxos the ballot that is promised. */
  get term(): number {
    return (this.head?.[0] as number | undefined) ?? 0;
  }

  /** The term of the entry at `index`, or the ballot of the vote; undefined where there is none, or it is unknown. */
  termAt(index: number): number | undefined {
    return this.rows[index]?.[0] as number | undefined;
  }

  /** Whether the row is durable here, by itself or within a snapshot. */
  holds(index: number, term: number): boolean {
    return index < this.base || this.termAt(index) === term;
  }

  /** The oldest pending write was acknowledged. False where it is not `write`. */
  acknowledge(write: StorageWrite): boolean {
    if (this.pending.shift() !== write) return false;
    apply(this, write, write.rows.length);
    return true;
  }

  /**
   * Takes over what a recovery found. Null where that can be: everything that was acknowledged, and after it a first part of
   * what was in flight. Otherwise says what is wrong.
   */
  recover(stored: StoredState): string | null {
    const content = { head: this.head, base: this.base, rows: this.rows };
    const pending = this.pending.splice(0);
    const problem = differenceOf(content, stored);
    for (let next = 0; differenceOf(content, stored) !== null; next++) {
      const write = pending[next];
      if (write === undefined) {
        this.head = stored.head;
        this.base = stored.snapshot?.index ?? 0;
        this.rows = [...Array<undefined>(this.base).fill(undefined), stored.snapshot?.about, ...stored.rows];
        return problem;
      }
      // Of a large write a crash may leave the first rows.
      let count = 0;
      while (count < write.rows.length) {
        const part = { ...content, rows: content.rows.slice() };
        apply(part, write, count);
        if (differenceOf(part, stored) === null) break;
        count++;
      }
      apply(content, write, count);
    }
    Object.assign(this, content);
    return null;
  }
}

function apply(content: Content, write: StorageWrite, count: number): void {
  const { head, snapshot, isForeign, cutFrom, firstIndex, rows } = write;
  content.head = head ?? content.head;
  if (snapshot !== null && isForeign) {
    content.base = snapshot.index;
    // It begins with the term of its last entry, as a row does.
    content.rows[snapshot.index] = snapshot.about;
  }
  if (cutFrom > 0) content.rows.length = cutFrom;
  for (let i = 0; i < count; i++) {
    const row = rows[i];
    if (row !== undefined) content.rows[firstIndex + i] = fieldsOf(row);
  }
}

/** Rows that begin with the same number are the same: it names the one who may write in that place. */
function differenceOf({ head, base, rows }: Content, stored: StoredState): string | null {
  const start = stored.snapshot?.index ?? 0;
  if (start < base || start >= Math.max(rows.length, 1)) return `a snapshot up to ${start} instead of ${base}`;
  if (String(head) !== String(stored.head)) return `${String(stored.head)} instead of ${String(head)}`;
  const end = Math.max(rows.length, start + 1 + stored.rows.length);
  for (let index = start + 1; index < end; index++) {
    const [found, expected] = [stored.rows[index - start - 1]?.[0], rows[index]?.[0]];
    if (found !== expected) return `${String(found)} at index ${index} instead of ${String(expected)}`;
  }
  return null;
}
