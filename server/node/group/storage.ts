// Opens one group's directory for the node (../files/node-files.ts). Beside the log and the snapshots, the directory
// records whether the replica has diverged (rebuilder.ts), and from which replicas it was copied (lineage.ts).
//
// If the files are damaged, the group starts on a deferred storage, which leaves them alone until the cluster has
// agreed to replace the node's data.

import { Internal, poll, type Disk, type Runtime } from "../../../runtime/index.js";
import { DeferredStorage, Directory, DiskFullError, openStorage } from "../../../storage/index.js";
import type {
  ClosedEnd,
  DurableStorage,
  LogWitness,
  PagingOptions,
  StorageHealth,
  StoredState,
} from "../../../storage/index.js";
import type { Logger } from "../../../transport/index.js";
import { Lineage } from "./lineage.js";
import { DIVERGED_FILE, readMarker } from "./rebuilder.js";
import { describeRecovery } from "./status.js";

const RETRY_MS = 500;

export interface GroupStorageOptions {
  readonly group: string;
  readonly dir: string;
  /**
   * Returns node.json's record of which log file is the group's newest. The record lies outside the group's directory,
   * so it bears witness if that file is lost.
   */
  readonly witness: () => LogWitness;
  /** @internal Notes in node.json where the log ends at a clean stop. */
  readonly noteClosedEnd: (end: ClosedEnd) => Promise<void>;
  /** Converts a state that was stored in data format 1 to the engine's present layout. */
  readonly upgrade: (old: StoredState) => StoredState;
  readonly paging: PagingOptions;
  readonly disk: Disk;
  readonly runtime: Runtime;
  readonly logger: Logger;
}

/**
 * The log and the snapshots of one group on disk. The node opens the storage first and creates the `Group` afterwards,
 * because damage in one storage changes how all groups start.
 */
export class GroupStorage {
  /** Called when a write finds no space. */
  onFull: () => void = () => {};
  /**
   * The ids of the nodes from whose state this replica had diverged when it stopped. The list is empty if those nodes
   * are unknown, and null if the replica had not diverged.
   */
  divergedFrom: readonly number[] | null = null;
  readonly lineage: Lineage;
  readonly #options: GroupStorageOptions;
  #durable: DurableStorage | undefined;

  private constructor(options: GroupStorageOptions) {
    this.#options = options;
    this.lineage = new Lineage(this.directory);
  }

  /** @throws what `openStorage` throws. */
  static async open(options: GroupStorageOptions): Promise<GroupStorage> {
    const storage = new GroupStorage(options);
    storage.#durable = await storage.#open();
    try {
      const names = await options.disk.list(options.dir);
      storage.lineage.load(names);
      storage.divergedFrom = await readMarker(storage.directory, names);
    } catch (error) {
      await storage.durable.close();
      throw error;
    }
    return storage;
  }

  /**
   * Returns an empty storage that leaves the directory's files alone until `beginAnew`. @throws DirectoryLockedError
   */
  static async defer(options: GroupStorageOptions): Promise<GroupStorage> {
    const { dir, disk, paging } = options;
    const storage = new GroupStorage(options);
    await disk.makeDirectory(dir, /* isPrivate */ true);
    storage.lineage.load(await disk.list(dir));
    storage.#durable = new DeferredStorage(dir, await disk.lock(dir), paging);
    return storage;
  }

  get dir(): string {
    return this.#options.dir;
  }

  get directory(): Directory {
    return new Directory(this.dir, this.#options.disk);
  }

  get durable(): DurableStorage {
    return this.#durable as DurableStorage;
  }

  /**
   * Gives a deferred storage its new log, once the damaged files are out of the way. It waits for space.
   * @throws DiskFailedError
   */
  async beginAnew(signal: AbortSignal): Promise<void> {
    const { durable } = this;
    if (!(durable instanceof DeferredStorage)) return;
    await poll(this.#options.runtime.clock, { intervalMs: RETRY_MS, signal }, async () => {
      try {
        // The damaged files were moved aside, and any diverged state with them, so its marker no longer applies.
        await this.directory.removeNow([DIVERGED_FILE]);
        await durable.open(() => this.#open());
        return true;
      } catch (error) {
        if (error instanceof DiskFullError) return false;
        throw error;
      }
    });
  }

  async #open(): Promise<DurableStorage> {
    const { group, dir, disk, logger, noteClosedEnd, paging, runtime, upgrade, witness } = this.#options;
    const onHealth = (health: StorageHealth): void => {
      if (health.state === "ok") {
        logger.info({ group }, "the disk has space again");
      } else {
        logger.error({ group, err: health.error }, `the disk is ${health.state}`);
      }
      if (health.state === "full") this.onFull();
    };

    const durable = await openStorage({
      dir,
      witness: witness(),
      noteClosedEnd,
      runtime,
      upgrade,
      disk,
      onHealth,
      // `paging` limits how much of the log stays in memory. The runtime's `guardHeap` returns a check that the storage
      // calls while it reads the log, so that a log that is too large for the heap fails the opening with an error.
      paging: paging && { ...paging, checkHeap: runtime[Internal.guardHeap]?.() },
      // The storage awaits this before it saves a snapshot, so a copied state is never durable before its sources are.
      lineageBarrier: () => this.lineage.save(),
    });

    const recovered = describeRecovery(durable.recovery);
    if (recovered !== null) logger.warn({ group, dir }, recovered);
    return durable;
  }
}
