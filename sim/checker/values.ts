// Represents a key's values for the linearizability search, so that it compares integers and never builds a string.

/** Id of "the key is absent". */
export const ABSENT = 0;
/** The id shared by all values that no operation of the history can distinguish. */
const DEAD = 1;
/** The ids from this one on stand for positions in the tree. */
const FIRST_TREE_ID = 2;

/** The number of the tree's root node. Nodes are numbered separately from the ids of values. */
const ROOT = 0;

/** The number of different character codes in a string. */
const CHAR_CODES = 65_536;

/** Packs a node and the code of the next character into one number. */
const childKey = (node: number, code: number): number => node * CHAR_CODES + code;

/** How many leading characters `a` and `b` share. Compares in blocks, as the texts of an append workload are long. */
function commonLength(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  let at = 0;
  for (const block of [65_536, 1_024, 32]) {
    while (at + block <= length && a.substring(at, at + block) === b.substring(at, at + block)) at += block;
  }
  while (at < length && a.charCodeAt(at) === b.charCodeAt(at)) at++;
  return at;
}

/**
 * Interns the values that a key can hold as small integers.
 *
 * Only observed values matter, so a value is a position in the radix tree of the observed strings. Appending walks down
 * the tree, "can become" means "is an ancestor of", and every value outside the tree is DEAD until it is overwritten.
 * No strings are ever concatenated, and equal values have equal ids, however they were built.
 *
 * For example, the observed strings "abc" and "abd" give this tree. The value "a" lies in the middle of the first edge,
 * and "ax" is DEAD.
 *
 *     root --"ab"--+--"c"
 *                  +--"d"
 *
 * Add every observed string first, then freeze the tree, then locate values.
 */
export class ValueTree {
  // These three arrays are indexed by node. The path from the root to a node spells the first `#end` characters of its
  // `#text`. The edge into the node has those characters that come after its parent's `#end`.
  readonly #text: string[] = [""];
  readonly #end: number[] = [0];
  readonly #parent: number[] = [ROOT];
  /** The child of a node for the next character, by `childKey`. */
  readonly #child = new Map<number, number>();

  // The depth-first numbers of each node, set by `freeze`. The subtree of a node consists of the nodes whose `#enter`
  // is at least its own `#enter`, and less than its `#leave`.
  #enter: Int32Array = new Int32Array(0);
  #leave: Int32Array = new Int32Array(0);

  /** Where the last walk from the root ended; the next text often shares most of it. */
  #lastText = "";
  #lastNode = ROOT;

  // These two arrays are indexed by value id. The value lies `#depth` characters below the root, at `#node` or on the
  // edge into it. The first two entries are placeholders for ABSENT and DEAD.
  readonly #node: number[] = [ROOT, ROOT];
  readonly #depth: number[] = [0, 0];
  /** From a position to its value id: key node * #depthLimit + depth. */
  readonly #ids = new Map<number, number>();
  /** One more than the length of the longest observed string. */
  #depthLimit = 1;

