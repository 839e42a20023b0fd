// Paths on a `Disk`, which may be a simulated one. A path that begins with one slash keeps its POSIX form on Windows,
// which accepts that too. So a simulated node uses the same paths, and sends the same messages, on every host.

import { join, posix, resolve } from "node:path";

const isPosix = (path: string): boolean => /^\/(?!\/)[^\\]*$/.test(path);

export function joinPath(directory: string, ...names: string[]): string {
  return isPosix(directory) ? posix.join(directory, ...names) : join(directory, ...names);
}

export function absolutePath(path: string): string {
  return isPosix(path) ? posix.resolve(path) : resolve(path);
}
