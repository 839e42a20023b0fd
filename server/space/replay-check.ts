// Warns, and holds back optional snapshots, if replaying a group's log may have lost writes. Releases 0.3.0 to 0.5.0
// could damage stored text (kvraft/store/items/damaged-text.ts), so a logged transaction that compares such text may be
// decided differently now. Only the release that wrote the log can still recover those writes, and a snapshot would
// delete the log. It also tells how far the replay has come.

import { visibleJson } from "../../runtime/index.js";
import type { Group } from "../group/group.js";
import type { Loading } from "../protocol/loading.js";

const OPENING = "acknowledged writes may be missing: the log compares";

export const isReplayWarning = (message: string): boolean => message.startsWith(OPENING);

export class ReplayCheck {
  readonly #group: Group;
  /** The bounds of the log when the node started. */
  readonly #startIndex: number;
  readonly #endIndex: number;
  #hasWarned = false;

  constructor(group: Group, warn: (message: string) => void) {
    const { kv, name, raft } = group;
    this.#group = group;
    this.#startIndex = raft.status().lastIncludedIndex;
    this.#endIndex = raft.status().lastIndex;
    if (kv === null) return;
    const hooks = kv.store.hooks;
    hooks.onDamagedCopy = (key) => {
      hooks.onDamagedCopy = undefined;
      if (kv.lastApplied >= this.#endIndex) return;
      this.#hasWarned = true;
      const ending = `If nothing is missing, "kvraft snapshot --group ${name}" ends this warning, and the way back; a store of openStore must run as a server for that`;
      warn(replayWarning(key, ending));
    };
  }

  /** How far the group has loaded the data that it started with, or null once it has all of them or has failed. */
  get loading(): Loading | null {
    const { failure, raft, service } = this.#group;
    if (failure !== null) return null;
    if (service.isRestoring) return { step: "snapshot", fraction: service.progress.restored };
    const { appliedIndex, lastIndex } = raft.status();
    const endIndex = Math.min(this.#endIndex, lastIndex);
    if (appliedIndex >= endIndex) return null;
    return { step: "log", fraction: (appliedIndex - this.#startIndex) / (endIndex - this.#startIndex) };
  }

  /** Whether optional snapshots must wait, because the replay has found such a comparison or may still find one. */
  get keepsLog(): boolean {
    const { appliedIndex, lastIndex } = this.#group.raft.status();
    return this.#hasWarned || appliedIndex < Math.min(this.#endIndex, lastIndex);
  }
}

export function replayWarning(key: string, advice: string): string {
  return (
    `${OPENING} the key ${visibleJson(key)} with text that a release ` +
    "from 0.3.0 to 0.5.0 seems to have damaged, so this replay may decide that and later transactions differently. " +
    "To get them back, stop, copy the data directory, open the copy with the old release on the version of Node that " +
    `wrote it, back it up, and restore that backup. ${advice}. ` +
    "See kvraft/docs/operate/older-data.md#transactions-that-an-upgrade-has-lost"
  );
}
