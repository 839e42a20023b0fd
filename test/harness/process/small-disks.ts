import { spawnSync } from "node:child_process";
import { closeSync, openSync, rmSync, writeSync } from "node:fs";
import { join } from "node:path";

import type { ProcessCluster } from "./process-cluster.js";

/** A way to exhaust a running process's disk space, and to free it again. */
export interface SmallDisk {
  readonly name: string;
  /** Returns the command prefix for a node with its data in `directory`. Undefined if no prefix is needed. */
  readonly starterFor: ((directory: string) => readonly string[]) | undefined;
  fill(cluster: ProcessCluster, id: number): void;
  free(cluster: ProcessCluster, id: number): void;
}

const DISK_BYTES = 8 << 20;
const FILLER = "filler";

/**
 * Mounts a private tmpfs in the process's own mount namespace, which disappears with the process. An unprivileged user
 * first becomes root in a user namespace, if the system allows that.
 */
const MOUNT = `mount -t tmpfs -o size=${DISK_BYTES} tmpfs "$0" && exec "$@"`;
const NAMESPACE = ["unshare", "--map-root-user", "--mount", "sh", "-c", MOUNT];

const tmpfs: SmallDisk = {
  name: "a small tmpfs",
  starterFor: (directory) => [...NAMESPACE, directory],
  fill: (cluster, id) => {
    const fd = openSync(fillerOf(cluster, id), "w");
    try {
      for (let size = 64 << 10; size >= 1; size >>= 1) while (takes(fd, size));
    } finally {
      closeSync(fd);
    }
  },
  free: (cluster, id) => rmSync(fillerOf(cluster, id)),
};

function fillerOf(cluster: ProcessCluster, id: number): string {
  return join(cluster.liveDataOf(id), FILLER);
}

function takes(fd: number, bytes: number): boolean {
  try {
    return writeSync(fd, Buffer.alloc(bytes, 1)) === bytes;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOSPC") return false;
    throw error;
  }
}

/** Sets the file size limit (`ulimit -f`) of a running process to one byte. This needs no privileges. */
const fileLimit: SmallDisk = {
  name: "a limit on the size of files",
  starterFor: undefined,
  fill: (cluster, id) => limitFiles(cluster, id, "1:"),
  free: (cluster, id) => limitFiles(cluster, id, "unlimited:"),
};

function limitFiles(cluster: ProcessCluster, id: number, limit: string): void {
  const { pid } = cluster.running(id);
  const { status, stderr, error } = spawnSync("prlimit", ["--pid", String(pid), `--fsize=${limit}`], {
    encoding: "utf8",
  });
  if (status !== 0) throw new Error(`prlimit (of util-linux) cannot limit process ${pid}: ${stderr ?? String(error)}`);
}

/** If mounting is not permitted, as in some containers, the file size limit is used for both cases. */
export function smallDisks(): readonly SmallDisk[] {
  const [file, ...args] = [...NAMESPACE, "/mnt", "true"];
  const { status, stderr, error } = spawnSync(file, args, { encoding: "utf8" });
  if (status === 0) return [tmpfs, fileLimit];
  console.log(`no tmpfs can be mounted here (${(stderr ?? String(error)).trim()}): only a limit on files is tried`);
  return [fileLimit];
}
