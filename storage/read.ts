import { KvraftError } from "../runtime/index.js";
import { checkUnlocked } from "./directory-lock.js";
import { CorruptLogError, DiskFailedError } from "./errors.js";
import { Directory } from "./files.js";
import { checksum } from "./format.js";
import { nodeDisk } from "./node-disk.js";
import { salvage } from "./salvage.js";
import { survey } from "./survey.js";
import { EMPTY, type StoredState } from "./types.js";
import { readVersion1 } from "./version-1.js";

/**
 * Loads what recovery would find in a stopped server's directory. It writes nothing, not even a lock, so it works on a full or
 * read-only disk. `upgrade` is as in `openStorage`. With `onDamage`, it reports damage there, and returns what is intact.
 * @throws DirectoryLockedError if the server is running; CorruptLogError; FormatTooNewError; DiskFailedError
 */
export async function readStored(
  dir: string,
  upgrade: (old: StoredState) => StoredState,
  onDamage?: (error: CorruptLogError) => void,
): Promise<StoredState> {
  const directory = new Directory(dir, nodeDisk);
  try {
    await checkUnlocked(dir);
    const found = await survey(directory, checksum);
    await found.close();
    // The server may have started meanwhile.
    await checkUnlocked(dir);
    if (found.problem instanceof CorruptLogError && onDamage !== undefined) {
      onDamage(found.problem);
      return salvage(found);
    }
    if (found.problem !== null) throw found.problem;
    if (found.log !== null) return found.log.state;
    return found.oldSegments.length === 0 ? EMPTY : upgrade(await readVersion1(directory, found));
  } catch (error) {
    throw error instanceof KvraftError ? error : new DiskFailedError(dir, error);
  }
}
