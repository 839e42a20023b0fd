// How code outside the apply loop reads a replica's state. The state is half changed while an entry has paused, empty during a
// restore, and wrong until a rebuild has ended. A short read waits with `whenReadable`. A long read then calls `freeze`.

export interface Frozen<T> {
  readonly view: T;
  /**
   * Aborts when an installed snapshot or a rebuild begins to replace the state. The reader must then drop the view, because it
   * may be wrong, and because the heap may not hold two whole states.
   */
  readonly signal: AbortSignal;
}

export type ReadableState = Pick<StateAccess, "isReadable" | "whenReadable" | "freeze">;

export class StateAccess {
  readonly #change: () => Promise<void> | null;
  #views: AbortController | undefined;

  /** `change` returns the end of the entry, restore or rebuild in progress, or null if there is none. */
  constructor(change: () => Promise<void> | null) {
    this.#change = change;
  }

  get isReadable(): boolean {
    return this.#change() === null;
  }

  /**
   * Calls `read` as soon as the state is readable, or never if the server stops first. It takes a callback, because the next change
   * could begin before the caller of an `await` resumes.
   */
  whenReadable(read: () => void): void {
    const change = this.#change();
    if (change === null) return read();
    const retry = (): void => this.whenReadable(read);
    change.then(retry, () => {});
  }

  /** Begins a long read. The state must be readable, and `capture` must return a view that later entries do not change. */
  freeze<T>(capture: () => T): Frozen<T> {
    this.#views ??= new AbortController();
    return { view: capture(), signal: this.#views.signal };
  }

  endViews(): void {
    this.#views?.abort();
    this.#views = undefined;
  }
}
