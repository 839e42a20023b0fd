// The record of what a fleet's programs have written to one store, against which their reads are checked. Each key has
// one writer, which appends the numbers 0, 1, 2 and so on, one at a time. So any value shows which writes the store
// has, and in which order.

/** One append. */
export interface Write {
  readonly key: string;
  readonly text: string;
  /** The time of the acknowledgement, or null while there is none. */
  acknowledgedAtMs: number | null;
  /** Whether a restore may have undone the write. */
  mayBeUndone: boolean;
}

export class Ledger {
  readonly #writes = new Map<string, Write[]>();
  /** The highest fencing token that a program has got. */
  highestToken = 0;
  /** All fencing tokens of the store's lock that programs have got. */
  readonly tokens = new Set<number>();

  get keys(): string[] {
    return [...this.#writes.keys()];
  }

  /** The number of appends that have failed, or were still waiting when the run ended. */
  get unacknowledged(): number {
    return [...this.#writes.values()].flat().filter(({ acknowledgedAtMs }) => acknowledgedAtMs === null).length;
  }

  /** Records that the next append to `key` is about to be sent. */
  begin(key: string): Write {
    const writes = this.#writes.get(key) ?? [];
    const write = { key, text: `${writes.length} `, acknowledgedAtMs: null, mayBeUndone: false };
    this.#writes.set(key, writes);
    writes.push(write);
    return write;
  }

  /**
   * Records that keys are restored from a backup that began at this time. Only the writes before it are certain to
   * survive.
   */
  restore(backupAtMs: number, isRestored: (key: string) => boolean = () => true): void {
    for (const write of [...this.#writes.values()].flat().filter(({ key }) => isRestored(key))) {
      write.mayBeUndone ||= (write.acknowledgedAtMs ?? Infinity) >= backupAtMs;
    }
  }

  /** Returns what is wrong with a value that a read has returned, or null. The read began at `readAtMs`. */
  problemOf(key: string, value: string, readAtMs: number): string | null {
    const writes = this.#writes.get(key) ?? [];
    const found = value.split(" ").slice(0, -1).map(Number);
    const stray = found.find((number, i) => !(number < writes.length && number > (found[i - 1] ?? -1)));
    if (stray !== undefined) return `${key} is "${value}", in which ${stray} is repeated, out of order or invented`;
    const missing = writes.findIndex(
      (write, i) => !write.mayBeUndone && (write.acknowledgedAtMs ?? Infinity) < readAtMs && !found.includes(i),
    );
    return missing < 0 ? null : `${key} is "${value}", although the append of ${missing} was acknowledged`;
  }
}
