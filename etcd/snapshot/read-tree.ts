// Walks the B+trees of etcd's database file, which is in bbolt's format (format.ts). Nothing in a member's database has
// a checksum, so every number is checked before it is used. A page is visited at most once and its elements may not
// overlap, so the work is linear in the size of the file, whatever the file holds.

import { BranchAt, BUCKET_FLAG, BUCKET_HEADER_BYTES, ELEMENT_BYTES, LeafAt, META_PAGES } from "./format.js";
import { PAGE_HEADER_BYTES, PageAt, PageKind } from "./format.js";
import { damage, type DatabaseFile, type OnProgress } from "./read-file.js";

/** A branch has at least two children, so no real tree is this deep. */
const MAX_DEPTH = 64;
/**
 * A leaf holds a few values of the largest size. This limit on a page with its overflow pages bounds the memory that a
 * damaged header can claim.
 */
const MAX_PAGE_BYTES = 256 << 20;

/** A leaf's element. `key` and `value` are views of its page, and `position` is that of the value in the file. */
export interface Row {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly position: number;
  readonly isBucket: boolean;
}

interface Page {
  readonly bytes: Buffer;
  readonly position: number;
}

type OnRow = (row: Row) => void;

export class Trees {
  readonly #file: DatabaseFile;
  readonly #onProgress: OnProgress;
  readonly #visited: Uint8Array;
  #visitedCount = 0;

  constructor(file: DatabaseFile, onProgress: OnProgress) {
    this.#file = file;
    this.#onProgress = onProgress;
    this.#visited = new Uint8Array(file.meta.pageCount);
  }

  /** Visits the rows of the root, which are buckets. @throws EtcdFileError */
  async visitRoot(onRow: OnRow): Promise<void> {
    await this.#visit(await this.#load(this.#file.meta.root), inOrder(onRow), 0);
  }

  /** Visits a bucket's rows in the order of their keys. A bucket can be visited only once. @throws EtcdFileError */
  async visitBucket({ value, position, isBucket }: Row, onRow: OnRow): Promise<void> {
    if (!isBucket || value.length < BUCKET_HEADER_BYTES) throw damage(`the bucket at byte ${position} is malformed`);
    const root = Number(value.readBigUInt64LE(0));
    const inline = { bytes: value.subarray(BUCKET_HEADER_BYTES), position: position + BUCKET_HEADER_BYTES };
    await this.#visit(root === 0 ? inline : await this.#load(root), inOrder(onRow), 0);
  }

  async #visit(page: Page, onRow: OnRow, depth: number): Promise<void> {
    const { bytes } = page;
    if (bytes.length < PAGE_HEADER_BYTES) throw malformed(page, "has no header");
    const kind = bytes.readUInt16LE(PageAt.kind);
    const tableEnd = PAGE_HEADER_BYTES + bytes.readUInt16LE(PageAt.count) * ELEMENT_BYTES;
    if (tableEnd > bytes.length) throw malformed(page, "has more elements than fit");
    if (kind === PageKind.leaf) return visitLeaf(page, tableEnd, onRow);
    if (kind !== PageKind.branch) throw malformed(page, "is neither a branch nor a leaf");
    if (tableEnd === PAGE_HEADER_BYTES) throw malformed(page, "is a branch without children");
    if (depth === MAX_DEPTH) throw malformed(page, `is more than ${MAX_DEPTH} levels deep`);
    const children: number[] = [];
    for (let at = PAGE_HEADER_BYTES; at < tableEnd; at += ELEMENT_BYTES) {
      children.push(Number(bytes.readBigUInt64LE(at + BranchAt.child)));
    }
    for (const child of children) await this.#visit(await this.#load(child), onRow, depth + 1);
  }

  async #load(id: number): Promise<Page> {
    const { pageCount, pageSize } = this.#file.meta;
    if (id < META_PAGES || id >= pageCount) throw damage(`a tree refers to page ${id}, but there are ${pageCount}`);
    const position = id * pageSize;
    const first = await this.#file.read(position, pageSize);
    if (Number(first.readBigUInt64LE(PageAt.id)) !== id) throw damage(`page ${id} has the header of another page`);
    const count = 1 + first.readUInt32LE(PageAt.overflow);
    if (id + count > pageCount || count * pageSize > MAX_PAGE_BYTES) throw damage(`page ${id} claims ${count} pages`);
    for (let each = id; each < id + count; each++) {
      if (this.#visited[each] === 1) throw damage(`page ${each} is reached twice, so its tree has a cycle or overlaps`);
      this.#visited[each] = 1;
    }
    this.#onProgress((this.#visitedCount += count) / pageCount);
    return { bytes: count === 1 ? first : await this.#file.read(position, count * pageSize), position };
  }
}

const malformed = ({ position }: Page, why: string): Error => damage(`the page at byte ${position} ${why}`);

function visitLeaf(page: Page, tableEnd: number, onRow: OnRow): void {
  const { bytes } = page;
  let end = tableEnd;
  for (let at = PAGE_HEADER_BYTES; at < tableEnd; at += ELEMENT_BYTES) {
    const keyAt = at + bytes.readUInt32LE(at + LeafAt.offset);
    if (keyAt !== end) throw malformed(page, "has a gap or an overlap between its elements");
    const valueAt = keyAt + bytes.readUInt32LE(at + LeafAt.keyBytes);
    end = valueAt + bytes.readUInt32LE(at + LeafAt.valueBytes);
    if (end > bytes.length) throw malformed(page, "has an element beyond its end");
    onRow({
      key: bytes.subarray(keyAt, valueAt),
      value: bytes.subarray(valueAt, end),
      position: page.position + valueAt,
      isBucket: (bytes.readUInt32LE(at + LeafAt.flags) & BUCKET_FLAG) !== 0,
    });
  }
}

function inOrder(onRow: OnRow): OnRow {
  let last: Buffer | undefined;
  return (row) => {
    if (last !== undefined && last.compare(row.key) >= 0) {
      throw damage(`the row at byte ${row.position} is out of order`);
    }
    last = row.key;
    onRow(row);
  };
}
