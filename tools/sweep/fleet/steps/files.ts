// Copies data directories between simulated disks, as an operator does to move a node or to install a restored backup.

import { posix } from "node:path";

import { poll, type Disk } from "../../../../runtime/index.js";
import type { Fleet } from "../fleet.js";
import type { FleetMachine } from "../machine.js";

const RETRY_MS = 100;

/** The files of a directory tree, by path. */
export type Files = ReadonlyMap<string, Uint8Array>;

export async function readFiles(disk: Disk, directory: string): Promise<Files> {
  const files = new Map<string, Uint8Array>();
  for (const name of await disk.list(directory)) {
    // Files that were moved aside may be unreadable, and no node needs them.
    if (name.startsWith("damaged-")) continue;
    const path = posix.join(directory, name);
    const inner = await readFiles(disk, path).catch(() => null);
    for (const [file, bytes] of inner ?? [[path, await disk.read(path)]]) files.set(file, bytes);
  }
  return files;
}

/** Copies files to a machine that is off. It begins again if a disk fault interferes. */
export async function writeFiles({ clock }: Fleet, machine: FleetMachine, files: Files): Promise<void> {
  const attempt = async (): Promise<boolean> => {
    const disk = machine.disk.mount();
    for (const path of files.keys()) machine.disk.lose(path);
    await Promise.all([...files].map(([path, bytes]) => writeFile(disk, path, bytes)));
    return true;
  };
  await poll(clock, { intervalMs: RETRY_MS }, () => attempt().catch(() => false));
}

async function writeFile(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  await disk.makeDirectory(posix.dirname(path));
  const file = await disk.open(path, "create");
  for (let done = 0; done < bytes.length;) done += await file.write(bytes.subarray(done), done);
  await file.sync();
  await file.close();
  await disk.syncDirectory(posix.dirname(path));
}
