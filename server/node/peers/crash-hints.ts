import type { Clock } from "../../../runtime/index.js";
import { vacancyOf, type NodeEnd } from "../../../transport/index.js";

/**
 * A live peer that sheds connections hangs up too. If it has closed its own, as after a change of credentials, it gets
 * this long to connect again.
 */
const HANG_UP_GRACE_MS = 50;

/**
 * Notices that a peer's process has probably died, so that its followers need not wait for their election timeout
 * (consensus/core/early-election.ts).
 *
 * Two things must both have happened. The peer's own connections to this node have closed, and its address is vacant
 * (transport/vacancy.ts), or leads to a restarted process. A vacant address alone could be a proxy that restarts in
 * front of a healthy peer, or a peer that sheds new connections.
 */
export class CrashHints {
  readonly #clock: Clock;
  readonly #onHint: (id: number, closedAt: number) => void;
  /** For each peer, when its last connection to this node closed. */
  readonly #closedAt = new Map<number, number>();
  /** The peers that have no connection to this node. */
  readonly #absent = new Set<number>();
  /** For each peer, the boot id that was last seen. A node draws a random one at each start. */
  readonly #bootIds = new Map<number, string>();

  /** `onHint` may be called repeatedly. The hint is void if the peer has sent a message since `closedAt`. */
  constructor(clock: Clock, onHint: (id: number, closedAt: number) => void) {
    this.#clock = clock;
    this.#onHint = onHint;
  }

  /** Notes that a peer has no connection to this node any more. `end` is this node's connection to that peer. */
  onDisconnected(id: number, end: NodeEnd): void {
    this.#closedAt.set(id, this.#clock.now());
    this.#absent.add(id);
    this.check(id, end);
  }

  onConnected(id: number): void {
    this.#absent.delete(id);
  }

  /** Call it whenever the state of this node's connection to a peer may have changed. */
  check(id: number, end: NodeEnd): void {
    const hasRestarted = end.bootId !== (this.#bootIds.get(id) || end.bootId);
    this.#bootIds.set(id, end.bootId);
    const closedAt = this.#closedAt.get(id);
    if (closedAt === undefined) return;
    const vacancy = vacancyOf(end.state().error);
    if (vacancy === "refused" || hasRestarted) return this.#onHint(id, closedAt);
    if (vacancy !== "hung up" || !this.#absent.has(id)) return;
    const graceMs = closedAt + HANG_UP_GRACE_MS - this.#clock.now();
    if (graceMs <= 0) {
      this.#onHint(id, closedAt);
    } else {
      this.#clock.setTimeout(() => this.check(id, end), Math.ceil(graceMs));
    }
  }
}
