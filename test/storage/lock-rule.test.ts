import { expect, test } from "vitest";

import {
  formatMount,
  mountTypeIn,
  mustAsk,
  parseMount,
  type Mount,
  type Place,
} from "../../storage/directory/lock-rule.js";

const DISK: Mount = { device: "2049", type: "ext4", host: "web" };
const linux = (bootId: string, mount: Partial<Mount> = {}): Place => ({
  kernel: `linux-${bootId}`,
  mount: { ...DISK, ...mount },
});
const empty = (kernel: string): Place => ({ kernel, mount: undefined });
const damaged = (text: string | null): Place => ({ kernel: "linux-a", mount: parseMount(text) });

const HERE = linux("a");
const GVISOR = linux("", { device: "17", type: "9p" });
const FUSE = linux("a", { device: "51", type: "fuse" });
const OVERLAY = linux("a", { device: "60", type: "overlay" });
const TMPFS = linux("a", { device: "24", type: "tmpfs" });
const NO_PROC = linux("", { type: "", host: "" });

type Asks = "always" | "never" | "with a socket" | "without a socket";

test.for<[string, Place, Place, Asks]>([
  ["a restart", HERE, HERE, "never"],
  ["a restart on tmpfs", TMPFS, TMPFS, "never"],
  ["a restart within a container", OVERLAY, OVERLAY, "never"],
  ["a restart on one FUSE mount", FUSE, FUSE, "never"],
  ["two containers on one volume", linux("a", { host: "4f2c" }), HERE, "never"],
  ["a reboot that renumbers the disks", linux("b", { device: "2065" }), HERE, "never"],
  ["an owner that may not read the boot id", linux(""), HERE, "never"],
  ["a contender that may not read the boot id", HERE, linux(""), "never"],

  ["a disk from another machine", linux("b", { host: "db" }), HERE, "with a socket"],
  ["a reboot with an overlay", { ...OVERLAY, kernel: "linux-b" }, OVERLAY, "with a socket"],
  ["a remounted overlay", linux("a", { device: "61", type: "overlay" }), OVERLAY, "with a socket"],
  ["a copy from a disk to tmpfs", HERE, TMPFS, "with a socket"],
  ["a copy from tmpfs to a disk", TMPFS, HERE, "with a socket"],
  ["a copy in an image from another machine", linux("b", { host: "ci" }), OVERLAY, "with a socket"],
  ["two containers of LXC on one volume", linux("b", { host: "db" }), linux("c"), "with a socket"],

  ["a copy from tmpfs to a FUSE layer", TMPFS, FUSE, "always"],
  ["a copy from 9p to an overlay", GVISOR, OVERLAY, "always"],
  ["an owner on an unknown type", linux("a", { device: "70", type: "newfs" }), TMPFS, "always"],
  ["a contender on a mount that was not found", TMPFS, linux("a", { type: "", host: "" }), "always"],
  ["an owner in gVisor", GVISOR, HERE, "always"],
  ["a contender in gVisor", HERE, GVISOR, "always"],
  ["two sandboxes that look alike", GVISOR, GVISOR, "always"],
  ["an owner behind a FUSE layer", FUSE, HERE, "always"],
  ["a contender behind a FUSE layer", HERE, FUSE, "always"],
  ["two FUSE mounts", linux("a", { device: "52", type: "fuse" }), FUSE, "always"],
  ["a virtual machine with its host's name and device", linux("b", { type: "virtiofs" }), HERE, "always"],
  ["two clients of NFS with one name", linux("b", { type: "nfs4" }), linux("a", { type: "nfs4" }), "always"],
  ["two processes without /proc", NO_PROC, NO_PROC, "always"],
  ["a damaged record", damaged('{"device":"20'), HERE, "always"],
  ["an unreadable record", damaged(null), HERE, "always"],
  ["two unknown mounts", damaged(null), damaged(null), "always"],

  ["an empty record of this boot", empty("linux-a"), HERE, "never"],
  ["an empty record of another boot", empty("linux-b"), HERE, "always"],
  ["an empty record from gVisor", empty("linux-"), HERE, "always"],
  ["an empty record, and no boot id on either side", empty("linux-"), GVISOR, "without a socket"],
  ["a restart on macOS", empty("darwin"), empty("darwin"), "never"],
  ["a restart on Windows", empty("win32"), empty("win32"), "never"],
  ["an owner in Docker Desktop", HERE, empty("darwin"), "always"],
  ["a contender in Docker Desktop", empty("darwin"), HERE, "always"],
])("%s", ([, owner, contender, asks]) => {
  const found = { withSocket: mustAsk(owner, contender, true), withoutSocket: mustAsk(owner, contender, false) };
  expect(found).toEqual({
    withSocket: asks === "always" || asks === "with a socket",
    withoutSocket: asks === "always" || asks === "without a socket",
  });
});

test.for(["ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs"])("a reboot needs no question on %s", (type) => {
  expect(mustAsk(linux("b", { type }), linux("a", { type }), true)).toBe(false);
});

test("a record keeps its mount, and may gain fields", () => {
  expect([parseMount(formatMount(DISK)), parseMount(formatMount(undefined))]).toEqual([DISK, undefined]);
  expect(parseMount('{"device":"2049","type":"ext4","host":"web","later":1}')).toMatchObject(DISK);
});

const MOUNTINFO = String.raw`
30 28 8:2 / /srv/old rw - xfs /dev/sda2 rw
28 1 8:1 / / rw,relatime shared:1 master:2 - ext4 /dev/sda1 rw
31 28 0:300 / /srv rw - fuse.bindfs /mnt rw
32 28 0:41 / /my\040data rw - 9p none rw
33 28 0:42 / /home rw - autofs systemd-1 rw
34 33 0:43 /@home /home rw - btrfs /dev/sda3 rw
`;

test.for<[string, string, bigint, string]>([
  ["the root", "/var/data", 0x801n, "ext4"],
  ["a name that only begins like a mount point", "/homework", 0x801n, "ext4"],
  ["an unlisted device beside a Btrfs mount", "/homework", 0x999n, ""],
  ["an unlisted device, which must not get its parent's type", "/var/data", 0x999n, ""],
  ["a mount point with a space", "/my data", 41n, "9p"],
  ["a mount that hides a deeper one", "/srv/old/data", 0x10_002cn, "fuse.bindfs"],
  ["a subvolume, whose device is not listed", "/home/ann", 77n, "btrfs"],
])("the mount's type is found for %s", ([, path, device, type]) => {
  expect(mountTypeIn(MOUNTINFO, path, device)).toBe(type);
});

test.for(["\u00a0", "\u3000", "\u2028", "\ufeff", "\r", "\v", "\f"])("a mount's paths may contain %j", (space) => {
  const mountinfo = `${MOUNTINFO}35 28 0:44 /from${space}here /shared${space}folder rw shared:3 - fuse x rw\n`;
  expect(mountTypeIn(mountinfo, `/shared${space}folder/store`, 44n)).toBe("fuse");
});

test("the mount's type is unknown without /proc", () => {
  expect(mountTypeIn("", "/data", 0x801n)).toBe("");
});
