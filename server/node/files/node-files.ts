// Manages all files of one node: it opens node.json and each group's storage, guards their disk space (../space/), and
// replaces damaged files if `replaceLostData` is set.
//
// node.json (`Identity`) holds the node's incarnation, which is the random id of its data directory. The other nodes
// know it by that id, and it votes only after they have admitted it (../joining/admission.ts). A node that has lost
// data must take a new incarnation, because it may have forgotten votes and acknowledged entries.
//
// A node that finds damage replaces itself in three steps:
//
// 1. It takes a new incarnation in memory, and starts the affected groups empty, on a storage that leaves their files
//    alone. It only looks empty, so it does not help new nodes to a majority that would begin an empty cluster.
// 2. Once a majority with data has answered, it stores the incarnation and asks to be replaced
//    (../joining/joining.ts). Until then, nothing on disk has changed, so a temporary fault that hits most nodes'
//    disks does no harm.
// 3. When a member list names that incarnation, `Identity` moves the files aside, and the groups get new logs and catch
//    up. The node records its admission last, so a crash repeats this step.
//
// A directory is outdated if the cluster has since replaced it with another (../joining/outdated.ts). It goes through
// the same steps, with all its groups.

import { pagingOptionsOf } from "../../../consensus/index.js";
import { poll, withDeadline, type CallOptions, type Disk, type Runtime } from "../../../runtime/index.js";
import {
  FileWatch,
  hideNodeFromGit,
  isDamage,
  isOutOfInodes,
  isRealDisk,
  joinPath,
  NO_INODES,
  Reserve,
} from "../../../storage/index.js";
import type { CorruptLogError, StorageStats } from "../../../storage/index.js";
import { reportTo, silentLogger, type Logger } from "../../../transport/index.js";
import type { ResolvedNode } from "../../config/config.js";
import { engines } from "../group/engines.js";
import { CloseTimeoutError, groupDirectory, type Group } from "../group/group.js";
import { GroupStorage, type GroupStorageOptions } from "../group/storage.js";
import { Identity } from "../identity/identity.js";
import { refuseOverlookedData } from "../identity/misplaced.js";
import type { Loading } from "../../protocol/loading.js";
import { isOutdated } from "../joining/outdated.js";
import { timedDisk, type GroupObserver } from "../group/observer.js";
import type { Peers } from "../peers/peers.js";
import { diskHangTimeoutMs } from "../../protocol/status.js";
import { SpaceGate } from "../space/gate.js";
import { GroupSpace, liveBytesOf } from "../space/group-space.js";
import { KeptFiles } from "../space/kept-files.js";
import { MemoryRelease } from "../space/memory-release.js";
import { ReplayCheck } from "../space/replay-check.js";
import { throwWithCopyAdvice } from "../../health/shared-blocks.js";
import { SnapshotPlanner } from "../space/snapshot-planner.js";

export interface NodeFilesOptions {
  readonly config: ResolvedNode;
  readonly peers: () => Peers;
  readonly disk: Disk;
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly observerOf: (group: string) => GroupObserver | undefined;
  /** Whether a group is a key/value store. A custom state machine is restored before the node has started. */
  readonly isStore: (group: string) => boolean;
  /** See `NodeOptions.logMemoryBytes`. */
  readonly logMemoryBytes: number | undefined;
}

/** Each group keeps this many bytes of committed entries in memory, and streams a larger snapshot through its file. */
const LOG_MEMORY_BYTES = 32 << 20;
const FILE_CHECK_TIMEOUT_MS = 500;
const FREE_SPACE_INTERVAL_MS = 2000;
const OUTDATED_WARNING =
  "this data directory is outdated, because the cluster has since replaced it by another; this node asks for a fresh copy, " +
  "and keeps the files; check that its volume is mounted before it starts";
const DAMAGE_ADVICE = "this node asks its cluster for a fresh copy, and keeps the files; check the disk";

/**
 * At its start, a node calls `openIdentity`, then `open` for the groups' storages, and then `adopt` for each group that
 * it has started. While it runs, background tasks call `repairAndScrub`, `sampleFreeSpace` and `shrink`.
 *
 * There is one disk, in three layers: `reserve.disk` wraps `watch.disk`, which wraps the plain `options.disk`. The logs
 * and node.json are written through the outermost layer.
 */