  /** Adds a string that an operation observed. */
  add(text: string): void {
    const matched = this.#descend(text);
    if (matched === text.length) return;

    let node = this.#lastNode;
    if (matched < (this.#end[node] as number)) node = this.#split(node, matched);
    const leaf = this.#text.length;
    this.#text.push(text);
    this.#end.push(text.length);
    this.#parent.push(node);
    this.#child.set(childKey(node, text.charCodeAt(matched)), leaf);
    this.#lastNode = leaf;
    this.#lastText = text;
    this.#depthLimit = Math.max(this.#depthLimit, text.length + 1);
  }

  /** Finishes the tree: numbers the nodes in depth-first order so that `canBecome` takes two comparisons. */
  freeze(): void {
    // Link each node's children into a list. `nextChild` is its first unvisited child, or 0 if none is left.
    const count = this.#text.length;
    const nextChild = new Int32Array(count);
    const sibling = new Int32Array(count);
    for (let node = 1; node < count; node++) {
      const parent = this.#parent[node] as number;
      sibling[node] = nextChild[parent] as number;
      nextChild[parent] = node;
    }

    // Walk the tree. Going down to a child removes it from its parent's list, so the walk needs no stack.
    this.#enter = new Int32Array(count);
    this.#leave = new Int32Array(count);
    let counter = 1;
    let node = ROOT;
    for (;;) {
      const child = nextChild[node] as number;
      if (child !== 0) {
        nextChild[node] = sibling[child] as number;
        node = child;
        this.#enter[node] = counter++;
      } else {
        this.#leave[node] = counter;
        if (node === ROOT) return;
        node = this.#parent[node] as number;
      }
    }
  }

  /** Returns the id of a value, or DEAD if it is not a prefix of any observed string. */
  locate(value: string | null): number {
    if (value === null) return ABSENT;
    return this.#descend(value) === value.length ? this.#intern(this.#lastNode, value.length) : DEAD;
  }

  /** Returns the id of value + piece. An absent key counts as the empty string. */
  append(value: number, piece: string): number {
    if (value === DEAD) return DEAD;
    let node = this.#node[value] as number;
    let depth = this.#depth[value] as number;
    let text = this.#text[node] as string;
    let end = this.#end[node] as number;
    for (let at = 0; at < piece.length; at++) {
      const code = piece.charCodeAt(at);
      if (depth < end) {
        if (text.charCodeAt(depth) !== code) return DEAD;
      } else {
        const child = this.#child.get(childKey(node, code));
        if (child === undefined) return DEAD;
        node = child;
        text = this.#text[node] as string;
        end = this.#end[node] as number;
      }
      depth++;
    }
    return this.#intern(node, depth);
  }

  /** Whether appending to `from` can give `to`: it is a prefix of it, or equal. Nothing but itself becomes ABSENT. */
  canBecome(from: number, to: number): boolean {
    if (from === to) return true;
    if (from === DEAD || to < FIRST_TREE_ID) return false;
    if (from === ABSENT) return true;
    const fromNode = this.#node[from] as number;
    // `to` must lie at least as deep as `from`, and in the subtree of its node.
    const toEnter = this.#enter[this.#node[to] as number] as number;
    return (
      (this.#depth[from] as number) <= (this.#depth[to] as number) &&
      (this.#enter[fromNode] as number) <= toEnter &&
      toEnter < (this.#leave[fromNode] as number)
    );
  }

  /** Walks down as far as `text` goes; returns how many characters matched and leaves the node in #lastNode. */
  #descend(text: string): number {
    // Skip the prefix that `text` shares with the last walk: climb from that walk's end to the edge where they part.
    let depth = commonLength(this.#lastText, text);
    let node = depth === 0 ? ROOT : this.#lastNode;
    while (node !== ROOT) {
      const parent = this.#parent[node] as number;
      if ((this.#end[parent] as number) < depth) break;
      node = parent;
    }

    // Match the rest of the current edge, then go on to the child for the next character.
    for (;;) {
      const end = this.#end[node] as number;
      if (depth < end) {
        const label = (this.#text[node] as string).substring(depth, end);
        depth += commonLength(label, text.substring(depth, end));
        if (depth < end) break;
      }
      const child = depth === text.length ? undefined : this.#child.get(childKey(node, text.charCodeAt(depth)));
      if (child === undefined) break;
      node = child;
    }

    this.#lastNode = node;
    this.#lastText = text.substring(0, depth);
    return depth;
  }

  /** Cuts the edge of `lower` at `depth`; returns the new node there. `lower` keeps its number. */
  #split(lower: number, depth: number): number {
    const upper = this.#text.length;
    const parent = this.#parent[lower] as number;
    const text = this.#text[lower] as string;
    this.#text.push(text);
    this.#end.push(depth);
    this.#parent.push(parent);
    this.#parent[lower] = upper;
    this.#child.set(childKey(parent, text.charCodeAt(this.#end[parent] as number)), upper);
    this.#child.set(childKey(upper, text.charCodeAt(depth)), lower);
    return upper;
  }

  #intern(node: number, depth: number): number {
    const key = node * this.#depthLimit + depth;
    let id = this.#ids.get(key);
    if (id === undefined) {
      id = this.#node.length;
      this.#ids.set(key, id);
      this.#node.push(node);
      this.#depth.push(depth);
    }
    return id;
  }
}
