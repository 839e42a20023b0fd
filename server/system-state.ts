// The state machine of the system group: the users, and the members that the cluster should have.

import { decode, encode } from "../runtime/index.js";
import type { DesiredMembers } from "../consensus/index.js";
import { UserStore, type UserCommand } from "./users.js";

/** The desired members, as the system group stores them. */
export interface Target extends DesiredMembers {
  /** The ids that were removed most recently, which tell a repeated removal from a mistyped id. */
  readonly removed: readonly number[];
}

/** The kinds 1 and 2 change users. */
const SET_TARGET = 3;

/** Sets the target if its generation is the next one. Only cluster version 2 has this command, and its layout must not change. */
export type TargetCommand = readonly [kind: typeof SET_TARGET, target: Target];

export const setTarget = (target: Target): TargetCommand => [SET_TARGET, target];

export class SystemState extends UserStore {
  /** Called after the target has changed, while the log entry is still being applied. */
  onTarget: () => void = () => {};
  #target: Target | null = null;

  /** The desired members, or null if the members have never been changed. */
  get target(): Target | null {
    return this.#target;
  }

  /** Drops the target, whose nodes mean nothing to a restored cluster. */
  forgetMembers(): void {
    this.#target = null;
  }

  /** A target is set by compare-and-swap, so that concurrent commands cannot undo each other. Returns false if it was not set. */
  override apply(command: UserCommand | TargetCommand): boolean {
    if (command[0] !== SET_TARGET) return super.apply(command);
    if (command[1].generation !== (this.#target?.generation ?? 0) + 1) return false;
    this.#target = command[1];
    this.onTarget();
    return true;
  }

  /** The target is a second chunk. Without one, the snapshot is that of cluster version 1. */
  override snapshot(): Uint8Array[] {
    return this.#target === null ? super.snapshot() : [...super.snapshot(), encode(this.#target)];
  }

  override restore(chunks: Iterable<Uint8Array>): void {
    const [users, target] = [...chunks];
    super.restore(users === undefined ? [] : [users]);
    this.#target = target === undefined ? null : (decode(target) as Target);
    this.onTarget();
  }
}
