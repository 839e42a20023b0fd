// Makes an online backup wait until the leader has deleted the keys that had expired when the backup began.
//
// A mass expiry outlasts one request, so the client repeats its `Open`, and the leader keeps one `ExpiryWait` for all
// those requests. Keys that become due meanwhile do not prolong the wait.

import { poll, type Clock } from "../../../runtime/index.js";
import type { NodeShardServer } from "../../../shards/internal.js";

/** How one request waits. The timeout is below that of the client's attempt. */
const POLLING = { intervalMs: 10, timeoutMs: 1000 };
/** A group that has applied nothing for this long counts as unable to write. */
const STALL_MS = 5000;

/**
 * - `over`: the keys are deleted. Or the group cannot write, and then the backup matters more.
 * - `progressing`: the leader is deleting them, so the client should wait however long that takes.
 * - `stuck`: the group writes, but deletes none of them. The client's timeout runs.
 */
type Outcome = "over" | "progressing" | "stuck";

export class ExpiryWait {
  /** When the group last applied an entry, as far as this wait has seen. */
  appliedAtMs: number;
  readonly #kv: NodeShardServer;
  readonly #clock: Clock;
  readonly #beganAtMs: number;
  #applied: number;
  #expired = 0;
  #expiredAtMs: number;

  /** The state must have all entries of earlier terms. */
  constructor(kv: NodeShardServer, clock: Clock) {
    this.#kv = kv;
    this.#clock = clock;
    this.#applied = kv.lastApplied;
    this.#beganAtMs = this.appliedAtMs = this.#expiredAtMs = clock.now();
  }

  /** Waits for one request. A client of 0.14.0 is not `isPatient`: its timeout could end before `STALL_MS`. */
  async next(isPatient: boolean): Promise<Outcome> {
    const progress = (): number | null => this.#kv.expiryProgress(this.#clock.now() - this.#beganAtMs);
    await poll(this.#clock, POLLING, () => progress() === null);
    const expired = progress();
    if (expired === null) return "over";

    const nowMs = this.#clock.now();
    if (this.#kv.lastApplied !== this.#applied) this.appliedAtMs = nowMs;
    if (expired !== this.#expired) this.#expiredAtMs = nowMs;
    this.#applied = this.#kv.lastApplied;
    this.#expired = expired;

    const isStalled = isPatient ? nowMs - this.appliedAtMs >= STALL_MS : this.appliedAtMs < nowMs;
    if (isStalled) return "over";
    return nowMs - this.#expiredAtMs < STALL_MS ? "progressing" : "stuck";
  }
}
