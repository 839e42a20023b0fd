// Warns, and holds back optional snapshots, if replaying a group's log may have lost writes. Releases 0.3.0 to 0.5.0
// could damage stored text (kvraft/store/items/damaged-text.ts), so a logged transaction that compares such text may be
// decided differently now. Only the release that wrote the log can still recover those writes, and a snapshot would
// delete the log.

import { Internal } from "../../runtime/index.js";
import type { Group } from "../group/group.js";

const OPENING = "acknowledged writes may be missing: the log compares";

export const isReplayWarning = (message: string): boolean => message.startsWith(OPENING);

export class ReplayCheck {
  readonly #group: Group;
  /** The end of the log when the node started. */
  readonly #endIndex: number;
  #hasWarned = false;

  constructor(group: Group, warn: (message: string) => void) {
    const { kv, name, raft } = group;
    this.#group = group;
    this.#endIndex = raft.status().lastIndex;
    if (kv === null) return;
    const hooks = kv.store[Internal.hooks];
    hooks.onDamagedCopy = (key) => {
      hooks.onDamagedCopy = undefined;
      if (kv.lastApplied >= this.#endIndex) return;
      this.#hasWarned = true;
      const ending = `If nothing is missing, "kvraft snapshot --group ${name}" ends this warning, and the way back; a store of openStore must run as a server for that`;
      warn(replayWarning(key, ending));
    };
  }

  /** Whether optional snapshots must wait, because the replay has found such a comparison or may still find one. */
  get keepsLog(): boolean {
    const { appliedIndex, lastIndex } = this.#group.raft.status();
    return this.#hasWarned || appliedIndex < Math.min(this.#endIndex, lastIndex);
  }
}

export function replayWarning(key: string, advice: string): string {
  return (
    `${OPENING} the key ${JSON.stringify(key)} with text that a release ` +
    "from 0.3.0 to 0.5.0 seems to have damaged, so this replay may decide that and later transactions differently. " +
    "To get them back, stop, copy the data directory, open the copy with the old release on the version of Node that " +
    `wrote it, back it up, and restore that backup. ${advice}. ` +
    "See kvraft/docs/operate/upgrades.md#transactions-that-an-upgrade-has-lost"
  );
}
