// The inner nodes of the store's copy-on-write B+tree (sorted-list.ts), and the iteration over the leaves below a node.
// Each node also knows the number of items below it, their latest change, and their highest weight (`Schema` in
// leaf.ts).

import { charge } from "../../../runtime/index.js";
import { Leaf, type MapItem } from "./leaf.js";

export type TreeNode<T extends MapItem> = Leaf<T> | Branch<T>;

const MAX_CHILDREN = 64;
/** A new branch has at most this many children. */
const NEW_BRANCH_CHILDREN = 48;

export class Branch<T extends MapItem> {
  /** The token of the only list that may change this node. Any other list copies it first. */
  readonly owner: object | null;
  readonly children: TreeNode<T>[];
  /**
   * The separator keys: child `i` holds the keys in [bounds[i], bounds[i + 1]). No search reads `bounds[0]`, so that
   * one may be out of date.
   */
  readonly bounds: string[];
  /** The number of items below this node, and their maxima as in `Leaf`. */
  size = 0;
  maxWeight = -Infinity;
  maxModified = 0;
  /**
   * With fewer children, the branch is merged with its neighbours. It is half of the number that the branch was built
   * with, and not a constant, so that a branch which starts small is not rebuilt again at once.
   */
  readonly #minChildren: number;

  constructor(owner: object | null, children: TreeNode<T>[], bounds: string[], minChildren = children.length >>> 1) {
    this.owner = owner;
    this.children = children;
    this.bounds = bounds;
    this.#minChildren = minChildren;
    this.summarize();
  }

  get needsRebuild(): boolean {
    return this.children.length > MAX_CHILDREN || this.children.length < this.#minChildren;
  }

  copyFor(owner: object): Branch<T> {
    return new Branch(owner, this.children.slice(), this.bounds.slice(), this.#minChildren);
  }

  childAt(index: number): TreeNode<T> {
    return this.children[index] as TreeNode<T>;
  }

  /** Returns the index of the child that holds the key, or would hold it. */
  indexOf(key: string): number {
    // This binary search is written out, because `bisect` makes a lookup about 30 % slower on Node 20.
    const { bounds } = this;
    let low = 0;
    for (let high = bounds.length; high - low > 1;) {
      const middle = (low + high) >>> 1;
      if ((bounds[middle] as string) <= key) {
        low = middle;
      } else {
        high = middle;
      }
    }
    return low;
  }

  /** Like `indexOf`, for an upper bound, which is empty if there is none. */
  lastIndexFor(to: string): number {
    return to === "" ? this.children.length - 1 : this.indexOf(to);
  }

  /**
   * Replaces `count` children from `start` on with `nodes`. Here, as in `insert` and `remove`, the
   * caller keeps `size` right. Branches among `nodes` must come from `regroup`, which makes their `bounds[0]` exact.
   */
  replace(start: number, count: number, nodes: readonly TreeNode<T>[]): void {
    const bounds = nodes.map((node) => (node instanceof Leaf ? node.keyAt(0) : (node.bounds[0] as string)));
    this.children.splice(start, count, ...nodes);
    this.bounds.splice(start, count, ...bounds);
    for (const node of nodes) this.raiseMaxima(node);
  }

  insert(index: number, leaf: Leaf<T>): void {
    this.replace(index, 0, [leaf]);
  }

  remove(start: number, count: number): void {
    this.replace(start, count, []);
  }

  /** Returns replacements for the child branches in [start, end), with the grandchildren spread evenly over them. */
  regroup(start: number, end: number): Branch<T>[] {
    const old = this.children.slice(start, end) as Branch<T>[];
    const children = old.flatMap((branch) => branch.children);
    // A child's first separator may be out of date, so this node's separator for that child takes its place.
    const bounds = old.flatMap((branch, i) => branch.bounds.with(0, this.bounds[start + i] as string));

    const branchCount = Math.ceil(children.length / NEW_BRANCH_CHILDREN);
    const share = Math.ceil(children.length / branchCount);
    const branches: Branch<T>[] = [];
    for (let at = 0; at < children.length; at += share) {
      branches.push(new Branch(this.owner, children.slice(at, at + share), bounds.slice(at, at + share)));
    }
    return branches;
  }

  /** Computes the size and the maxima from the children. */
  summarize(): void {
    this.maxWeight = -Infinity;
    this.maxModified = this.size = 0;
    for (const child of this.children) {
      this.size += child.size;
      this.raiseMaxima(child);
    }
  }

  /** Raises the maxima to those of a child. */
  raiseMaxima({ maxWeight, maxModified }: TreeNode<T>): void {
    this.maxWeight = Math.max(this.maxWeight, maxWeight);
    this.maxModified = Math.max(this.maxModified, maxModified);
  }
}

interface WalkOptions {
  readonly from?: string;
  readonly to?: string;
  readonly isReverse?: boolean;
  /** Skips the nodes in which no item was modified after this time. */
  readonly after?: number;
}

/**
 * Iterates over the leaves that may have keys in [from, to). It holds only the nodes ahead, so those behind it can be
 * freed.
 */
export function leavesOf<T extends MapItem>(root: TreeNode<T>, options: WalkOptions = {}): Generator<Leaf<T>, void> {
  return walk([root], options);
}

function* walk<T extends MapItem>(ahead: TreeNode<T>[], options: WalkOptions): Generator<Leaf<T>, void> {
  const { from = "", to = "", isReverse = false, after = -Infinity } = options;
  for (let node = ahead.pop(); node !== undefined; node = ahead.pop()) {
    if (node.size === 0 || node.maxModified <= after) continue;
    if (node instanceof Leaf) {
      yield node;
    } else {
      // Report one unit of work, so that a long operation knows when to pause (runtime/scheduling/work.ts).
      charge(1);
      const first = node.indexOf(from);
      const last = node.lastIndexFor(to);
      // `ahead` is a stack, so the child that is visited first is pushed last.
      if (isReverse) {
        for (let index = first; index <= last; index++) ahead.push(node.childAt(index));
      } else {
        for (let index = last; index >= first; index--) ahead.push(node.childAt(index));
      }
    }
  }
}
