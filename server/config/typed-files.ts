// The paths that people type in settings: a leading `~`, and why a file that they name was not read.

import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";

import { InvalidArgumentError } from "../../runtime/index.js";

/** Says why a file that a setting names was not read, as the end of a sentence about that file. */
export function whyUnreadable(cause: unknown): string {
  if (cause instanceof InvalidArgumentError) return `cannot be used: ${cause.message}`;
  const code = (cause as NodeJS.ErrnoException).code ?? String(cause);
  if (code !== "EISDIR") return `cannot be read (${code})`;
  return (
    "is a directory (EISDIR); name a file. Docker mounts an empty directory in place of a file that is missing on the " +
    "host: if this one is empty, put the file in its place on the host, and create the container again"
  );
}

/**
 * Replaces a leading `~` by the home directory, which a shell does not do in quotes, files or `--flag=~/x`. A path that
 * exists literally under `folder` is kept, because an older release may have put a node's data into a folder named `~`.
 */
export function expandHome(path: string, folder = "."): string {
  if (!/^~($|[/\\])/.test(path) || existsSync(resolve(folder, path))) return path;
  return join(homedir(), path.slice(2));
}
