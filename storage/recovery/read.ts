// Reads the snapshot and the log of a stopped server without changing its directory, for `kvraft backup --from-dir`.
// `readStored` loads everything into memory, and can salvage a damaged log. `openStored` leaves large data on disk.

import { KvraftError } from "../../runtime/index.js";
import { skippingBadSectors } from "./bad-sectors.js";
import { checkUnlocked } from "../directory/directory-lock.js";
import { CorruptLogError, DiskFailedError } from "../errors.js";
import { Directory } from "../files.js";
import { checksum, segmentName } from "../format.js";
import { nodeDisk } from "../node-disk.js";
import { salvage } from "./salvage.js";
import { survey, type Survey } from "./survey.js";
import { EMPTY, type PagingOptions, type Row, type StoredState } from "../types.js";
import { readVersion1 } from "./version-1.js";

export interface SalvageOptions {
  /** The number of the newest segment that the server has ever created, or 0 if that is unknown. */
  readonly newestSegment: number;
  readonly onDamage: (error: CorruptLogError) => void;
}

/** A stopped server's state, whose large parts are still on disk. */
export interface OpenedState {
  readonly state: StoredState;
  /** Returns whole rows in place of paged ones. See `LogReader.read`. */
  read(from: number, to: number): Promise<(Row | undefined)[]>;
  close(): Promise<void>;
}

/** Like `readStored` without salvaging, but large data stay on disk. Close the result. @throws the same errors */
export async function openStored(
  dir: string,
  upgrade: (old: StoredState) => StoredState,
  paging: PagingOptions,
): Promise<OpenedState> {
  const directory = new Directory(dir, nodeDisk);
  let found: Survey | undefined;
  try {
    await checkUnlocked(dir);
    found = await survey(directory, checksum, paging);
    // The server may have started meanwhile.
    await checkUnlocked(dir);
    const { close, log } = found;
    const read = async (from: number, to: number): Promise<(Row | undefined)[]> =>
      (await log?.reader?.read(from, to)) ?? [];
    return { state: await stateOf(directory, found, upgrade), read, close };
  } catch (error) {
    await found?.close();
    throw error instanceof KvraftError ? error : new DiskFailedError(dir, error);
  }
}

async function stateOf(
  directory: Directory,
  found: Survey,
  upgrade: (old: StoredState) => StoredState,
): Promise<StoredState> {
  if (found.problem !== null) throw found.problem;
  if (found.log !== null) return found.log.state;
  return found.oldSegments.length === 0 ? EMPTY : upgrade(await readVersion1(directory, found));
}

/**
 * Loads what recovery would find in a stopped server's directory. It changes no data and takes no lock, so it works on
 * a full or read-only disk. `upgrade` is as in `openStorage`. With `salvaging`, it reports damage there, and returns
 * what is intact.
 * @throws DirectoryLockedError if the server is running; CorruptLogError; FormatTooNewError; DiskFailedError
 */
export async function readStored(
  dir: string,
  upgrade: (old: StoredState) => StoredState,
  salvaging?: SalvageOptions,
): Promise<StoredState> {
  let unreadable: CorruptLogError | undefined;
  const onUnreadable = (file: string, offset: number): void =>
    void (unreadable ??= new CorruptLogError(file, offset, "the disk cannot read that sector"));
  const directory = new Directory(dir, salvaging === undefined ? nodeDisk : skippingBadSectors(nodeDisk, onUnreadable));
  try {
    await checkUnlocked(dir);
    const found = await survey(directory, checksum);
    await found.close();
    // The server may have started meanwhile.
    await checkUnlocked(dir);
    const { newestSegment = 0 } = salvaging ?? {};
    const isMissing = (found.names.segments.at(-1) ?? 0) < newestSegment;
    const missing = new CorruptLogError(directory.pathOf(segmentName(newestSegment)), 0, "the file is missing");
    const damage = found.problem ?? (isMissing ? missing : null);
    if (damage instanceof CorruptLogError && salvaging !== undefined) {
      salvaging.onDamage(unreadable ?? damage);
      return salvage(found);
    }
    // An unreadable sector at the end of the log looks like a torn tail, but may hold acknowledged writes.
    if (unreadable !== undefined) salvaging?.onDamage(unreadable);
    return await stateOf(directory, found, upgrade);
  } catch (error) {
    throw error instanceof KvraftError ? error : new DiskFailedError(dir, error);
  }
}
