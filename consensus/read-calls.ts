// The pending `readBarrier` calls of one server: ReadIndex (dissertation §6.4), which lets a Get bypass the log.
// A call from service/server/queries.ts waits twice. First the core confirms that this server still leads, and names
// the commit index (core/reads.ts, core/leader-reads.ts). Then the service must apply the log up to that index. After
// that, the Get returns to queries.ts, which reads the state in kvraft/store/kv-store.ts.

import type { Clock } from "../runtime/index.js";
import type { ApplyChannel } from "./apply-channel.js";
import { Pending } from "./pending.js";

/** Pending readBarrier calls (ReadIndex). The core confirms leadership, then the service must apply the read index. */
export class ReadCalls extends Pending<void> {
  readonly #channel: ApplyChannel;
  /** Confirmed reads that wait for the service to apply their read index, in ascending order of that index. */
  readonly #waits: { read: number; index: number }[] = [];
  /** The ids of the reads from `openLeadershipCheck`. */
  readonly #unapplied = new Set<number>();

  constructor(clock: Clock, channel: ApplyChannel) {
    super(clock, "read barrier", { mayStillHappen: false });
    this.#channel = channel;
    // V8 allocates a function literal that is assigned directly to another object's property in the old generation.
    // There it would retain the whole server until a major collection, so the callback is a class field instead.
    channel.onApplied = this.#release;
  }

  /** Opens a read that resolves once leadership is confirmed, without waiting for the service to apply anything. */
  openLeadershipCheck(): ReturnType<Pending<void>["open"]> {
    const call = this.open({});
    const forget = (): void => void this.#unapplied.delete(call.id);
    this.#unapplied.add(call.id);
    call.promise.then(forget, forget);
    return call;
  }

  /** Resolves `reads` as soon as entry `index` is applied. */
  confirm(reads: readonly number[], index: number): void {
    for (const read of reads) {
      if (index <= this.#channel.appliedIndex || this.#unapplied.has(read)) {
        this.resolve(read, undefined);
      } else {
        this.#waits.push({ read, index });
      }
    }
  }

  readonly #release = (): void => {
    const waits = this.#waits;
    if (waits.length === 0) return;
    const applied = this.#channel.appliedIndex;
    let count = 0;
    while (count < waits.length && (waits[count] as { index: number }).index <= applied) count++;
    for (const { read } of waits.splice(0, count)) this.resolve(read, undefined);
  };
}
