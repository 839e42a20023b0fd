// An interval tree: an AVL tree of half-open key ranges, ordered by their start, in which each node knows the highest
// end below it. Finding the ranges that contain a key takes logarithmic time per match, however many other ranges there
// are.

import type { ByteString } from "../../etcd-commands.js";

/** The keys in [from, to). */
export interface Range {
  readonly from: ByteString;
  readonly to: string;
}

/** The end of an unbounded range. It sorts after every `ByteString`. */
export const UNBOUNDED = "\uffff";

interface Node<T> {
  readonly range: T;
  left: Node<T> | null;
  right: Node<T> | null;
  height: number;
  /** The highest `to` in this subtree. */
  end: string;
  /** The highest `to` of this node and its left subtree. With one comparison, a search can rule out both. */
  leftOrOwnEnd: string;
}

export class RangeTree<T extends Range> {
  /** Nodes that searches by key have visited, for tests. */
  steps = 0;
  #root: Node<T> | null = null;

  /** Returns the stored range with the same bounds. */
  get(range: Range): T | undefined {
    for (let node = this.#root; node !== null;) {
      const order = compare(range, node.range);
      if (order === 0) return node.range;
      node = order < 0 ? node.left : node.right;
    }
    return undefined;
  }

  /** Adds a range, whose bounds must differ from those of all stored ranges. */
  add(range: T): void {
    this.#root = insert(this.#root, range);
  }

  delete(range: T): void {
    this.#root = remove(this.#root, range);
  }

  /** Returns the ranges that contain a key. */
  containing(key: ByteString): T[] {
    const found: T[] = [];
    this.#collect(this.#root, key, found);
    return found;
  }

  /** Walks down one path of the tree, and recurses only if both subtrees of a node may have a match. */
  #collect(root: Node<T> | null, key: ByteString, found: T[]): void {
    for (let node = root; node !== null; this.steps++) {
      // This range and all those to its right begin after the key.
      if (key < node.range.from) {
        node = node.left;
        continue;
      }

      // This range and all those to its left begin early enough, so they match if they end after the key.
      if (key < node.leftOrOwnEnd) {
        if (node.left !== null && key < node.left.end) this.#collect(node.left, key, found);
        if (key < node.range.to) found.push(node.range);
      }
      node = node.right;
    }
  }

  /** Returns the first key from `key` on that lies in a range, or undefined if there is none. */
  firstCovered(key: ByteString): ByteString | undefined {
    // The search finds the leftmost range that ends after the key.
    for (let node = this.#root; node !== null && key < node.end; this.steps++) {
      if (node.left !== null && key < node.left.end) {
        node = node.left;
      } else if (key < node.range.to) {
        return key < node.range.from ? node.range.from : key;
      } else {
        node = node.right;
      }
    }
    return undefined;
  }
}

function compare(a: Range, b: Range): number {
  if (a.from !== b.from) return a.from < b.from ? -1 : 1;
  return a.to === b.to ? 0 : a.to < b.to ? -1 : 1;
}

function insert<T extends Range>(node: Node<T> | null, range: T): Node<T> {
  if (node === null) return { range, left: null, right: null, height: 1, end: range.to, leftOrOwnEnd: range.to };
  if (compare(range, node.range) < 0) {
    node.left = insert(node.left, range);
  } else {
    node.right = insert(node.right, range);
  }
  return rebalance(node);
}

function remove<T extends Range>(node: Node<T> | null, range: T): Node<T> | null {
  if (node === null) return null;
  if (node.range !== range) {
    if (compare(range, node.range) < 0) {
      node.left = remove(node.left, range);
    } else {
      node.right = remove(node.right, range);
    }
    return rebalance(node);
  }
  if (node.left === null || node.right === null) return node.left ?? node.right;

  // The node has two children, so the next node in order takes its place.
  let successor = node.right;
  while (successor.left !== null) successor = successor.left;
  successor.right = remove(node.right, successor.range);
  successor.left = node.left;
  return rebalance(successor);
}

const heightOf = (node: Node<Range> | null): number => node?.height ?? 0;

function rebalance<T extends Range>(node: Node<T>): Node<T> {
  const tilt = heightOf(node.left) - heightOf(node.right);
  if (Math.abs(tilt) < 2) return update(node);

  const [tallSide, shortSide] = tilt > 0 ? (["left", "right"] as const) : (["right", "left"] as const);
  const child = node[tallSide] as Node<T>;
  // If the child leans the other way, it takes a double rotation: first the child's, then the node's.
  if (heightOf(child[shortSide]) > heightOf(child[tallSide])) node[tallSide] = rotate(child, shortSide, tallSide);
  return rotate(node, tallSide, shortSide);
}

/** Makes the child on side `up` the root of the subtree. */
function rotate<T extends Range>(node: Node<T>, up: "left" | "right", down: "left" | "right"): Node<T> {
  const child = node[up] as Node<T>;
  node[up] = child[down];
  child[down] = update(node);
  return update(child);
}

function update<T extends Range>(node: Node<T>): Node<T> {
  const { left, range, right } = node;
  node.height = 1 + Math.max(heightOf(left), heightOf(right));
  node.leftOrOwnEnd = left !== null && left.end > range.to ? left.end : range.to;
  node.end = right !== null && right.end > node.leftOrOwnEnd ? right.end : node.leftOrOwnEnd;
  return node;
}
