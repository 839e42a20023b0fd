import { pastOf, type Past } from "./history.js";
import type { VisibleItems } from "./item-map.js";
import type { Item } from "./items.js";

/** Many keys that one step has deleted. They are not copied, so that the step costs little for any number of them. */
export interface Removal {
  readonly size: number;
  /** The items that a reader has to pass: `size`, and the hidden ones between them. */
  readonly span: number;
  /** All of its keys begin with this. */
  readonly prefix: string;
  /** The items from a key on, in the order of keys. */
  from(key?: string): Iterable<Item>;
}

/** `items` must not be empty. */
export function removalOf(items: VisibleItems): Removal {
  const { all } = items;
  const [first, last] = [(all.from().next().value as Item).key, all.last?.key ?? ""];
  let length = 0;
  while (length < first.length && first[length] === last[length]) length++;
  return {
    size: items.countIn("", ""),
    span: all.size,
    prefix: first.slice(0, length),
    from: (key) => items.from(key),
  };
}

/** One step of a command: what a single key was before it, or a removal. */
export type Step = Past | Removal;

export function isRemoval(step: Step): step is Removal {
  return "size" in step;
}

/** The net effect of the steps of one revision. */
export class Changeset {
  readonly revision: number;
  /** For each key that was changed by itself, what it was before the revision. In the order of their last changes. */
  readonly pasts = new Map<string, Past>();
  readonly removals: Removal[] = [];

  constructor(revision: number, steps: readonly Step[]) {
    this.revision = revision;
    for (const step of steps) {
      if (isRemoval(step)) {
        this.removals.push(step);
        continue;
      }
      const first = this.pasts.get(step.key) ?? this.#firstPast(step);
      this.pasts.delete(step.key);
      this.pasts.set(step.key, first);
    }
  }

  /** The number of changed keys, or a few more. */
  get size(): number {
    return this.removals.reduce((count, { size }) => count + size, this.pasts.size);
  }

  /** The number of items that `removed` has to pass. */
  get span(): number {
    return this.removals.reduce((count, { span }) => count + span, 0);
  }

  /** Yields the items of the removals whose keys are not in `pasts`. */
  *removed(removals: readonly Removal[] = this.removals): Generator<Item> {
    for (const removal of removals) for (const item of removal.from()) if (!this.pasts.has(item.key)) yield item;
  }

  /** A key that seems new may have been deleted by an earlier removal of the same revision. */
  #firstPast(past: Past): Past {
    for (const removal of past.before === null ? this.removals : []) {
      const [item] = removal.from(past.key);
      if (item?.key === past.key) return pastOf(past.revision, past.key, item);
    }
    return past;
  }
}
