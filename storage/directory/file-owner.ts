import { lchownSync, statSync } from "node:fs";
import { dirname } from "node:path";

/** Whether this process runs as root, and `directory` belongs to another user. */
export function isOfOtherUser(directory: string): boolean {
  return process.geteuid?.() === 0 && (statSync(directory, { throwIfNoEntry: false })?.uid ?? 0) !== 0;
}

/** Gives a file that root has created in another user's directory to that user, who could not open it otherwise. */
export function inheritOwner(path: string): void {
  try {
    if (!isOfOtherUser(dirname(path))) return;
    const { uid, gid } = statSync(dirname(path));
    lchownSync(path, uid, gid);
  } catch {
    // Some file systems have no owners, and root in a container may lack the right to change them.
  }
}
