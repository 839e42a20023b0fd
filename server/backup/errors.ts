import { KvraftError } from "../../runtime/index.js";

/**
 * A backup file cannot be used. The code is `NOT_A_BACKUP`, `BACKUP_TRUNCATED`, `BACKUP_DAMAGED`, or `BACKUP_TOO_NEW` if a later
 * release wrote it.
 */
export class BackupFileError extends KvraftError {}

/**
 * A backup could not be taken. The code is `BACKUP_UNSUPPORTED` if a node's release has no online backup, and
 * `BACKUP_INTERRUPTED` if the sending node stopped or gave up on a stalled reader. Discard the bytes received so far.
 */
export class BackupError extends KvraftError {}
