// A B+tree (sorted-list.ts) that is also a priority queue, with which the store finds the next TTL to expire. An item's
// priority is its *weight*. The weight of a TTL is its negated end time, so the heaviest item expires first.
//
// It works as in a tournament tree: each node knows the highest weight below it, so the queue takes no memory for an
// item. These methods change only the weights of nodes, which no frozen view reads, so they copy nothing.
//
// The nodes' weights are only upper bounds (`keepsBounds`). A delete leaves them as they are, which keeps it cheap, and
// only `takeHeaviest` and `reweigh` lower a leaf's weight.

import { Branch, type TreeNode } from "./branch.js";
import type { Leaf, MapItem, Schema } from "./leaf.js";
import type { RecordFormat } from "./records.js";
import { SortedList } from "./sorted-list.js";

export class PriorityList<T extends MapItem> extends SortedList<T> {
  constructor(format: RecordFormat<T>, weigh: Schema<T>["weigh"]) {
    super(format, { weigh, keepsBounds: true });
  }

  /**
   * An upper bound of the weights in the queue. The weight of an unchanged item can change: for example, a TTL ends
   * earlier once the cluster's downtime is counted. A weight may fall at any time, but if it rises, the caller must
   * `reweigh`.
   */
  get maxWeight(): number {
    return this.root.maxWeight;
  }

  /**
   * Finds the heaviest leaf, and calls `take` for each of its items that weighs at least `minWeight`.
   *
   * If `take` returns true, the item is left out of the leaf's weight, so that the next call goes on to other items. It
   * is not deleted: the store does that later, when the expiry is committed. Nor is it marked, so it may be offered
   * again whenever its leaf is visited or weighed anew, and it counts again once `add` writes it.
   */
  takeHeaviest(minWeight: number, take: (item: T) => boolean): void {
    const heaviest = ({ children }: Branch<T>): TreeNode<T> =>
      children.reduce((best, child) => (child.maxWeight > best.maxWeight ? child : best));
    update(this.root, heaviest, (leaf) => {
      leaf.maxWeight = -Infinity;
      for (let index = 0; index < leaf.size; index++) {
        const weight = leaf.weightAt(index, this.schema);
        const isTaken = weight >= minWeight && take(leaf.itemAt(index, this.schema.format));
        if (!isTaken) leaf.maxWeight = Math.max(leaf.maxWeight, weight);
      }
    });
  }

  /** Weighs the items in the leaf of `key` again. Returns a key of the next leaf, or undefined after the last. */
  reweigh(key: string): string | undefined {
    // On the way down, `childOfKey` notes the separator to the right of the path. The deepest one begins the next leaf.
    let next: string | undefined;
    const childOfKey = (branch: Branch<T>): TreeNode<T> => {
      const index = branch.indexOf(key);
      next = branch.bounds[index + 1] ?? next;
      return branch.childAt(index);
    };
    update(this.root, childOfKey, (leaf) => leaf.summarize(this.schema));
    return next;
  }
}

/** Changes the weight of the leaf to which `choose` leads, and then those of the branches above it. */
function update<T extends MapItem>(
  node: TreeNode<T>,
  choose: (branch: Branch<T>) => TreeNode<T>,
  change: (leaf: Leaf<T>) => void,
): void {
  if (!(node instanceof Branch)) return change(node);
  update(choose(node), choose, change);
  node.summarize();
}
