import { CALL_OPTIONS, InvalidArgumentError, type CallOptions } from "../../runtime/index.js";

/** How far a backup has come. */
export interface BackupProgress {
  /** The group that is being read. */
  readonly group: string;
  /** The bytes of state that have been read so far, of all groups. */
  readonly bytes: number;
  /** An estimate of the final `bytes`. It is never less than `bytes`. */
  readonly totalBytes: number;
}

/** The options of every kind of backup. `timeoutMs` limits the whole backup, from the first read of the stream. */
export interface CommonBackupOptions extends CallOptions {
  /** Called for each part, about once per MiB. */
  readonly onProgress?: (progress: BackupProgress) => void;
}

export const FORMATS = ["kvraft", "etcd"] as const;

/** The options of an online backup. */
export interface BackupOptions extends CommonBackupOptions {
  /** The backup fails if a group has no leader, or the sending node does not reply, for this long. Default: 30,000. */
  readonly requestTimeoutMs?: number;
  /**
   * With "etcd", the stream is the file of `etcdctl snapshot save`, which holds one key/value group. Default: "kvraft".
   */
  readonly format?: "kvraft" | "etcd";
  /** The group of a backup in etcd's format. Default: the client's group, or "kv". */
  readonly group?: string;
  /** Called if a group has no leader, and is read from a node whose files are gone. Default: a process warning. */
  readonly onLoss?: (warning: string) => void;
}

export const COMMON_OPTIONS: readonly string[] = [...CALL_OPTIONS, "onProgress"];
export const ONLINE_OPTIONS: readonly string[] = [...COMMON_OPTIONS, "requestTimeoutMs", "format", "group", "onLoss"];

/** Returns a function that adds up the bytes of each part and calls `onProgress`. @throws InvalidArgumentError */
export function progressOf({ onProgress }: CommonBackupOptions): (group: string, more: number, total: number) => void {
  if (onProgress !== undefined && typeof onProgress !== "function") {
    throw new InvalidArgumentError("onProgress must be a function", "onProgress");
  }
  let bytes = 0;
  return (group, more, total) => {
    bytes += more;
    onProgress?.({ group, bytes, totalBytes: Math.max(total, bytes) });
  };
}
