// Decides whether a lock's socket that refuses, or is missing, proves that its owner has died. It does so only if both
// processes reach the directory through one file system of one kernel. A virtual machine, a sandbox such as gVisor and
// a FUSE layer all share the files, but not the sockets.
//
// In doubt the contender asks the owner (doubtful-locks.ts), because a needless wait costs seconds, and a wrong
// takeover costs the data.

import { realpathSync, statSync } from "node:fs";
import { hostname } from "node:os";

import { readOrEmpty } from "../../runtime/index.js";

/** How a process on Linux reaches a directory. A field is empty if it is unknown. */
export interface Mount {
  readonly device: string;
  readonly type: string;
  readonly host: string;
}

/** Where a process runs, as its lock's record says. */
export interface Place {
  /** The platform, and on Linux the boot id. Docker's containers share their host's, but LXC gives each its own. */
  readonly kernel: string;
  /**
   * Undefined on other platforms, and for an empty record, which a full disk can leave. Release 0.10.0 of kvraft wrote
   * only empty records.
   */
  readonly mount: Mount | undefined;
}

/** `Place.kernel` is `linux-<boot id>` on Linux, so it has this value if the boot id cannot be read. */
const UNIDENTIFIED_KERNEL = "linux-";
const UNKNOWN_MOUNT: Mount = { device: "", type: "", host: "" };
/** Only one kernel at a time mounts these file systems. */
const LOCAL_TYPES: ReadonlySet<string> = new Set(["ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs"]);
/**
 * Unlike a network or shared folder, these file systems never show the files of another kernel. So if a live owner's
 * record is visible on one of them, its socket is too.
 */
const TYPES_THAT_SHOW_SOCKETS: ReadonlySet<string> = new Set([...LOCAL_TYPES, "tmpfs", "overlay"]);

/** Whether the owner of a lock that accepts no connection may still be alive. */
export function mustAsk(owner: Place, contender: Place, hasSocket: boolean): boolean {
  const kernelsDiffer = owner.kernel !== contender.kernel;
  const isSameBoot = !kernelsDiffer && owner.kernel !== UNIDENTIFIED_KERNEL;
  const theirs = owner.mount;
  const ours = contender.mount;

  // Without both mounts, only the kernels can be compared.
  if (theirs === undefined || ours === undefined) {
    if (kernelsDiffer) return true;
    // Two unidentified kernels may only look equal. A missing socket is then reason enough to ask.
    return owner.kernel === UNIDENTIFIED_KERNEL && !hasSocket;
  }

  // A copy by tar, git or an image build keeps the record and drops the socket. The copy has no owner to ask.
  const isCopy = !hasSocket && TYPES_THAT_SHOW_SOCKETS.has(theirs.type) && TYPES_THAT_SHOW_SOCKETS.has(ours.type);
  if (isCopy) return false;

  const isSameFileSystem = isSameBoot && ours.device !== "" && theirs.device === ours.device;
  // This holds across a reboot, which changes the boot id, and may change the device number.
  const isSameLocalDisk = theirs.host === ours.host && theirs.type === ours.type && LOCAL_TYPES.has(ours.type);
  return !isSameFileSystem && !isSameLocalDisk;
}

/** Returns the place from which this process reaches a directory. */
export function placeOf(directory: string): Place {
  if (process.platform !== "linux") return { kernel: process.platform, mount: undefined };
  const bootId = readOrEmpty("/proc/sys/kernel/random/boot_id").replaceAll(/[^\w-]/g, "");
  return { kernel: `linux-${bootId}`, mount: mountOf(directory) };
}

function mountOf(directory: string): Mount {
  try {
    const { dev } = statSync(directory, { bigint: true });
    // The `statfs` call would be simpler, but for a shared folder (9p) it reports the type of the host's file system.
    const type = mountTypeIn(readOrEmpty("/proc/self/mountinfo"), realpathSync(directory), dev);
    // `mustAsk` uses the host only with a known type, so do not read it otherwise. The type is unknown under Deno
    // without access to /proc, and there `hostname()` would prompt the user for a permission.
    return { device: String(dev), type, host: type === "" ? "" : hostname() };
  } catch {
    return UNKNOWN_MOUNT;
  }
}

/**
 * Matches a line of /proc/self/mountinfo, and captures the three marked fields:
 *
 *     36 35 8:1 / /mnt/data rw,noatime shared:1 - ext4 /dev/sda1 rw
 *           ^^^   ^^^^^^^^^                       ^^^^
 *        device   mount point                     type
 *
 * The pattern avoids `\S` and `.`, because a path may hold Unicode spaces and line separators, which the kernel does
 * not escape.
 */
const MOUNTINFO_LINE = /^\d+ \d+ ([^ ]+) [^ ]+ ([^ ]+) (?:[^ ]+ )+?- ([^ ]+)/;

/** Returns the type of the mount that holds a real path, from the text of /proc/self/mountinfo, or "" if in doubt. */
export function mountTypeIn(mountinfo: string, path: string, device: bigint): string {
  const enclosing = mountinfo
    .split("\n")
    .flatMap((line) => {
      const [, numbers, point, type] = MOUNTINFO_LINE.exec(line) ?? [];
      return point === undefined || type === undefined ? [] : { numbers, point: unescaped(point), type };
    })
    .filter(({ point }) => point === "/" || `${path}/`.startsWith(`${point}/`))
    .sort((a, b) => a.point.length - b.point.length);

  // The longest mount point need not be the visible one: a later mount on /a hides an earlier one on /a/b. So take the
  // longest that has the path's device.
  const mount = enclosing.findLast(({ numbers }) => numbers === majorAndMinor(device));
  if (mount !== undefined) return mount.type;

  // The device of a Btrfs subvolume is not listed. Any other mismatch leaves the type unknown, so a contender asks.
  return enclosing.at(-1)?.type === "btrfs" ? "btrfs" : "";
}

/** The kernel writes a space as \040. */
function unescaped(point: string): string {
  return point.replaceAll(/\\([0-7]{3})/g, (_, octal: string) => String.fromCodePoint(Number.parseInt(octal, 8)));
}

/** Splits a device number as major(3) and minor(3) do. */
function majorAndMinor(device: bigint): string {
  const major = (device >> 8n) & 0xfffn;
  const minor = (device & 0xffn) | ((device >> 12n) & 0xf_ff00n);
  return `${major}:${minor}`;
}

/** Returns the content of a record. */
export function formatMount(mount: Mount | undefined): string {
  return mount === undefined ? "" : `${JSON.stringify(mount)}\n`;
}

/**
 * Parses the content of a record. An empty record names no mount, and gives undefined. A record that is damaged, or
 * could not be read (`text` is null), gives a mount with empty fields, which matches no other.
 */
export function parseMount(text: string | null): Mount | undefined {
  if (text === "") return undefined;
  if (text === null) return UNKNOWN_MOUNT;
  try {
    return { ...UNKNOWN_MOUNT, ...(JSON.parse(text) as Partial<Mount>) };
  } catch {
    return UNKNOWN_MOUNT;
  }
}
