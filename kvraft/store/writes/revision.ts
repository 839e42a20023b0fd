// The store's revision, and the changes that the current command has made to reach it.
//
// The *revision* counts the commands that have changed a key. A command's first change opens the next revision, and all
// its changes share that number. With each change, the key's previous state goes into the *undo log*:
//
//     no changes --- record ---> open, at number + 1 --- end -------> the undo log joins the history
//                                                    --- roll back -> the keys and the number are as they were
//
// So a command that changes nothing, or is refused, uses up no revision. Only an expiry makes several, one for
// each lease that has keys.

import type { Steps } from "../../../runtime/index.js";
import { pastOf, WHOLE_VALUE } from "../history/change-log.js";
import { removalOf, type UndoEntry } from "../history/changeset.js";
import type { RemovedItems } from "../item-map.js";
import type { Item } from "../items/items.js";
import type { Keyspace } from "../keyspace.js";
import type { WriteContext } from "../refusals.js";

export interface RevisionListener {
  /** Called when a lazy delete has left items for `Keyspace.collect`. */
  onGarbage(): void;
  /**
   * Called with the undo log of each revision, which the listener must empty. If the listener has more work to do,
   * it returns a generator, which must run to its end before the next change.
   */
  onRevision(undoLog: UndoEntry[], context: WriteContext): Steps | undefined;
}

export class Revision {
  readonly #keys: Keyspace;
  readonly #listener: RevisionListener;
  #number: number;
  /** Invariant: a revision is open exactly while this has entries. */
  readonly #undoLog: UndoEntry[] = [];

  constructor(keys: Keyspace, number: number, listener: RevisionListener) {
    this.#keys = keys;
    this.#number = number;
    this.#listener = listener;
  }

  /** The open revision, or else the last one. */
  get number(): number {
    return this.#number;
  }

  get undoLogLength(): number {
    return this.#undoLog.length;
  }

  /** To etcd's clients an empty store is at revision 1, because revision 0 means "absent" to them. */
  skipZero(): void {
    this.#number ||= 1;
  }

  /**
   * Call this before a key changes. `before` is its item, or null if the key is new. With `textLength`, the undo log
   * keeps only that length in place of the old text. That is enough for the history, but cannot be rolled back.
   */
  record(key: string, before: Item | null, textLength = WHOLE_VALUE): void {
    this.#open();
    this.#undoLog.push(pastOf(this.#number, key, before, textLength));
  }

  /** Call this after a lazy delete. It takes one entry of the undo log, whatever the number of its items. */
  recordLazyDelete(removed: RemovedItems): void {
    this.#open();
    this.#undoLog.push(removalOf(removed));
    this.#listener.onGarbage();
  }

  #open(): void {
    if (this.#undoLog.length === 0) this.#number++;
  }

  /** Ends the open revision, if there is one. The caller must run the returned steps. */
  end(context: WriteContext): Steps | undefined {
    return this.#undoLog.length > 0 ? this.#listener.onRevision(this.#undoLog, context) : undefined;
  }

  /** Returns a function that undoes the current command. Call this before the command's first change. */
  prepareRollBack(context: WriteContext): () => Steps {
    const { deletedVersion } = this.#keys;
    const number = this.#number;
    return () => this.#rollBack(deletedVersion, number, context);
  }

  *#rollBack(deletedVersion: number, number: number, context: WriteContext): Steps {
    yield* this.#keys.rollBack(this.#undoLog.splice(0), context.rules);
    this.#keys.deletedVersion = deletedVersion;
    this.#number = number;
  }
}
