import type { DiskLock } from "../../runtime/index.js";
import type { RecoveryReport } from "../durable-storage.js";
import type { Directory } from "../files.js";
import type { Snapshots } from "../snapshots/snapshots.js";
import type { Paging, StoredState } from "../types.js";
import type { Wal } from "../log/wal.js";

/** The open files and their content, which recovery (open.ts) hands to the storage. */
export interface RecoveredStorage {
  readonly directory: Directory;
  readonly lock: DiskLock;
  readonly wal: Wal;
  readonly snapshots: Snapshots;
  readonly state: StoredState;
  readonly recovery: RecoveryReport;
  readonly paging: Paging | undefined;
}
