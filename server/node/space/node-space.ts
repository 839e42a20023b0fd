// Connects a node's groups to the parts of this folder, which keep room on the disk and free that of deleted data.

import { poll, type CallOptions, type Disk, type Runtime } from "../../../runtime/index.js";
import { isOutOfInodes, isRealDisk, NO_INODES } from "../../../storage/index.js";
import { reportTo, type Logger } from "../../../transport/index.js";
import type { ResolvedNode } from "../../config/config.js";
import type { Loading } from "../../protocol/loading.js";
import type { NodeFiles } from "../files/node-files.js";
import type { Group } from "../group/group.js";
import type { Peers } from "../peers/peers.js";
import { SpaceGate } from "./gate.js";
import { GroupSpace, liveBytesOf } from "./group-space.js";
import type { SpaceKeeper } from "./keeper.js";
import { KeptFiles } from "./kept-files.js";
import { MemoryRelease } from "./memory-release.js";
import { ReplayCheck } from "./replay-check.js";
import { SnapshotPlanner } from "./snapshot-planner.js";

const FREE_SPACE_INTERVAL_MS = 2000;

export interface NodeSpaceOptions {
  readonly config: ResolvedNode;
  readonly files: NodeFiles;
  readonly peers: () => Peers;
  /** The plain disk, below the layers of `files`. */
  readonly disk: Disk;
  readonly runtime: Runtime;
  readonly logger: Logger;
}

export class NodeSpace {
  /** Refuses writes for which there is no room. */
  readonly gate: SpaceGate;
  /** Fills the reserve, and frees space when that fails. */
  readonly keeper: SpaceKeeper;
  /** The last sample of the free space, or undefined if there is none or the disk has no fixed size. */
  freeBytes: number | undefined;
  isOutOfInodes = false;
  readonly #options: NodeSpaceOptions;
  readonly #groups: Group[] = [];
  readonly #planners: SnapshotPlanner[] = [];
  readonly #closed = new AbortController();
  readonly #memoryRelease: MemoryRelease;

  constructor(options: NodeSpaceOptions) {
    const { config, files, logger, peers, runtime } = options;
    const { reserve, watch } = files;
    const dir = reserve.directory;
    this.#options = options;
    this.#memoryRelease = new MemoryRelease(runtime);
    this.gate = new SpaceGate({ reserve, dir, myid: config.myid, peers, clock: runtime.clock, logger });
    this.keeper = this.gate.keeper;

    // Track the old files that repairs set aside in the node's own directory. `adopt` does so for each group's.
    this.keeper.keptFiles.push(new KeptFiles({ dir, disk: watch.disk, clock: runtime.clock, logger }));
  }

  /**
   * Registers a group that has started, and returns it. The node then keeps space for the group's snapshots, and frees
   * the space of the data that the group deletes. With `takesEarlySnapshots`, a key/value group may take a snapshot
   * before its log has reached `maxRaftState` (snapshot-rules.ts).
   */
  adopt(group: Group, takesSnapshots: boolean, takesEarlySnapshots: boolean): Group {
    const { config, disk, files, logger, runtime } = this.#options;
    const { clock } = runtime;
    const storage = files.storageOf(group.name) ?? undefined;
    const node = { path: files.identity.directory, myid: config.myid, disk };
    const checkReplay = (): ReplayCheck => new ReplayCheck(group, node, (message) => files.warn(message));

    // The keeper reserves space for the group's next snapshot. A node without persistence has no `storage`.
    const groupSpace = storage && new GroupSpace(group, storage.durable, takesSnapshots, clock, logger, checkReplay());
    this.#groups.push(group);
    const { keeper } = this;
    if (groupSpace !== undefined) keeper.groups.push(groupSpace);

    // A key/value group gets a planner, which takes the snapshots that free the space of deleted data.
    if (group.kv !== null) {
      const planner = new SnapshotPlanner({
        group,
        kv: group.kv,
        files: groupSpace,
        keeper,
        takesSnapshots,
        takesEarlySnapshots,
        runtime,
        signal: this.#closed.signal,
        report: reportTo({ logger, group: group.name }, "an optional snapshot has failed"),
      });
      if (takesEarlySnapshots) group.onWrite = planner.onWrite;
      this.#planners.push(planner);
    }

    // Track the files that repairs set aside in the group's directory.
    if (storage === undefined) return group;
    const replica = { group, storage: storage.durable };
    keeper.keptFiles.push(new KeptFiles({ dir: storage.dir, disk: files.reserve.disk, replica, clock, logger }));
    return group;
  }

  /**
   * How far the first group has loaded its data after the start, or null if it is not loading. This serves the
   * embedded store of `openStore`, which has only that group.
   */
  get loading(): Loading | null {
    const firstGroup = this.keeper.groups[0];
    return firstGroup === undefined ? null : firstGroup.replay.loading;
  }

  /** Whether a group has replayed a long log at the start, and has yet to write the snapshot that replaces that log. */
  get owesSnapshot(): boolean {
    return this.#planners.some(({ owesSnapshot }) => owesSnapshot);
  }

  /** Frees the memory and the disk space of deleted data. Call it periodically. @throws what a snapshot throws */
  async shrink(signal: AbortSignal): Promise<void> {
    this.#memoryRelease.check(this.#groups.reduce((sum, group) => sum + liveBytesOf(group), 0));
    for (const planner of this.#planners) planner.snapshotEarlyIfDue();
    // A node that is short of space replaces its logs anyway, in the order that frees the most.
    for (const planner of this.#planners) if (this.keeper.state === "ok") await planner.shrinkIfOversized(signal);
  }

  /**
   * Polls the free space and the files that repairs have kept. An idle node writes nothing, so no failed write would
   * show that its disk is full. An operator may delete kept files at any time.
   */
  sampleFreeSpace(signal: AbortSignal): Promise<unknown> {
    const { disk, files, runtime } = this.#options;
    return poll(runtime.clock, { intervalMs: FREE_SPACE_INTERVAL_MS, signal }, async () => {
      const bytes = await files.reserve.disk.freeBytes?.(files.identity.directory).catch(() => undefined);
      this.freeBytes = Number.isFinite(bytes) ? bytes : undefined;
      if (isRealDisk(disk)) await this.#checkInodes();
      for (const kept of this.keeper.keptFiles) if (!signal.aborted) await kept.survey();
    });
  }

  async #checkInodes(): Promise<void> {
    const { directory: dir } = this.#options.files.identity;
    const isOut = await isOutOfInodes(dir);
    if (isOut && !this.isOutOfInodes) this.#options.logger.error({ dir }, NO_INODES);
    this.isOutOfInodes = isOut;
  }

  /**
   * Compacts the log, so that the files are small and quick to load. Only the embedded store of `openStore` does this,
   * and it has a single group. It never rejects, because the log has all data anyway.
   */
  async prepareToClose(limits: CallOptions): Promise<void> {
    const { files, logger } = this.#options;
    if (await files.missingFile()) return;
    try {
      await this.#planners[0]?.beforeClose(limits);
    } catch (err) {
      logger.warn({ err }, "the log was not compacted before closing, so the next start may take longer");
    }
  }

  /** Cancels the snapshots that are planned. */
  close(): void {
    this.#closed.abort();
  }
}
