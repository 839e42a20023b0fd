// Writes a bbolt file, the format of etcd's database, as a stream by bulk loading: each bucket's sorted rows fill its
// leaves, and its branches follow them.
//
// The meta pages come first and hold the number of pages, so there are two passes. The first lays out the trees from
// the sizes of the rows, and keeps one key per leaf. The second encodes one node at a time. A node (a leaf or a branch)
// may span several pages.

import { InvariantError } from "../../runtime/index.js";
import { BranchAt, BUCKET_FLAG, BUCKET_HEADER_BYTES, ELEMENT_BYTES, LeafAt, MAGIC, META_PAGES } from "./format.js";
import { MetaAt, metaChecksum, PAGE_HEADER_BYTES, PageAt, PageKind, VERSION } from "./format.js";

export interface Row {
  readonly key: Uint8Array;
  readonly valueBytes: number;
  /** Encodes the value into a node at `offset`, and returns its length. Only the second pass calls it. */
  writeValue(node: Buffer, offset: number): number;
}

export function rowOf(key: Uint8Array, value: Buffer): Row {
  return { key, valueBytes: value.length, writeValue: (node, offset) => value.copy(node, offset) };
}

/** Returns a bucket's rows in the order of their keys. It is called once for each pass. */
export type Rows = () => Iterable<Row>;

export interface BoltFile {
  readonly bytes: number;
  /** The file's contents, one node of the B+tree at a time. Iterating over them is the second pass. */
  readonly nodes: Iterable<Buffer>;
}

interface TreeNode {
  readonly id: number;
  readonly pages: number;
  readonly firstKey: Uint8Array;
}

interface Tree {
  readonly name: string;
  readonly rows: Rows;
  readonly leaves: (TreeNode & { readonly count: number })[];
  readonly branches: (TreeNode & { readonly children: readonly TreeNode[] })[];
}

const PAGE_BYTES = 4096;
/** Leaves of this size waste little of their last page. bbolt splits one when it first changes it. */
const LEAF_BYTES = 64 << 10;
/** This many children with etcd's keys fit into one page. */
const MAX_CHILDREN = 120;
const FREELIST_PAGE = META_PAGES;
const ROOT_PAGE = FREELIST_PAGE + 1;

const pagesFor = (bytes: number): number => Math.ceil((PAGE_HEADER_BYTES + bytes) / PAGE_BYTES);

/**
 * The first pass. It yields after each leaf, so that its caller can pause. The buckets' names must fit into one page,
 * because the root, which lists them, gets a single page.
 */
export function* layOut(buckets: ReadonlyMap<string, Rows>): Generator<void, BoltFile> {
  let pageCount = ROOT_PAGE + 1;
  const allocate = (firstKey: Uint8Array, bytes: number): TreeNode => {
    // The copy keeps the key from pinning a slab of Node's buffer pool.
    const node = { id: pageCount, pages: pagesFor(bytes), firstKey: new Uint8Array(firstKey) };
    pageCount += node.pages;
    return node;
  };
  const trees: Tree[] = [];
  for (const name of [...buckets.keys()].sort()) {
    const tree: Tree = { name, rows: buckets.get(name) as Rows, leaves: [], branches: [] };
    for (const { firstKey, count, bytes } of leavesOf(tree.rows())) {
      tree.leaves.push({ ...allocate(firstKey, bytes), count });
      yield;
    }

    // Build the branches bottom-up: each round makes the parents of one level, until a single root is left.
    for (let level: readonly TreeNode[] = tree.leaves; level.length > 1;) {
      const parents = groupsOf(level).map((children) => {
        const bytes = children.reduce((sum, { firstKey }) => sum + ELEMENT_BYTES + firstKey.length, 0);
        return { ...allocate((children[0] as TreeNode).firstKey, bytes), children };
      });
      tree.branches.push(...parents);
      level = parents;
    }
    trees.push(tree);
  }
  return { bytes: pageCount * PAGE_BYTES, nodes: encodeFile(trees, pageCount) };
}

/** Cuts rows into leaves. A bucket without rows has one empty leaf. */
function* leavesOf(rows: Iterable<Row>): Generator<{ firstKey: Uint8Array; count: number; bytes: number }> {
  let leaf: { firstKey: Uint8Array; count: number; bytes: number } | undefined;
  for (const { key, valueBytes } of rows) {
    const bytes = ELEMENT_BYTES + key.length + valueBytes;
    if (leaf !== undefined && PAGE_HEADER_BYTES + leaf.bytes + bytes > LEAF_BYTES) {
      yield leaf;
      leaf = undefined;
    }
    leaf ??= { firstKey: key, count: 0, bytes: 0 };
    leaf.count++;
    leaf.bytes += bytes;
  }
  yield leaf ?? { firstKey: new Uint8Array(0), count: 0, bytes: 0 };
}

