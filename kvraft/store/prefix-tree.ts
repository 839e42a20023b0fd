interface Node<T> {
  /** The whole prefix that ends at this node. */
  readonly prefix: string;
  value: T | undefined;
  /** The children, keyed by the first character after `prefix`. Null in a leaf. */
  children: Map<number, Node<T>> | null;
}

/** A radix tree: finds the stored prefixes of a key in time proportional to the key's length, however many are stored. */
export class PrefixTree<T> {
  readonly #root: Node<T> = { prefix: "", value: undefined, children: null };

  get(prefix: string): T | undefined {
    const node = this.#path(prefix).at(-1);
    return node?.prefix.length === prefix.length ? node.value : undefined;
  }

  set(prefix: string, value: T): void {
    let node = this.#path(prefix).at(-1) as Node<T>;
    while (node.prefix.length < prefix.length) {
      const sibling = childOf(node, prefix);
      let end = sibling === undefined ? prefix.length : node.prefix.length;
      while (end < prefix.length && prefix[end] === sibling?.prefix[end]) end++;
      const child: Node<T> = { prefix: prefix.slice(0, end), value: undefined, children: null };
      if (sibling !== undefined) adopt(child, sibling);
      adopt(node, child);
      node = child;
    }
    node.value = value;
  }

  delete(prefix: string): void {
    const path = this.#path(prefix);
    let node = path.pop() as Node<T>;
    if (node.prefix.length !== prefix.length) return;
    node.value = undefined;
    // A node without a value stays only if it branches.
    for (let parent = path.pop(); parent !== undefined; node = parent, parent = path.pop()) {
      if (node.value !== undefined || (node.children?.size ?? 0) > 1) return;
      const [only] = node.children?.values() ?? [];
      if (only !== undefined) return adopt(parent, only);
      parent.children?.delete(node.prefix.charCodeAt(parent.prefix.length));
    }
  }

  /** Calls `visit` with the value of each stored prefix of `key`. */
  forEachPrefixOf(key: string, visit: (value: T) => void): void {
    for (
      let node: Node<T> | undefined = this.#root;
      node !== undefined && key.startsWith(node.prefix);
      node = childOf(node, key)
    ) {
      if (node.value !== undefined) visit(node.value);
    }
  }

  /** Whether some key could begin with both `prefix` and a stored prefix. */
  overlaps(prefix: string): boolean {
    const path = this.#path(prefix);
    const last = path.at(-1) as Node<T>;
    if (path.some(({ value }) => value !== undefined)) return true;
    if (last.prefix.length === prefix.length) return (last.children?.size ?? 0) > 0;
    return childOf(last, prefix)?.prefix.startsWith(prefix) === true;
  }

  /** Returns the nodes whose prefixes `key` begins with, from the root down. */
  #path(key: string): Node<T>[] {
    const path: Node<T>[] = [];
    for (
      let node: Node<T> | undefined = this.#root;
      node !== undefined && key.startsWith(node.prefix);
      node = childOf(node, key)
    ) {
      path.push(node);
    }
    return path;
  }
}

function childOf<T>({ children, prefix }: Node<T>, key: string): Node<T> | undefined {
  return key.length > prefix.length ? children?.get(key.charCodeAt(prefix.length)) : undefined;
}

function adopt<T>(parent: Node<T>, child: Node<T>): void {
  (parent.children ??= new Map()).set(child.prefix.charCodeAt(parent.prefix.length), child);
}
