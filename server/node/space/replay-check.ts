// Warns, and holds back optional snapshots, if replaying a group's log may have lost writes. Releases 0.3.0 to 0.5.0
// could damage stored text (kvraft/store/items/damaged-text.ts), so a logged transaction that compares such text may be
// decided differently now. Only the release that wrote the log can still recover those writes, and a snapshot would
// delete the log. That release cannot read a newer cluster version either, so the leader copies its files before it
// raises the version (replay-copy.ts). The check also tells how far the replay has come.

import { visibleJson } from "../../../runtime/index.js";
import type { Group } from "../group/group.js";
import type { Loading } from "../../protocol/loading.js";
import { copyGroup, copyPathOf, type NodeDirectory } from "./replay-copy.js";

const OPENING = "acknowledged writes may be missing: the log compares";

export const isReplayWarning = (message: string): boolean => message.startsWith(OPENING);

export class ReplayCheck {
  readonly #group: Group;
  /** The bounds of the log when the node started. */
  readonly #startIndex: number;
  readonly #endIndex: number;
  #hasWarned = false;

  constructor(group: Group, node: NodeDirectory, warn: (message: string) => void) {
    const { kv, name, raft } = group;
    this.#group = group;
    this.#startIndex = raft.status().lastIncludedIndex;
    this.#endIndex = raft.status().lastIndex;
    if (kv === null) return;
    const hooks = kv.store.hooks;
    hooks.onDamagedCopy = (key) => {
      hooks.onDamagedCopy = undefined;
      if (!kv.replica.state.isServing) copyBeforeUpgrade(group, node, warn);
      if (kv.lastApplied >= this.#endIndex) return;
      this.#hasWarned = true;
      const advice =
        `A node that finds this as the leader, and then raises the cluster version, first makes such a copy, as in ${copyPathOf(node, name)}; look on each node. ` +
        `If nothing is missing, "kvraft snapshot --group ${name}" ends this warning; a store of openStore must run as a server for that`;
      warn(replayWarning(key, advice));
    };
  }

  /** How far the group has loaded the data that it started with, or null once it has all of them or has failed. */
  get loading(): Loading | null {
    const { failure, raft, service } = this.#group;
    if (failure !== null) return null;
    if (service.rsm.isRestoring) return { step: "snapshot", fraction: service.rsm.progress.restored };
    const { appliedIndex, lastIndex } = raft.status();
    const endIndex = Math.min(this.#endIndex, lastIndex);
    if (appliedIndex >= endIndex) return null;
    return { step: "log", fraction: (appliedIndex - this.#startIndex) / (endIndex - this.#startIndex) };
  }

  /** Whether a snapshot that is due must wait, because this leader may have to copy its log before it serves. */
  get mayNeedCopy(): boolean {
    return !this.#group.service.state.isServing && this.#group.isLeader;
  }

  /** Whether even a compaction for lack of space must wait, because this leader does have to copy its log. */
  get awaitsCopy(): boolean {
    return this.mayNeedCopy && this.#group.service.upgrader.insteadOfProposing !== undefined;
  }

  /** Whether optional snapshots must wait, because the replay has found such a comparison or may still find one. */
  get keepsLog(): boolean {
    const { appliedIndex, lastIndex } = this.#group.raft.status();
    return this.#hasWarned || appliedIndex < Math.min(this.#endIndex, lastIndex);
  }
}

/** Keeps this node from raising the group's cluster version until it has copied the log that it is replaying. */
function copyBeforeUpgrade(group: Group, node: NodeDirectory, warn: (message: string) => void): void {
  const { name, raft, service } = group;
  const comparisonIndex = service.lastApplied + 1;
  let hasFailed = false;
  const onFailure = (error: Error): false => {
    const what = `group ${name} does not serve until its files are copied to ${copyPathOf(node, name)}`;
    if (!hasFailed) warn(`${what}, which has failed (${error.message}); free some space, or check the disk`);
    hasFailed = true;
    return false;
  };
  service.upgrader.insteadOfProposing = async () => {
    // Another leader may have raised the version, or a snapshot may have replaced the comparison.
    const isTooLate = service.state.isServing || raft.status().lastIncludedIndex >= comparisonIndex;
    if (isTooLate || (await copyGroup(node, group).catch(onFailure))) service.upgrader.insteadOfProposing = undefined;
  };
}

export function replayWarning(key: string, advice: string): string {
  return (
    `${OPENING} the key ${visibleJson(key)} with text that a release ` +
    "from 0.3.0 to 0.5.0 seems to have damaged, so this replay may decide that and later transactions differently. " +
    "To get them back, open a copy of the old release's data directory with that release, on the version of Node that " +
    `wrote it, back it up, and restore that backup. ${advice}. ` +
    "See kvraft/docs/operate/older-data.md#transactions-that-an-upgrade-has-lost"
  );
}