export class NodeFiles {
  /** Notices files that are deleted, moved or replaced under the running node. */
  readonly watch: FileWatch;
  /** A ballast file. It shrinks to make room for a write that finds the disk full. */
  readonly reserve: Reserve;
  /** Refuses writes for which there is no room. Its `keeper` fills the reserve, and frees space when that fails. */
  readonly space: SpaceGate;
  /** The last sample of the free space, or undefined if there is none or the disk has no fixed size. */
  freeBytes: number | undefined;
  #identity: Identity | undefined;
  isOutOfInodes = false;
  readonly #options: NodeFilesOptions;
  readonly #storages = new Map<string, GroupStorage>();
  readonly #groups: Group[] = [];
  readonly #planners: SnapshotPlanner[] = [];
  readonly #closed = new AbortController();
  readonly #memoryRelease: MemoryRelease;

  constructor(options: NodeFilesOptions) {
    const { config, disk, logger, peers, runtime } = options;
    const dir = joinPath(config.dataDir, `node-${config.myid}`);
    this.#options = options;
    this.#memoryRelease = new MemoryRelease(runtime);

    this.watch = new FileWatch(disk, runtime.clock);
    this.watch.onRelock = (path) => this.#warn(`the lock of ${path} was deleted, and is taken again; never delete it`);
    this.watch.onLockWait = (message) => this.#warn(message);

    this.reserve = new Reserve(dir, this.watch.disk);
    this.space = new SpaceGate({ reserve: this.reserve, dir, myid: config.myid, peers, clock: runtime.clock, logger });

    // Track the old files that repairs set aside in the node's own directory. `adopt` does so for each group's.
    const { keeper } = this.space;
    keeper.keptFiles.push(new KeptFiles({ dir, disk: this.watch.disk, clock: runtime.clock, logger }));
  }

  get identity(): Identity {
    return this.#identity as Identity;
  }

  // Starting, in the order of the calls.

