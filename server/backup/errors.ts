import { KvraftError } from "../../runtime/index.js";

/**
 * A backup file cannot be used. The code is `NOT_A_BACKUP`, `BACKUP_TRUNCATED`, `BACKUP_DAMAGED`, `BACKUP_TOO_NEW` if a
 * later release wrote it, or `BACKUP_INCOMPLETE` if it has only a part of a sharded store.
 */
export class BackupFileError extends KvraftError {
  static override kvraftName = "BackupFileError";
}

/**
 * A backup could not be taken. The code is `BACKUP_UNSUPPORTED` if the backup
 * would have only a part of a sharded store, and `BACKUP_INTERRUPTED` if the sending node stopped, the reader stalled
 * or a shard moved. Discard the bytes received so far.
 */
export class BackupError extends KvraftError {
  static override kvraftName = "BackupError";
}
