// An instance is one life of a cluster: each restore begins a new one. Its id starts with the revision at which it began, so a
// client can tell which of two instances is the later one. A cluster that was never restored has the id null.

import { randomBytes, type Runtime } from "../../runtime/index.js";

const RANDOM_BYTES = 8;

export function newInstanceId(floor: number, runtime: Runtime): string {
  return `${floor}-${Buffer.from(randomBytes(runtime, RANDOM_BYTES)).toString("hex")}`;
}

const floorOf = (id: string | null): number => Number.parseInt(id ?? "0", 10) || 0;

/** The instance that a client talks to. It never returns to an earlier one, whose revisions and tokens are lower. */
export class CurrentInstance {
  /** Undefined until the client has met a node. */
  id: string | null | undefined;
  readonly #left = new Set<string | null>();

  /** Notes a trusted node's instance. Returns true if the client thereby leaves the one that it had talked to. */
  meet(id: string | null): boolean {
    const before = this.id;
    if (before === id || this.#left.has(id) || floorOf(id) < floorOf(before ?? null)) return false;
    this.id = id;
    if (before !== undefined) this.#left.add(before);
    return before !== undefined;
  }
}