  /** Opens node.json. Call it before any other method. @throws what `Identity.open` throws. */
  async openIdentity(): Promise<Identity> {
    const { config, disk, runtime } = this.#options;
    const hasRealFiles = config.enableDataPersistence && isRealDisk(disk);
    // Only `join` keeps a node from beginning a cluster. With `replaceLostData`, it begins one if all nodes are empty.
    if (hasRealFiles && !config.join) {
      refuseOverlookedData({ ...config, isAlone: config.nodes.length === 1 });
    }

    if (config.enableDataPersistence) await this.reserve.load();
    this.#identity = await Identity.open(config, runtime, this.reserve.disk).catch(throwWithCopyAdvice);
    if (hasRealFiles) hideNodeFromGit(this.#identity.directory, { warn: (message) => this.#warn(message) });
    return this.#identity;
  }

  /**
   * Opens the storage of each group, after `openIdentity`. With `replaceLostData`, this does step 1 of the replacement
   * for data that is outdated, lost or damaged. Call `closeExcept` afterwards, even if this fails.
   * @throws what `openStorage` throws; ConfigError if `replaceLostData` is a mistake.
   */
  async open(groups: readonly string[]): Promise<void> {
    const { config, logger, runtime } = this.#options;
    const { identity } = this;
    if (!config.enableDataPersistence) return;
    await this.space.keeper.open();

    const isSuperseded = config.replaceLostData && (await isOutdated(identity, config.address, this.#options.peers()));
    if (isSuperseded) await identity.noteOutdated(runtime);

    // Take a new incarnation if logs are missing.
    if (config.replaceLostData) await identity.replaceLost(groups, runtime);
    if (isSuperseded) {
      logger.warn({ dir: identity.directory }, OUTDATED_WARNING);
    } else if (identity.isDamaged) {
      logger.error({ dir: identity.directory }, `${identity.damage}; ${DAMAGE_ADVICE}`);
    }

    // Wait for all groups even if one fails, so that those that did open can be closed.
    const results = await Promise.allSettled(groups.map((group) => this.#openGroup(group)));
    for (const result of results) if (result.status === "rejected") throwWithCopyAdvice(result.reason);
  }

  async #openGroup(group: string): Promise<void> {
    const { config, logger, runtime } = this.#options;
    const { identity } = this;
    const options = this.#storageOptionsOf(group);
    if (!identity.damagedGroups.includes(group)) {
      try {
        this.#storages.set(group, await GroupStorage.open(options));
        return;
      } catch (error) {
        if (!config.replaceLostData || !isDamage(error)) throw error;
        const { file, offset, reason } = error as CorruptLogError;
        const what =
          error.code === "DATA_LOST" ? `${file} is missing` : `${file} is damaged at byte ${offset}: ${reason}`;
        logger.error({ group, file }, `${what}; ${DAMAGE_ADVICE}`);
        await identity.noteDamage(group, runtime);
      }
    }

    // The group is damaged. It starts empty, on a storage that leaves its files alone.
    this.#storages.set(group, await GroupStorage.defer(options));
  }

  #storageOptionsOf(group: string): GroupStorageOptions {
    const { config, isStore, logger, logMemoryBytes = LOG_MEMORY_BYTES, observerOf, runtime } = this.#options;
    const { identity } = this;
    const { disk } = this.reserve;
    const observer = observerOf(group);
    return {
      group,
      dir: groupDirectory(config.dataDir, config.myid, group),
      // These two let the next start detect a log that has lost its end. node.json bears witness to the log's newest
      // segment, and records where the log ended at a clean stop.
      witness: () => identity.witnessOf(group),
      noteClosedEnd: async (end) => {
        // A start that fails because another group is damaged leaves node.json as it was.
        const hasRun = this.#groups.some(({ name }) => name === group);
        if (hasRun) await identity.recordEnd(group, end);
      },
      upgrade: (old) => engines[config.engine].upgrade(old, identity.founders),
      paging: pagingOptionsOf(logMemoryBytes, isStore(group)),
      disk: observer === undefined ? disk : timedDisk(disk, runtime.clock, observer),
      runtime,
      logger,
    };
  }

  /**
   * Registers a group that has started, and returns it. The node then keeps space for the group's snapshots, and frees
   * the space of the data that the group deletes. With `takesEarlySnapshots`, a key/value group may take a snapshot
   * before its log has reached `maxRaftState` (../space/snapshot-rules.ts).
   */
  adopt(group: Group, takesSnapshots: boolean, takesEarlySnapshots: boolean): Group {
    const { config, disk, logger, runtime } = this.#options;
    const { clock } = runtime;
    const storage = this.#storages.get(group.name);
    const node = { path: this.identity.directory, myid: config.myid, disk };
    const checkReplay = (): ReplayCheck => new ReplayCheck(group, node, (message) => this.#warn(message));

    // The keeper reserves space for the group's next snapshot. A node without persistence has no `storage`.
    const groupSpace = storage && new GroupSpace(group, storage.durable, takesSnapshots, clock, logger, checkReplay());
    this.#groups.push(group);
    const { keeper } = this.space;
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
    keeper.keptFiles.push(new KeptFiles({ dir: storage.dir, disk: this.reserve.disk, replica, clock, logger }));
    return group;
  }

  /** Closes the storages that no group has taken over. */
  async closeExcept(groups: ReadonlyMap<string, unknown>): Promise<void> {
    for (const [group, { durable }] of this.#storages) if (!groups.has(group)) await durable.close();
  }

  // The state of the files.

  /**
   * How far the first group has loaded its data after the start, or null if it is not loading. This serves the
   * embedded store of `openStore`, which has only that group.
   */
  get loading(): Loading | null {
    const firstGroup = this.space.keeper.groups[0];
    return firstGroup === undefined ? null : firstGroup.replay.loading;
  }

  /** Whether a group has replayed a long log at the start, and has yet to write the snapshot that replaces that log. */
  get owesSnapshot(): boolean {
    return this.#planners.some(({ owesSnapshot }) => owesSnapshot);
  }

  stats(): StorageStats[] {
    return Array.from(this.#storages.values(), ({ durable }) => durable.stats());
  }

  /** The time after which this disk counts as hung, not merely as slow. */
  get hangTimeoutMs(): number {
    // Allow for the slowest of the groups' last syncs, but add no time for the size of a write (0 bytes).
    return diskHangTimeoutMs(0, Math.max(0, ...this.stats().map(({ lastSyncMs }) => lastSyncMs)));
  }

  /** Returns a group's storage, or null if the node has no persistence. */
  storageOf(group: string): GroupStorage | null {
    return this.#storages.get(group) ?? null;
  }

  // Disk space.

  /** Frees the memory and the disk space of deleted data. Call it periodically. @throws what a snapshot throws */
  async shrink(signal: AbortSignal): Promise<void> {
    this.#memoryRelease.check(this.#groups.reduce((sum, group) => sum + liveBytesOf(group), 0));
    for (const planner of this.#planners) planner.snapshotEarlyIfDue();
    // A node that is short of space replaces its logs anyway, in the order that frees the most.
    for (const planner of this.#planners) if (this.space.keeper.state === "ok") await planner.shrinkIfOversized(signal);
  }

  /**
   * Polls the free space and the files that repairs have kept. An idle node writes nothing, so no failed write would
   * show that its disk is full. An operator may delete kept files at any time.
   */
  sampleFreeSpace(signal: AbortSignal): Promise<unknown> {
    return poll(this.#options.runtime.clock, { intervalMs: FREE_SPACE_INTERVAL_MS, signal }, async () => {
      const bytes = await this.reserve.disk.freeBytes?.(this.identity.directory).catch(() => undefined);
      this.freeBytes = Number.isFinite(bytes) ? bytes : undefined;
      if (isRealDisk(this.#options.disk)) await this.#checkInodes();
      for (const kept of this.space.keeper.keptFiles) if (!signal.aborted) await kept.survey();
    });
  }

  async #checkInodes(): Promise<void> {
    const { directory: dir } = this.identity;
    const isOut = await isOutOfInodes(dir);
    if (isOut && !this.isOutOfInodes) this.#options.logger.error({ dir }, NO_INODES);
    this.isOutOfInodes = isOut;
  }

  // Finding and repairing damage.

  /**
   * Finishes the repair of a damaged node, and then scrubs node.json until `signal` is aborted. @throws DiskFailedError
   */
  async repairAndScrub(signal: AbortSignal): Promise<void> {
    const { config, logger, runtime } = this.#options;
    const { identity } = this;

    // Step 3 of a replacement.
    if (identity.isDamaged) {
      await identity.repaired;
      await Promise.all(Array.from(this.#storages.values(), (storage) => storage.beginAnew(signal)));
      logger.warn({}, 'the cluster has replaced this node; its old files have names that begin with "damaged-"');
    }

    while (!signal.aborted) {
      await this.scrubIdentity();
      if (config.verifyInterval === 0) return;
      await runtime.clock.sleep(config.verifyInterval, signal);
    }
  }

  /** Checks node.json, and replaces it if it is damaged. Resolves to the number of damaged files, 0 or 1. */
  async scrubIdentity(): Promise<number> {
    const { logger } = this.#options;
    const { identity } = this;
    if (!identity.isPersistent || identity.isDamaged) return 0;

    const report = reportTo({ logger }, "a scrub or repair of node.json has failed; retrying");
    const wasReplaced = await identity.scrub().catch(report);
    if (!wasReplaced) return 0;

    logger.error({ dir: identity.directory }, "node.json was damaged and is replaced; check the disk");
    return 1;
  }

  /** Returns the path of a file that is missing now. It does not wait long for a disk that hangs. */
  async missingFile(): Promise<string | undefined> {
    const { config, runtime } = this.#options;
    if (!config.enableDataPersistence) return undefined;
    const finding = withDeadline(
      runtime.clock,
      "check",
      { timeoutMs: FILE_CHECK_TIMEOUT_MS },
      this.watch.findMissing(),
    );
    return (await finding.catch(() => null)) ?? undefined;
  }

  /** Whether a group that still runs has damaged files to replace. */
  get isRepairing(): boolean {
    return this.#groups.some(
      ({ name, failure }) => failure === null && this.storageOf(name)?.durable.stats().damagedFiles,
    );
  }

  /** Whether a file is damaged, or has changed since its last scrub. It does not wait long for a disk that hangs. */
  async hasUnrepaired(): Promise<boolean> {
    if (this.watch.inventory === undefined) return false;
    if (this.stats().some(({ damagedFiles }) => damagedFiles)) return true;
    const finding = withDeadline(
      this.#options.runtime.clock,
      "check",
      { timeoutMs: FILE_CHECK_TIMEOUT_MS },
      this.watch.findChanged(),
    );
    return (await finding.catch(() => [])).length > 0;
  }

  realDirectoryOf(group: string): string {
    const { dataDir, myid } = this.#options.config;
    return this.watch.realPath(groupDirectory(dataDir, myid, group));
  }

  // Closing.

  /**
   * Compacts the log, so that the files are small and quick to load. Only the embedded store of `openStore` does this,
   * and it has a single group. It never rejects, because the log has all data anyway.
   */
  async prepareToClose(limits: CallOptions): Promise<void> {
    const { logger } = this.#options;
    if (await this.missingFile()) return;
    try {
      await this.#planners[0]?.beforeClose(limits);
    } catch (err) {
      logger.warn({ err }, "the log was not compacted before closing, so the next start may take longer");
    }
  }

  /** Closes node.json and the reserve after the groups, which may need both. @throws CloseTimeoutError */
  close(closingGroups: readonly Promise<unknown>[], timeoutMs: number): Promise<void> {
    this.#closed.abort();
    this.watch.close();
    const close = async (): Promise<void> => {
      await Promise.allSettled(closingGroups);
      await this.#identity?.close();
      await this.reserve.close();
    };
    const late = (): Error => new CloseTimeoutError(this.reserve.directory, timeoutMs);
    return withDeadline(this.#options.runtime.clock, "close", { timeoutMs }, close(), late);
  }

  /** An embedded node often has no logger, and then emits a process warning. */
  #warn(message: string): void {
    const { config, logger, runtime } = this.#options;
    if (logger === silentLogger) {
      runtime.warn?.(message);
    } else {
      logger.warn({ dir: config.dataDir }, message);
    }
  }
}
