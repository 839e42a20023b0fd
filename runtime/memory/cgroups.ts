// Finds the memory limit that Linux's control groups put on this process. A cgroup's limit binds all cgroups below it,
// such as the services of a systemd slice, but `process.constrainedMemory()` reads only the process's own.

/** Returns a file's text, or "" if it cannot be read. */
type Read = (path: string) => string;

const MOUNT = "/sys/fs/cgroup";
/**
 * A line of /proc/self/cgroup is "id:controllers:path". If a host has both versions, a controller that v1 lists belongs
 * to v1.
 */
const V1_PATH = /^\d+:(?:[^:\n]*,)?memory(?:,[^:\n]*)?:(\/.*)$/m;
const V2_PATH = /^0::(\/.*)$/m;

/**
 * Returns the lowest memory limit of this process's cgroup and its ancestors, in bytes, or Infinity if there is none.
 */
export function cgroupMemoryBytes(read: Read): number {
  const membership = read("/proc/self/cgroup");
  const [, v1Path] = V1_PATH.exec(membership) ?? [];
  const [, v2Path] = V2_PATH.exec(membership) ?? [];
  const limits =
    v1Path === undefined
      ? ancestry(MOUNT, v2Path).flatMap((directory) => v2Limits(directory, read))
      : ancestry(`${MOUNT}/memory`, v1Path).flatMap((directory) => v1Limits(directory, read));
  // Without a limit, v2 says "max", and v1 gives a number near 2^63.
  return Math.min(...limits.map(Number).filter((bytes) => bytes > 0 && Number.isSafeInteger(bytes)));
}

/**
 * Returns the directories of a cgroup and of its ancestors, beginning with the mount point. In a container only the
 * mount point may exist, and it is then the container's own cgroup.
 */
function ancestry(mount: string, path: string | undefined): string[] {
  const names = path?.split("/").filter((name) => name !== "");
  // A process outside the root of its cgroup namespace sees none of its ancestors.
  if (names === undefined || names.includes("..")) return [];
  return [mount, ...names.map((_, i) => [mount, ...names.slice(0, i + 1)].join("/"))];
}

/** Above `memory.high` the kernel throttles a process so hard that it is of no use. */
function v2Limits(directory: string, read: Read): string[] {
  return [read(`${directory}/memory.max`), read(`${directory}/memory.high`)];
}

/** The hierarchical limit includes the ancestors that a container cannot see. */
function v1Limits(directory: string, read: Read): string[] {
  const [, inherited = ""] = /^hierarchical_memory_limit (\d+)$/m.exec(read(`${directory}/memory.stat`)) ?? [];
  return [read(`${directory}/memory.limit_in_bytes`), inherited];
}
