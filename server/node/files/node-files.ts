// Opens and closes a node's files: node.json, the disk reserve and each group's storage. repair.ts replaces damaged
// ones, and ../space/ keeps room for them.

import { pagingOptionsOf } from "../../../consensus/index.js";
import { withDeadline, type Disk, type Runtime } from "../../../runtime/index.js";
import {
  FileWatch,
  hideNodeFromGit,
  isRealDisk,
  joinPath,
  Reserve,
  type StorageStats,
} from "../../../storage/index.js";
import { silentLogger, type Logger } from "../../../transport/index.js";
import type { ResolvedNode } from "../../config/config.js";
import { throwWithCopyAdvice } from "../../health/shared-blocks.js";
import { diskHangTimeoutMs } from "../../protocol/status.js";
import { engines } from "../group/engines.js";
import { CloseTimeoutError, groupDirectory } from "../group/group.js";
import { timedDisk, type GroupObserver } from "../group/observer.js";
import { GroupStorage, type GroupStorageOptions } from "../group/storage.js";
import { Identity } from "../identity/identity.js";
import { refuseOverlookedData } from "../identity/misplaced.js";
import { beginReplacingDamaged } from "./repair.js";

export interface NodeFilesOptions {
  readonly config: ResolvedNode;
  readonly disk: Disk;
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly hasStarted: (group: string) => boolean;
  readonly observerOf: (group: string) => GroupObserver | undefined;
  /** Whether a group is a key/value store. A custom state machine is restored before the node has started. */
  readonly isStore: (group: string) => boolean;
  /** See `NodeOptions.logMemoryBytes`. */
  readonly logMemoryBytes: number | undefined;
}

/** Each group keeps this many bytes of committed entries in memory, and streams a larger snapshot through its file. */
const LOG_MEMORY_BYTES = 32 << 20;
const FILE_CHECK_TIMEOUT_MS = 500;

/**
 * At its start, a node calls `openIdentity`, and then `open` for the groups' storages.
 *
 * There is one disk, in three layers: `reserve.disk` wraps `watch.disk`, which wraps the plain `options.disk`. The logs
 * and node.json are written through the outermost layer.
 */
export class NodeFiles {
  /** Notices files that are deleted, moved or replaced under the running node. */
  readonly watch: FileWatch;
  /** A ballast file. It shrinks to make room for a write that finds the disk full. */
  readonly reserve: Reserve;
  #identity: Identity | undefined;
  readonly #options: NodeFilesOptions;
  readonly #storages = new Map<string, GroupStorage>();

  constructor(options: NodeFilesOptions) {
    const { config, disk, runtime } = options;
    this.#options = options;

    this.watch = new FileWatch(disk, runtime.clock);
    this.watch.onRelock = (path) => this.warn(`the lock of ${path} was deleted, and is taken again; never delete it`);
    this.watch.onLockWait = (message) => this.warn(message);
    this.reserve = new Reserve(joinPath(config.dataDir, `node-${config.myid}`), this.watch.disk);
  }

  get identity(): Identity {
    return this.#identity as Identity;
  }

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
    if (hasRealFiles) hideNodeFromGit(this.#identity.directory, { warn: (message) => this.warn(message) });
    return this.#identity;
  }

  /**
   * Opens the storage of each group, after `openIdentity`. Call `closeExcept` afterwards, even if this fails.
   * @throws what `openStorage` throws
   */
  async open(groups: readonly string[]): Promise<void> {
    // Wait for all groups even if one fails, so that those that did open can be closed.
    const results = await Promise.allSettled(groups.map((group) => this.#openGroup(group)));
    for (const result of results) if (result.status === "rejected") throwWithCopyAdvice(result.reason);
  }

  async #openGroup(group: string): Promise<void> {
    const { identity } = this;
    const options = this.#storageOptionsOf(group);
    if (!identity.damagedGroups.includes(group)) {
      try {
        this.#storages.set(group, await GroupStorage.open(options));
        return;
      } catch (error) {
        await beginReplacingDamaged({ ...this.#options, identity }, group, error);
      }
    }

    // The group is damaged. It starts empty, on a storage that leaves its files alone.
    this.#storages.set(group, await GroupStorage.defer(options));
  }

  #storageOptionsOf(group: string): GroupStorageOptions {
    const {
      config,
      hasStarted,
      isStore,
      logger,
      logMemoryBytes = LOG_MEMORY_BYTES,
      observerOf,
      runtime,
    } = this.#options;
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
        if (hasStarted(group)) await identity.recordEnd(group, end);
      },
      upgrade: (old) => engines[config.engine].upgrade(old, identity.founders),
      paging: pagingOptionsOf(logMemoryBytes, isStore(group)),
      disk: observer === undefined ? disk : timedDisk(disk, runtime.clock, observer),
      runtime,
      logger,
    };
  }

  /** Closes the storages that no group has taken over. */
  async closeExcept(groups: ReadonlyMap<string, unknown>): Promise<void> {
    for (const [group, { durable }] of this.#storages) if (!groups.has(group)) await durable.close();
  }

  stats(): StorageStats[] {
    return this.storages.map(({ durable }) => durable.stats());
  }

  /** The time after which this disk counts as hung, not merely as slow. */
  get hangTimeoutMs(): number {
    // Allow for the slowest of the groups' last syncs, but add no time for the size of a write (0 bytes).
    return diskHangTimeoutMs(0, Math.max(0, ...this.stats().map(({ lastSyncMs }) => lastSyncMs)));
  }

  get storages(): GroupStorage[] {
    return [...this.#storages.values()];
  }

  /** Returns a group's storage, or null if the node has no persistence. */
  storageOf(group: string): GroupStorage | null {
    return this.#storages.get(group) ?? null;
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

  /** The disk as the node was given it, for a reader of files that are not the running groups'. */
  get plainDisk(): Disk {
    return this.#options.disk;
  }

  realDirectoryOf(group: string): string {
    const { dataDir, myid } = this.#options.config;
    return this.watch.realPath(groupDirectory(dataDir, myid, group));
  }

  /** Closes node.json and the reserve after the groups, which may need both. @throws CloseTimeoutError */
  close(closingGroups: readonly Promise<unknown>[], timeoutMs: number): Promise<void> {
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
  warn(message: string): void {
    const { config, logger, runtime } = this.#options;
    if (logger === silentLogger) {
      runtime.warn?.(message);
    } else {
      logger.warn({ dir: config.dataDir }, message);
    }
  }
}
