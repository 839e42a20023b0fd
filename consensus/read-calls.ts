// The pending `readBarrier` calls of one server: ReadIndex (dissertation §6.4), which lets a Get bypass the log.
// A call waits twice. First the core confirms that this server still leads, and names its commit index, the "read
// index". Then the service must apply the log up to that index. After that, the caller may read the state.
//
// service/server/queries.ts waits for the call, through `Rsm.read` and the driver. The core's part is in core/reads.ts
// and core/leader-reads.ts.

import type { Clock } from "../runtime/index.js";
import type { ApplyChannel } from "./apply-channel.js";
import { Pending, type OpenCall } from "./pending.js";

/** Pending readBarrier calls (ReadIndex). The core confirms leadership, then the service must apply the read index. */
export class ReadCalls extends Pending<void> {
  readonly #channel: ApplyChannel;
  /** Confirmed reads that wait for the service to apply their read index, in ascending order of that index. */
  readonly #waits: { read: number; index: number }[] = [];
  /** The ids of the reads from `openLeadershipCheck`, which skip the second wait. */
  readonly #leadershipChecks = new Set<number>();

  constructor(clock: Clock, channel: ApplyChannel) {
    super(clock, "read barrier", { mayStillHappen: false });
    this.#channel = channel;
    // Keep this callback in a field. V8 would allocate a function that is written inline here in its old generation,
    // where it would keep a stopped server in memory until the next major garbage collection.
    channel.onApplied = this.#resolveApplied;
  }

  /** Opens a read that resolves once leadership is confirmed, without waiting for the service to apply anything. */
  openLeadershipCheck(): OpenCall<void> {
    const call = this.open({});
    const forget = (): void => void this.#leadershipChecks.delete(call.id);
    this.#leadershipChecks.add(call.id);
    call.promise.then(forget, forget);
    return call;
  }

  /** Resolves `reads` as soon as entry `index` is applied. */
  confirm(reads: readonly number[], index: number): void {
    for (const read of reads) {
      if (index <= this.#channel.appliedIndex || this.#leadershipChecks.has(read)) {
        this.resolve(read, undefined);
      } else {
        this.#waits.push({ read, index });
      }
    }
  }

  /** Resolves the confirmed reads whose read index has been applied. */
  readonly #resolveApplied = (): void => {
    const waits = this.#waits;
    if (waits.length === 0) return;
    const applied = this.#channel.appliedIndex;

    let count = 0;
    for (const wait of waits) {
      if (wait.index > applied) break;
      count++;
    }
    for (const { read } of waits.splice(0, count)) this.resolve(read, undefined);
  };
}
