import { onAbort, type Clock, type Disk, type TimerHandle } from "../../runtime/index.js";

const SAMPLE_MS = 2000;

/** Samples the free space of a node's disk. An idle node writes nothing, so no failed write would show that its disk is full. */
export class FreeSpace {
  /** The last sample, or undefined if there is none or the disk has no fixed size. */
  bytes: number | undefined;

  /** Takes samples until `signal` is aborted. */
  watch(disk: Disk, directory: string, clock: Clock, signal: AbortSignal): void {
    let timer: TimerHandle | undefined;
    const sample = async (): Promise<void> => {
      const bytes = await disk.freeBytes?.(directory).catch(() => undefined);
      this.bytes = Number.isFinite(bytes) ? bytes : undefined;
      if (!signal.aborted) timer = clock.setTimeout(() => void sample(), SAMPLE_MS);
    };
    onAbort(signal, () => {
      if (timer !== undefined) clock.clearTimeout(timer);
    });
    void sample();
  }
}
