import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";

import { onTestFinished } from "vitest";

export const modeOf = (path: string): number => statSync(path).mode & 0o777;

/** Lists the paths below a directory that other users have access to. They cannot reach the lock sockets. */
export function openToOthers(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    const found = entry.isSocket() || (modeOf(path) & 0o077) === 0 ? [] : [path];
    return entry.isDirectory() ? [...found, ...openToOthers(path)] : found;
  });
}

/** The usual umask: new files are world-readable unless the process restricts them. */
export function withUsualRights(): void {
  const before = process.umask(0o022);
  onTestFinished(() => void process.umask(before));
}
