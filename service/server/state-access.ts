// How code outside the apply loop reads a replica's state. The state is half changed while a large entry is applied
// over several event-loop turns, empty while a snapshot is restored, and wrong while a diverged replica is rebuilt. A
// short read waits with `whenReadable`. A long read then calls `freeze`.

export interface Frozen<T> {
  readonly view: T;
  /**
   * Aborts when an installed snapshot or a rebuild begins to replace the state. The reader must then drop the view,
   * because it may be wrong, and because the heap may not hold two whole states.
   */
  readonly signal: AbortSignal;
}

/** Hooks with which a reader can cut its wait short, because it has a caller to answer. */
export interface WaitHooks<T> {
  /** Called before each wait. Any result but null is returned in place of the read's. */
  readonly refuse?: () => T | Promise<T> | null;
  /**
   * Replaces the default wait, which has no timeout. The promise must resolve when the state has become readable, and
   * reject after a timeout. If the function returns undefined, the default wait is used.
   */
  readonly timed?: () => Promise<void> | undefined;
  /** Converts the error of a wait, such as StoppedError, to a result. Without it, the read rejects. */
  readonly onError?: (error: unknown) => T;
}

const IN_BACKGROUND: WaitHooks<void> = { onError: () => {} };

export type ReadableState = Pick<StateAccess, "isReadable" | "whenReadable" | "freeze">;

export class StateAccess {
  readonly #changeInProgress: () => Promise<void> | null;
  readonly #divergenceListeners = new Set<() => void>();
  /** Aborts the signals of all views that `freeze` has returned. */
  #views: AbortController | undefined;

  /**
   * While an entry, a restore or a rebuild is changing the state, `changeInProgress` returns a promise that resolves
   * when that change has finished. At other times it returns null.
   */
  constructor(changeInProgress: () => Promise<void> | null) {
    this.#changeInProgress = changeInProgress;
  }

  get isReadable(): boolean {
    return this.#changeInProgress() === null;
  }

  /**
   * Calls `read` as soon as the state is readable, or never if the server stops first. It takes a callback, because the
   * next change could begin before the caller of an `await` resumes. If the state is readable now, it creates no
   * promise.
   */
  whenReadable(read: () => void): void;
  whenReadable<T>(read: () => T | Promise<T>, hooks: WaitHooks<T>): T | Promise<T>;
  whenReadable(read: () => unknown, hooks: WaitHooks<unknown> = IN_BACKGROUND): unknown {
    const change = this.#changeInProgress();
    if (change === null) return read();

    const refusal = hooks.refuse?.() ?? null;
    if (refusal !== null) return refusal;

    const wait = hooks.timed?.() ?? change;
    const retry = (): unknown => this.whenReadable(read, hooks);
    return wait.then(retry, hooks.onError);
  }

  /**
   * Begins a long read. The state must be readable, and `capture` must return a view that later entries do not change.
   */
  freeze<T>(capture: () => T): Frozen<T> {
    this.#views ??= new AbortController();
    return { view: capture(), signal: this.#views.signal };
  }

  /**
   * Calls `listener` when the state turns out to be wrong, just before its views end. A watch needs this: it
   * continues after a snapshot is installed, but must be cancelled if what it has reported may be wrong. Returns a
   * function that removes the listener.
   */
  onDiverged(listener: () => void): () => void {
    this.#divergenceListeners.add(listener);
    return () => void this.#divergenceListeners.delete(listener);
  }

  reportDivergence(): void {
    for (const listener of this.#divergenceListeners) listener();
  }

  /** Aborts the signal of each view that `freeze` has returned so far. */
  endViews(): void {
    this.#views?.abort();
    this.#views = undefined;
  }
}
