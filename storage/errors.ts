// The errors of the storage on disk, with their advice for the operator, and the tests that classify the file system's
// errors: a shortage is retried, an unreadable sector is damage, and any other failed write is fatal.

import { KvraftError, visible } from "../runtime/index.js";

// ---- damaged, missing or too new files ------------------------------------------------------------------------------

/**
 * In the message of an error about damaged or missing files, the advice begins with this sentence. `withAdvice` finds
 * the advice by searching for it.
 */
const ADVICE_OPENING =
  "This server has lost entries and votes that it may have acknowledged, so it must neither vote nor serve";

/**
 * Returns an error's advice on how to restore a node that lost data. `folder` is null if none of the log's
 * files is left, which changes only the wording.
 */
function restoreAdvice(folder: string | null): string {
  return (
    `To bring it back, while all other nodes are running, start this node once with --replace-lost-data: it ` +
    `gets a copy of everything. Or restore ${folder === null ? "what is missing" : "that directory"} from a copy that was ` +
    `made while the node was stopped, if it has not run since. ` +
    `If no other node has the data, keep all files, and see "A damaged only copy" in docs/operate/recovery.md`
  );
}

/**
 * Replaces the advice in an error about damaged or missing files, and returns the error. `advise` gets the usual
 * advice, which is the message from `ADVICE_OPENING` on. Any other error stays as it is.
 */
export function withAdvice(error: unknown, advise: (usual: string) => string): unknown {
  if (!isDamage(error)) return error;
  const { message, stack = "" } = error;
  const start = message.lastIndexOf(ADVICE_OPENING);
  const description = message.slice(0, start);
  const usualAdvice = message.slice(start);

  // `visible` escapes control characters, so that a path in the advice cannot disturb a terminal.
  error.message = description + visible(advise(usualAdvice));
  error.stack = stack.replace(message, () => error.message);
  return error;
}

/** Whether an error is about damaged or missing files. */
export function isDamage(error: unknown): error is CorruptLogError | MissingLogError {
  return error instanceof CorruptLogError || error instanceof MissingLogError;
}

/** Whether a read failed because of a bad sector, or because the file system's own checksum does not match. */
export function isUnreadable(error: unknown): boolean {
  return error instanceof Error && /^(EIO|EBADMSG)$/.test((error as NodeJS.ErrnoException).code ?? "");
}

const folderOf = (file: string): string => file.slice(0, file.lastIndexOf("/"));

/**
 * Durable data is corrupt: a bad record followed by good ones, a missing file, or a bad snapshot. The directory was
 * left unchanged. Code `CORRUPT_LOG`.
 */
export class CorruptLogError extends KvraftError {
  static override kvraftName = "CorruptLogError";
  readonly file: string;
  /** The byte offset in the file at which the corruption begins. */
  readonly offset: number;
  /** @internal What is wrong at that offset. */
  readonly reason: string;

  constructor(file: string, offset: number, what: string, options?: { cause?: unknown }) {
    super(
      "CORRUPT_LOG",
      `${file} is damaged at byte ${offset}: ${what}. ${ADVICE_OPENING}. Check the disk, and keep a copy of ${folderOf(file)}. ` +
        restoreAdvice(folderOf(file)),
      options,
    );
    this.file = file;
    this.offset = offset;
    this.reason = what;
  }
}

/** The newest log segments, or all of them, are missing. The directory was left unchanged. Code `DATA_LOST`. */
export class MissingLogError extends KvraftError {
  static override kvraftName = "MissingLogError";
  readonly file: string;
  /** @internal Whether no segment or snapshot is left at all. */
  readonly isAll: boolean;

  constructor(file: string, isAll: boolean) {
    const causes = isAll
      ? ""
      : " Either it was lost, as in an interrupted copy, or its folder was copied before the node had stopped.";
    super(
      "DATA_LOST",
      `${file} is missing.${causes} ${ADVICE_OPENING}. ${restoreAdvice(isAll ? null : folderOf(file))}`,
    );
    this.file = file;
    this.isAll = isAll;
  }
}

/** The files were written by a later version of this package. Nothing was changed. Code `FORMAT_TOO_NEW`. */
export class FormatTooNewError extends KvraftError {
  static override kvraftName = "FormatTooNewError";
  readonly file: string;
  readonly version: number;

  constructor(file: string, version: number, known: number) {
    super(
      "FORMAT_TOO_NEW",
      `${file} has format version ${version}, but this program knows versions up to ${known}; run the version of kvraft ` +
        `that wrote it, or a later one`,
    );
    this.file = file;
    this.version = version;
  }
}

