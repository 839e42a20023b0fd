import { reportTo, singleFlight, type SingleFlight } from "../../../transport/index.js";
import type { NodeParts } from "../parts.js";
import { allGroups } from "../../protocol/status.js";

/**
 * Returns how long another node's consent to a step of a change of members stays valid. The reconciler, which takes
 * those steps, polls ten times per election timeout, and must see the consent before it expires.
 */
export const validityMs = (electionTimeoutMs: number): number => Math.max(1000, electionTimeoutMs);

type PromotionParts = Pick<NodeParts, "config" | "logger" | "peers" | "runtime">;

/**
 * Lets a learner vote in a group only once it has caught up in every group. A small group would otherwise promote it at
 * once, and lose its majority if the learner died while it was still copying a large one. The groups have different
 * leaders, so only the learner knows its progress in all of them.
 */
export class Promotions {
  readonly #parts: PromotionParts;
  readonly #groups: () => readonly string[];
  readonly #caughtUpAtMs = new Map<number, number>();
  readonly #inBackground: SingleFlight<number>;

  /** `groups` returns the names of the groups that have begun. */
  constructor(parts: PromotionParts, groups: () => readonly string[]) {
    this.#parts = parts;
    this.#groups = groups;
    this.#inBackground = singleFlight(reportTo(parts, "asking a learner for its progress has failed"));
  }

  /**
   * Returns whether learner `id` may be promoted. It answers from the learner's last status, and asks for a new one if
   * that does not allow the promotion.
   */
  allows(id: number): boolean {
    const ageMs = this.#parts.runtime.clock.now() - (this.#caughtUpAtMs.get(id) ?? -Infinity);
    if (ageMs < validityMs(this.#parts.config.electionTimeout)) return true;
    this.#caughtUpAtMs.delete(id);
    this.#inBackground(id, () => this.#ask(id));
    return false;
  }

  async #ask(id: number): Promise<void> {
    const theirs = allGroups(await this.#parts.peers.statusOf(id));
    const isCaughtUp = (name: string): boolean => theirs[name]?.isCaughtUp === true && theirs[name].failure === null;
    if (this.#groups().every(isCaughtUp)) this.#caughtUpAtMs.set(id, this.#parts.runtime.clock.now());
  }
}
