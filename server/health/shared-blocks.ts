// The advice for a full disk that also holds a copy of the data directory. On XFS and Btrfs, `cp -a` shares a file's
// blocks with its copy, so the node gains no space when it shortens its reserve or removes a log. Node.js cannot tell
// whether a file has shared blocks, so each advice for a full disk names such copies.

import { DiskFullError } from "../../storage/index.js";

/** It says "move" and not "remove", because the copy may be the only backup. */
export const MOVE_COPIES =
  "if that disk has a copy of the data directory, move the copy to another disk, because it may share the blocks that the node frees";

/** Rethrows the error of a start, and adds `MOVE_COPIES` if the disk has no space left. */
export function throwWithCopyAdvice(error: unknown): never {
  if (error instanceof DiskFullError && (error.cause as NodeJS.ErrnoException).code === "ENOSPC") {
    const { message, stack = "" } = error;
    error.message = `${message}; ${MOVE_COPIES}`;
    error.stack = stack.replace(message, () => error.message);
  }
  throw error;
}