// ---- diagnoses: the cause and the remedy of a file system error, for the messages of the next section ---------------

export const NO_INODES = "the file system has no free inodes (df -i); remove files from it, however small";

/** The remedy for each error code that forbids access. */
const REMEDIES_FOR_DENIAL: Readonly<Record<string, string>> = {
  EBUSY: "another program, such as a virus scanner or a backup, has the file open; exclude the directory from it",
  EROFS: "the file system is read-only; mount it for writing, or repair it if an error has caused that (dmesg)",
  ERR_ACCESS_DENIED:
    "Node's permission model forbids fsync in every directory; connect to a node in another process, or run without --permission",
};

export const NO_DIRECTORY_SYNC =
  "the file system cannot sync a directory, so a crash could lose files; use a local disk instead of a shared folder";

/**
 * The causes that were found for particular errors. The table keeps them beside Node's errors, which stay unchanged.
 */
const diagnoses = new WeakMap<object, string>();

/** Records a cause that the error's code does not reveal, so that `diagnosisOf` returns it later. */
export function noteDiagnosis(error: Error, diagnosis: string): void {
  diagnoses.set(error, diagnosis);
}

/** Returns the cause of a file system error and its remedy, if they are known; see directory/diagnosis.ts. */
export function diagnosisOf(error: unknown): string | undefined {
  const code = (error as NodeJS.ErrnoException | undefined)?.code ?? "";
  return diagnoses.get(error as object) ?? REMEDIES_FOR_DENIAL[code] ?? REMEDIES_FOR_SHORTAGE[code];
}

/**
 * The remedy for each error code of resource exhaustion. With these codes the operation was refused and no data was
 * harmed.
 */
const REMEDIES_FOR_SHORTAGE: Readonly<Record<string, string>> = {
  ENOSPC: "no space is left; free some",
  EDQUOT: "the disk quota is used up; raise it or free some space",
  EFBIG: "the limit on file sizes (ulimit -f) is reached; raise it",
  EMFILE: "this process has too many open files; raise its limit (ulimit -n)",
  ENFILE: "this machine has too many open files; raise its limit (fs.file-max)",
  ENOMEM: "the system is out of memory; free some",
};

// ---- failed writes --------------------------------------------------------------------------------------------------

/**
 * The disk is full, a quota or file size limit is reached, or the system is out of memory or file descriptors. Pending
 * writes are kept and retried automatically. Code `DISK_FULL`.
 */
export class DiskFullError extends KvraftError {
  static override kvraftName = "DiskFullError";

  constructor(directory: string, cause: unknown, outlook = "writing then resumes automatically") {
    const { code = "" } = cause as NodeJS.ErrnoException;
    super("DISK_FULL", `cannot write to ${directory} (${code}): ${diagnosisOf(cause)}; ${outlook}`, {
      cause,
    });
  }
}

/**
 * A disk operation failed, so the state on disk is unknown. Every later write fails with this error. Code
 * `DISK_FAILED`.
 */
export class DiskFailedError extends KvraftError {
  static override kvraftName = "DiskFailedError";

  constructor(directory: string, cause: unknown) {
    const reason = cause instanceof Error ? cause.message : String(cause);
    const remedy = diagnosisOf(cause) ?? "check the disk";
    super("DISK_FAILED", `writing to ${directory} failed (${reason}); ${remedy}, then start this server again`, {
      cause,
    });
  }
}

/** The storage was closed. Code `STORAGE_CLOSED`. */
export class StorageClosedError extends KvraftError {
  static override kvraftName = "StorageClosedError";

  constructor(directory: string) {
    super("STORAGE_CLOSED", `the storage in ${directory} was closed; open it again`);
  }
}

// ---- tests of the file system's error codes -------------------------------------------------------------------------

/**
 * Whether an operation was refused for lack of a resource, and so can be retried. Like `DiskFullError`, this covers
 * memory and file descriptors as well as disk space, because the storage handles all shortages alike.
 */
export function isDiskFull(error: unknown): boolean {
  return error instanceof Error && Object.hasOwn(REMEDIES_FOR_SHORTAGE, (error as NodeJS.ErrnoException).code ?? "");
}

/** Whether opening a file or directory failed for lack of file descriptors. */
export function isOutOfFiles(error: unknown): boolean {
  return error instanceof Error && /^E[MN]FILE$/.test((error as NodeJS.ErrnoException).code ?? "");
}

/** Whether an error of the file system says that a path leads nowhere. */
export function isAbsence(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return code === "ENOENT" || code === "ENOTDIR";
}
