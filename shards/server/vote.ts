// Before a shard moves away, its group's leader asks the voters for their digest of the shard (confirmations.ts). The
// move may complete only if a majority has the leader's digest, and no voter reports another. There are two rounds:
// "base" for the shard's snapshot, and "final" for the snapshot with all writes up to the freeze.

import type { Clock } from "../../runtime/index.js";
import { Outcome } from "../protocol.js";
import type { MoveDigest, Stage } from "./move-digest.js";

/** A replica without a digest says whether it may yet have one. */
export type DigestReply = readonly [digest: string | null, isPending: boolean];

/**
 * How long a round waits for a majority, and then (`graceMs`) for the other voters. The shard still serves during the
 * "base" round, so only that round can afford to wait for a slow voter's dissent.
 */
const LIMITS = {
  base: { timeoutMs: 20_000, graceMs: 300 },
  final: { timeoutMs: 1500, graceMs: 0 },
} as const;
const RETRY_MS = 50;

export interface VoteOptions {
  readonly digest: MoveDigest;
  readonly clock: Clock;
  /** Aborts when the digest is discarded. */
  readonly signal: AbortSignal;
  readonly voters: () => readonly number[];
  readonly ask: (id: number, stage: Stage) => Promise<DigestReply | null>;
  readonly onDissent: () => void;
}

export class Vote {
  /** The reason why the export must not be completed, once there is one. */
  refusal: Outcome | undefined;
  readonly #options: VoteOptions;
  /** The rounds that have begun. One that has ended is null. */
  readonly #rounds = new Map<Stage, Promise<void> | null>();

  constructor(options: VoteOptions) {
    this.#options = options;
  }

  /** Begins the round that is due, and returns its end. Returns null if there is nothing to wait for. */
  advance(): Promise<void> | null {
    for (const stage of ["base", "final"] as const) {
      if (this.refusal !== undefined || this.#options.digest.at(stage) === undefined) break;
      if (!this.#rounds.has(stage)) this.#rounds.set(stage, this.#run(stage));
      const round = this.#rounds.get(stage);
      if (round) return round;
    }
    return null;
  }

  async #run(stage: Stage): Promise<void> {
    const { clock, digest, onDissent } = this.#options;
    const { timeoutMs, graceMs } = LIMITS[stage];
    const voters = this.#options.voters();
    let missing = Math.floor(voters.length / 2) + 1;
    let end = (): void => {};
    const ended = new Promise<void>((resolve) => (end = resolve));
    let timer = clock.setTimeout(end, timeoutMs);
    const count = async (id: number): Promise<void> => {
      const other = await this.#digestOf(id, stage, () => missing > 0);
      if (other === null || this.refusal !== undefined) return;
      // A dissent counts even after the end of its round.
      if (other !== digest.at(stage)) {
        this.refusal = Outcome.disputed;
        onDissent();
        end();
      } else if (--missing === 0) {
        clock.clearTimeout(timer);
        timer = clock.setTimeout(end, graceMs);
      }
    };
    await Promise.race([ended, Promise.all(voters.map(count))]);
    clock.clearTimeout(timer);
    if (missing > 0) this.refusal ??= Outcome.unconfirmed;
    this.#rounds.set(stage, null);
  }

  /** Asks a voter again while it is working, and a silent one while it `isNeeded`. */
  async #digestOf(id: number, stage: Stage, isNeeded: () => boolean): Promise<string | null> {
    const { ask, clock, signal } = this.#options;
    while (!signal.aborted && this.refusal === undefined) {
      const [digest, isPending] = (await ask(id, stage)) ?? [null, isNeeded()];
      if (!isPending) return digest;
      await clock.sleep(RETRY_MS, signal).catch(() => {});
    }
    return null;
  }
}
