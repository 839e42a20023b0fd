// Lets the clients of a simulated run decide whether an injected fault explains a `DISK_FULL` error.

import { KvraftError } from "../../../runtime/index.js";
import type { ClusterEventOf, ClusterObserver } from "../observer.js";

/** The manual promises that writes resume within about this time once a disk has room again. */
const RESUME_MS = 1000;

/** Records when faults filled which disks, to tell a correct `DISK_FULL` from a wrong one. */
export class FullDisks implements ClusterObserver {
  /** The `diskFull` faults that have begun, by their number in the plan. */
  readonly #faults = new Map<number, { readonly servers: readonly number[]; untilMs: number }>();

  faultBegan({ number, fault, servers }: ClusterEventOf<"faultBegan">): void {
    if (fault.kind === "diskFull") this.#faults.set(number, { servers, untilMs: Infinity });
  }

  faultEnded({ number, atMs }: ClusterEventOf<"faultEnded">): void {
    const fault = this.#faults.get(number);
    if (fault !== undefined) fault.untilMs = atMs;
  }

  /**
   * Whether `error` is a `DISK_FULL` that names only nodes whose disks were full during a call that began at `sinceMs`.
   */
  explains(error: unknown, sinceMs: number): boolean {
    if (!(error instanceof KvraftError) || error.code !== "DISK_FULL") return false;
    const [, named] = /disks? of nodes? (\d+(?:, \d+)*)/.exec(error.message) ?? [];
    const recent = [...this.#faults.values()].filter(({ untilMs }) => sinceMs <= untilMs + RESUME_MS);
    const full = recent.flatMap(({ servers }) => servers);
    return named !== undefined && named.split(", ").every((id) => full.includes(Number(id)));
  }
}