/** Divides nodes evenly among their parents, because bbolt cannot rebalance a branch that has one child. */
function groupsOf(nodes: readonly TreeNode[]): TreeNode[][] {
  const groupCount = Math.ceil(nodes.length / MAX_CHILDREN);
  const startOf = (group: number): number => Math.floor((group * nodes.length) / groupCount);
  return Array.from({ length: groupCount }, (_, group) => nodes.slice(startOf(group), startOf(group + 1)));
}

function* encodeFile(trees: readonly Tree[], pageCount: number): Generator<Buffer> {
  for (let id = 0; id < META_PAGES; id++) yield encodeMeta(id, pageCount);
  yield newNode({ id: FREELIST_PAGE, pages: 1 }, PageKind.freelist, 0);
  yield encodeLeaf({ id: ROOT_PAGE, pages: 1 }, trees.map(rowOfBucket), BUCKET_FLAG);
  for (const { rows, leaves, branches } of trees) {
    const iterator = rows()[Symbol.iterator]();
    const nextRow = (): Row => iterator.next().value as Row;
    for (const leaf of leaves) yield encodeLeaf(leaf, Array.from({ length: leaf.count }, nextRow));
    for (const branch of branches) yield encodeBranch(branch, branch.children);
  }
}

/** Returns a bucket's row in the root page. It points to the bucket's root: its last branch, or else its only leaf. */
function rowOfBucket({ name, leaves, branches }: Tree): Row {
  const header = Buffer.alloc(BUCKET_HEADER_BYTES);
  header.writeBigUInt64LE(BigInt(((branches.at(-1) ?? leaves[0]) as TreeNode).id));
  return rowOf(Buffer.from(name), header);
}

type Place = Pick<TreeNode, "id" | "pages">;

function newNode({ id, pages }: Place, kind: number, count: number): Buffer {
  const node = Buffer.alloc(pages * PAGE_BYTES);
  node.writeBigUInt64LE(BigInt(id), PageAt.id);
  node.writeUInt16LE(kind, PageAt.kind);
  node.writeUInt16LE(count, PageAt.count);
  node.writeUInt32LE(pages - 1, PageAt.overflow);
  return node;
}

function encodeMeta(id: number, pageCount: number): Buffer {
  const page = newNode({ id, pages: 1 }, PageKind.meta, 0);
  page.writeUInt32LE(MAGIC, MetaAt.magic);
  page.writeUInt32LE(VERSION, MetaAt.version);
  page.writeUInt32LE(PAGE_BYTES, MetaAt.pageSize);
  page.writeBigUInt64LE(BigInt(ROOT_PAGE), MetaAt.root);
  page.writeBigUInt64LE(BigInt(FREELIST_PAGE), MetaAt.freelist);
  page.writeBigUInt64LE(BigInt(pageCount), MetaAt.pageCount);
  // bbolt writes transaction N to meta page N % 2.
  page.writeBigUInt64LE(BigInt(id), MetaAt.txid);
  page.writeBigUInt64LE(metaChecksum(page), MetaAt.checksum);
  return page;
}

function encodeLeaf(place: Place, rows: readonly Row[], flags = 0): Buffer {
  const node = newNode(place, PageKind.leaf, rows.length);
  let dataAt = PAGE_HEADER_BYTES + rows.length * ELEMENT_BYTES;
  for (const [i, row] of rows.entries()) {
    const { key, valueBytes } = row;
    const writtenBytes = row.writeValue(node, dataAt + key.length);
    if (writtenBytes !== valueBytes) {
      throw new InvariantError(`a row of an etcd snapshot has ${writtenBytes} bytes instead of ${valueBytes}`);
    }
    const element = PAGE_HEADER_BYTES + i * ELEMENT_BYTES;
    node.writeUInt32LE(flags, element + LeafAt.flags);
    node.writeUInt32LE(dataAt - element, element + LeafAt.offset);
    node.writeUInt32LE(key.length, element + LeafAt.keyBytes);
    node.writeUInt32LE(valueBytes, element + LeafAt.valueBytes);
    node.set(key, dataAt);
    dataAt += key.length + valueBytes;
  }
  return node;
}

function encodeBranch(place: Place, children: readonly TreeNode[]): Buffer {
  const node = newNode(place, PageKind.branch, children.length);
  let dataAt = PAGE_HEADER_BYTES + children.length * ELEMENT_BYTES;
  for (const [i, { id, firstKey }] of children.entries()) {
    const element = PAGE_HEADER_BYTES + i * ELEMENT_BYTES;
    node.writeUInt32LE(dataAt - element, element + BranchAt.offset);
    node.writeUInt32LE(firstKey.length, element + BranchAt.keyBytes);
    node.writeBigUInt64LE(BigInt(id), element + BranchAt.child);
    node.set(firstKey, dataAt);
    dataAt += firstKey.length;
  }
  return node;
}
