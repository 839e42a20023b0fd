import type { Clock } from "../../runtime/index.js";
import { allGroups, type NodeStatus } from "../protocol/status.js";

/** Returns how long the answers of other nodes allow a step. A reconciler polls ten times per election timeout, and must see them. */
export const validityMs = (electionTimeoutMs: number): number => Math.max(1000, electionTimeoutMs);

export interface PromotionOptions {
  /** Asks a node for its status. Resolves to null if it does not answer. */
  readonly statusOf: (id: number) => Promise<NodeStatus | null>;
  /** Returns the names of the groups that have begun. */
  readonly groups: () => readonly string[];
  readonly clock: Clock;
  readonly electionTimeoutMs: number;
}

/**
 * Lets a learner vote in a group only once it has caught up in every group. A small group would otherwise promote it at once, and
 * lose its majority if the learner died while it was still copying a large one. The groups have different leaders, so only the
 * learner knows its progress in all of them.
 */
export class Promotions {
  readonly #options: PromotionOptions;
  readonly #caughtUpAtMs = new Map<number, number>();
  readonly #asking = new Set<number>();

  constructor(options: PromotionOptions) {
    this.#options = options;
  }

  /** Answers from the learner's last status, and asks for a new one if that does not allow the promotion. */
  allows(id: number): boolean {
    const { clock, electionTimeoutMs } = this.#options;
    if (clock.now() - (this.#caughtUpAtMs.get(id) ?? -Infinity) < validityMs(electionTimeoutMs)) return true;
    this.#caughtUpAtMs.delete(id);
    if (!this.#asking.has(id)) void this.#ask(id);
    return false;
  }

  async #ask(id: number): Promise<void> {
    const { clock, groups, statusOf } = this.#options;
    this.#asking.add(id);
    const theirs = allGroups(await statusOf(id));
    this.#asking.delete(id);
    const isCaughtUp = (name: string): boolean => theirs[name]?.isCaughtUp === true && theirs[name].failure === null;
    if (groups().every(isCaughtUp)) this.#caughtUpAtMs.set(id, clock.now());
  }
}
