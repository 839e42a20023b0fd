// Reads the snapshot and the log of a stopped server without changing its directory, for a backup.
// `readStored` loads everything into memory, and can salvage a damaged log. `openStored` leaves large data on disk.

import { KvraftError, type Disk } from "../../runtime/index.js";
import { skippingBadSectors } from "./bad-sectors.js";
import { checkUnlocked } from "../directory/directory-lock.js";
import { CorruptLogError, DiskFailedError, MissingLogError } from "../errors.js";
import type { Witnessed } from "../durable-storage.js";
import { Directory } from "../files.js";
import { checksum } from "../format.js";
import { isRealDisk, nodeDisk } from "../node-disk.js";
import { salvage } from "./salvage.js";
import { survey, type Survey } from "./survey.js";
import { EMPTY, type PagingOptions, type Row, type StoredState } from "../types.js";
import { readVersion1 } from "../old/format-1.js";
import { NO_WITNESS, problemOf } from "./witness.js";

/** A stopped server's state, whose large parts are still on disk. */
export interface OpenedState {
  readonly state: StoredState;
  /**
   * Reads the entries from `from` to `to` inclusive from disk, with their payloads, which `state` may lack. An entry
   * that is not stored is undefined.
   */
  read(from: number, to: number): Promise<(Row | undefined)[]>;
  close(): Promise<void>;
}

/**
 * Opens what recovery would find in a stopped server's directory, and leaves large data on disk. Close the result.
 *
 * `upgrade` converts a state of data format 1 to the engine's present layout. `witness` is the node's separate record
 * of the newest segment, which reveals a log that has lost its end.
 * @throws DirectoryLockedError if the server is running; CorruptLogError; MissingLogError; FormatTooNewError;
 * DiskFailedError
 */
export async function openStored(
  dir: string,
  upgrade: (old: StoredState) => StoredState,
  witness: Witnessed,
  paging: PagingOptions,
  disk: Disk,
): Promise<OpenedState> {
  const directory = new Directory(dir, disk);
  let found: Survey | undefined;
  try {
    await checkStopped(dir, disk);
    found = await survey(directory, checksum, paging);
    // The server may have started meanwhile.
    await checkStopped(dir, disk);
    const problem = problemOf(directory, found, witness);
    if (problem !== null) throw problem;
    const { close, log } = found;
    const read = async (from: number, to: number): Promise<(Row | undefined)[]> =>
      (await log?.reader?.read(from, to)) ?? [];
    return { state: await stateOf(directory, found, upgrade), read, close };
  } catch (error) {
    await found?.close();
    throw error instanceof KvraftError ? error : new DiskFailedError(dir, error);
  }
}

/** Only a real disk shows a lock without taking it. @throws DirectoryLockedError */
async function checkStopped(dir: string, disk: Disk): Promise<void> {
  if (isRealDisk(disk)) await checkUnlocked(dir);
}

async function stateOf(
  directory: Directory,
  found: Survey,
  upgrade: (old: StoredState) => StoredState,
): Promise<StoredState> {
  if (found.log !== null) return found.log.state;
  return found.oldSegments.length === 0 ? EMPTY : upgrade(await readVersion1(directory, found));
}

/**
 * Loads what recovery would find in a stopped server's directory. It changes no data and takes no lock, so it works on
 * a full or read-only disk. `upgrade` and `witness` are as in `openStored`. With `onDamage`, it salvages: it reports
 * damage there, and returns what is intact.
 * @throws DirectoryLockedError if the server is running; CorruptLogError, also for a missing segment;
 * FormatTooNewError; DiskFailedError
 */
export async function readStored(
  dir: string,
  upgrade: (old: StoredState) => StoredState,
  witness: Witnessed = NO_WITNESS,
  onDamage?: (error: CorruptLogError) => void,
  disk: Disk = nodeDisk,
): Promise<StoredState> {
  let firstBadSector: CorruptLogError | undefined;
  const onUnreadable = (file: string, offset: number): void => {
    firstBadSector ??= new CorruptLogError(file, offset, "the disk cannot read that sector");
  };
  const directory = new Directory(dir, onDamage === undefined ? disk : skippingBadSectors(disk, onUnreadable));
  try {
    await checkStopped(dir, disk);
    const found = await survey(directory, checksum);
    await found.close();
    // The server may have started meanwhile.
    await checkStopped(dir, disk);

    const problem = problemToReport(directory, found, witness);
    if (problem instanceof CorruptLogError && onDamage !== undefined) {
      onDamage(firstBadSector ?? problem);
      return salvage(found);
    }
    if (problem !== null) throw problem;

    // An unreadable sector at the end of the log looks like a torn tail, but may hold acknowledged writes.
    if (firstBadSector !== undefined) onDamage?.(firstBadSector);
    return await stateOf(directory, found, upgrade);
  } catch (error) {
    throw error instanceof KvraftError ? error : new DiskFailedError(dir, error);
  }
}

/** Like `problemOf`, but missing segments give a CorruptLogError, which is the kind of error that can be salvaged. */
function problemToReport(directory: Directory, found: Survey, witness: Witnessed): KvraftError | null {
  const problem = problemOf(directory, found, witness);
  if (!(problem instanceof MissingLogError)) return problem;
  // If the remaining files have a problem too, report that one.
  return found.problem ?? new CorruptLogError(problem.file, 0, "the file is missing");
}
