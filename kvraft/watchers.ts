import type { Answer, ChangesResult } from "./commands.js";
import { changesIn, type Now, type Past } from "./history.js";
import type { UnknownRevision } from "./items.js";

interface Watcher {
  readonly from: number;
  readonly resolve: (answer: Answer | Promise<Answer>) => void;
  /** It has waited since before the last round. */
  isOld: boolean;
}

/** Questions that wait for changes to keys with a prefix. No part of the replicated state: each server has its own. */
export class Watchers {
  /** By prefix. */
  readonly #watchers = new Map<string, Set<Watcher>>();
  /** How many prefixes have this length: a change looks for its watchers by the beginnings of its key. */
  readonly #lengths = new Map<number, number>();
  #size = 0;
  /** Told when somebody waits, and nobody did before. */
  onFirst: () => void = () => {};

  get size(): number {
    return this.#size;
  }

  wait(prefix: string, from: number): Promise<Answer> {
    return new Promise((resolve) => {
      let group = this.#watchers.get(prefix);
      if (group === undefined) {
        this.#watchers.set(prefix, (group = new Set()));
        this.#lengths.set(prefix.length, (this.#lengths.get(prefix.length) ?? 0) + 1);
      }
      group.add({ from, resolve, isOld: false });
      if (++this.#size === 1) this.onFirst();
    });
  }

  /** One command has changed this; `backwards` has the newest first. `next` is the revision after it. */
  tell(backwards: readonly Past[], next: number, now: Now, unknown: UnknownRevision = 0): void {
    const prefixes = new Set<string>();
    for (const { key } of backwards) {
      for (const length of this.#lengths.keys()) if (length <= key.length) prefixes.add(key.slice(0, length));
    }
    for (const prefix of prefixes) {
      if (!this.#watchers.has(prefix)) continue;
      const changes = changesIn(backwards, prefix, now, unknown);
      if (changes.length > 0) this.#answer(prefix, [next, changes], ({ from }) => from < next);
    }
  }

  /** Call it now and then: a watcher that has waited since before the last time hears that nothing has happened. */
  turn(next: number): void {
    for (const [prefix, group] of this.#watchers) {
      this.#answer(prefix, [next, []], ({ isOld }) => isOld);
      for (const watcher of group) watcher.isOld = true;
    }
  }

  /** Tells every watcher that nothing has changed before revision `next`, so that it polls again. */
  releaseAll(next: number): void {
    for (const prefix of this.#watchers.keys()) this.#answer(prefix, [next, []], () => true);
  }

  /** The state was replaced by a later one. */
  askAgain(ask: (prefix: string, from: number) => Answer | Promise<Answer>): void {
    const all = [...this.#watchers];
    this.#watchers.clear();
    this.#lengths.clear();
    this.#size = 0;
    for (const [prefix, group] of all) for (const { from, resolve } of group) resolve(ask(prefix, from));
  }

  #answer(prefix: string, answer: ChangesResult, isMeant: (watcher: Watcher) => boolean): void {
    const group = this.#watchers.get(prefix) as Set<Watcher>;
    for (const watcher of group) {
      if (!isMeant(watcher)) continue;
      group.delete(watcher);
      this.#size--;
      watcher.resolve(answer);
    }
    if (group.size > 0) return;
    this.#watchers.delete(prefix);
    const count = (this.#lengths.get(prefix.length) as number) - 1;
    if (count > 0) this.#lengths.set(prefix.length, count);
    else this.#lengths.delete(prefix.length);
  }
}
