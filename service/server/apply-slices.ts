// Time slicing for the loop that applies committed entries (rsm.ts). It bounds the loop's work per turn of the event
// loop, across all entries and within each.
//
// An entry that outlasts its slice pauses, so that heartbeats, votes and disk writes go on. The state is then half
// changed, and its readers wait for `applying`. When that entry is finished, the loop lets those readers run before it
// begins the next entry, so a series of large entries cannot starve them.

import {
  Internal,
  runSlice,
  SLICE_WORK,
  TimeSlicer,
  WorkBudget,
  type Clock,
  type Runtime,
  type Steps,
} from "../../runtime/index.js";
import type { ReplicatedLog } from "../../consensus/index.js";
import { StoppedError } from "../errors.js";
import { HeapGuard } from "./heap-guard.js";

/** The loop has a backlog once it has used up its slices for this long. */
const BACKLOG_MS = 200;
/** A slice also ends after this time. The same work can take many times as long while V8 is marking a large heap. */
const MAX_SLICE_MS = 20;
/** The units of work between two readings of the clock. */
const CLOCK_CHECK_WORK = 512;

export class ApplySlices {
  /**
   * Resolves when the entry that has paused is applied, and rejects if the server stops first. Null between two
   * entries.
   */
  applying: Promise<void> | null = null;
  /** Checks for a lack of heap before each entry, and whenever an entry resumes. */
  readonly heapGuard: HeapGuard;
  readonly #slicer: TimeSlicer;
  readonly #status: ReplicatedLog["status"];
  readonly #clock: Clock;
  /** The time of the first pause since the loop last had nothing to apply. Infinity if it has not paused since. */
  #busySinceMs = Infinity;

  constructor(runtime: Runtime, status: ReplicatedLog["status"], logBytes: () => number) {
    const { clock } = runtime;
    this.#status = status;
    this.#clock = clock;
    this.heapGuard = new HeapGuard(runtime, status, logBytes);
    this.heapGuard.beginLoad(0);

    // Tests in the simulator may set smaller slices and longer pauses, so that small entries pause too.
    const applySlice = runtime[Internal.applySlice] ?? { work: SLICE_WORK, pauseMs: 0 };
    this.#slicer = new TimeSlicer(applySlice.work, (run) => {
      const timer = clock.setTimeout(run, applySlice.pauseMs);
      return () => clock.clearTimeout(timer);
    });
  }

  /** Whether the next entry must wait for `pause`. */
  get isSpent(): boolean {
    return this.#slicer.isSpent;
  }

  /**
   * Whether the loop has been behind the commit index for a while. A read barrier waits for the loop, so it is slow
   * too.
   */
  get isBacklogged(): boolean {
    return this.#busySinceMs !== Infinity && this.#clock.now() - this.#busySinceMs >= BACKLOG_MS;
  }

  /**
   * Ends the backlog if the loop has caught up. Call it whenever applyCh has no further entry ready. That alone proves
   * nothing, because applyCh also yields to the event loop.
   *
   * `lastApplied` is the loop's own position. The log's `appliedIndex` can be higher, because it also covers entries
   * that the loop never sees, such as no-ops.
   */
  onRunEnded(lastApplied: number): void {
    if (this.#busySinceMs === Infinity) return;
    const { appliedIndex, commitIndex } = this.#status();
    if (Math.max(lastApplied, appliedIndex) >= commitIndex) this.#busySinceMs = Infinity;
  }

  /** Resolves in the next turn. @throws StoppedError */
  async pause(): Promise<void> {
    this.#busySinceMs = Math.min(this.#busySinceMs, this.#clock.now());
    await new Promise<void>((resolve) => this.#slicer.defer(resolve));
    if (this.#status().killed) throw new StoppedError("this server was stopped");
  }

  /**
   * Applies an entry, which `steps` does. It calls `onApplied` synchronously after the entry's last change, before any
   * other code can run. Returns a promise only if the entry has paused.
   */
  run<R>(steps: Steps<R>, onApplied: (result: R) => void): Promise<void> | undefined {
    this.heapGuard.check();
    const first = this.#continueEntry(steps);
    if (first.done === true) {
      // Renew the budget once half of it is spent, so that a steady load of small entries never has to wait for that.
      if (this.#slicer.spent >= this.#slicer.left) this.#renewInNextTurn();
      onApplied(first.value);
      return undefined;
    }

    this.applying = this.#resume(steps, onApplied);
    return this.applying;
  }

  async #resume<R>(steps: Steps<R>, onApplied: (result: R) => void): Promise<void> {
    for (;;) {
      await this.pause();
      this.heapGuard.check();
      const next = this.#continueEntry(steps);
      if (next.done !== true) continue;

      this.applying = null;
      // The rest of this turn belongs to the readers that have waited.
      this.#slicer.spend(this.#slicer.left);
      this.#renewInNextTurn();
      return onApplied(next.value);
    }
  }

  /** The slicer renews its budget at the start of each turn, but schedules a turn only if a job is waiting. */
  #renewInNextTurn(): void {
    this.#slicer.defer(doNothing);
  }

  /**
   * Continues an entry until it ends or the slice is used up. To read the clock now and then, it divides the slice into
   * small parts, each with a budget of its own. A part costs the slice its work or its duration, whichever is more.
   * Under the simulator's clock the duration is 0, so tests stay deterministic.
   */
  #continueEntry<R>(steps: Steps<R>): IteratorResult<void, R> {
    for (;;) {
      const part = new WorkBudget(Math.min(this.#slicer.left, CLOCK_CHECK_WORK));
      const begunMs = this.#clock.now();
      const next = runSlice(steps, part);
      const timeAsWork = Math.floor(((this.#clock.now() - begunMs) / MAX_SLICE_MS) * SLICE_WORK);
      this.#slicer.spend(Math.max(part.spent, timeAsWork));
      if (next.done === true || this.#slicer.isSpent) return next;

      // An entry that yields before its part is used up asks for a pause of its own accord.
      if (!part.isSpent) return next;
    }
  }

  /** Cancels the timer. */
  stop(): void {
    this.#slicer.clear();
  }
}

function doNothing(): void {}
