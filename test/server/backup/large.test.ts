// @module-tag slow

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { expect, test } from "vitest";

import { EntryType } from "../../../consensus/index.js";
import { OpKind } from "../../../kvraft/internal.js";
import { encode, type Disk } from "../../../runtime/index.js";
import { writeBackup, type BackupPart } from "../../../server/backup/format.js";
import { inspectBackup, restore } from "../../../server/index.js";
import { EntryKind } from "../../../service/internal.js";
import { nodeDisk } from "../../../storage/index.js";
import { collect } from "../../harness/backups.js";
import { scratch } from "../../harness/process/nodes.js";

const GROUP_BYTES = 3 << 20;

function* partsOf(count: number): Generator<BackupPart> {
  const groups = Array.from({ length: count }, (_, i) => `g${i}`);
  const about = { createdAtMs: 0, release: "", clusterId: "kvraft", engine: "raft" };
  yield { type: "header", header: { ...about, source: "directory", groups } };
  for (const name of groups) {
    yield { type: "group", group: { name, kind: "kv", index: 0, term: 0 } };
    const commands = [
      [EntryKind.rules, 1],
      [EntryKind.plain, [OpKind.put, name, new Uint8Array(GROUP_BYTES)]],
    ];
    yield { type: "entries", entries: commands.map((command) => [1, EntryType.command, encode(command)]) };
  }
}

/** Returns the real disk, with another `open`. */
function diskWith(open: Disk["open"]): Disk {
  return new Proxy(nodeDisk, { get: (disk, name) => (name === "open" ? open : Reflect.get(disk, name).bind(disk)) });
}

test("a restore and an inspection hold a few groups of twelve, while they read and while they write", async () => {
  setFlagsFromString("--expose-gc");
  const gc = runInNewContext("gc");
  const used = () => (gc(), gc(), process.memoryUsage().heapUsed + process.memoryUsage().arrayBuffers);
  const before = used();
  const samples: number[] = [];
  async function* backup() {
    yield* writeBackup(partsOf(12));
    samples.push(used() - before);
  }
  const disk = diskWith((path, mode) => {
    if (/g11.snapshot/.test(path) && mode === "create") samples.push(used() - before);
    return nodeDisk.open(path, mode);
  });
  const dataDir = scratch();
  expect((await inspectBackup(backup())).groups.map(({ store }) => store!.keys)).toEqual(Array(12).fill(1));
  await restore(backup(), { dataDir, disk });
  expect(samples.length).toBe(3);
  expect(Math.max(...samples) / GROUP_BYTES).toBeLessThan(8);
  expect(readdirSync(dataDir)).toEqual(["node-1"]);
});

test("a large backup leaves nothing behind if its end is damaged, or if its temporary file fails", async () => {
  const whole = await collect(writeBackup(partsOf(3)));
  const parent = scratch();
  const dataDir = join(parent, "new");
  await expect(restore([whole.subarray(0, -1)], { dataDir })).rejects.toMatchObject({ code: "BACKUP_TRUNCATED" });
  const full = diskWith(() => Promise.reject(Object.assign(new Error("full"), { code: "ENOSPC" })));
  await expect(restore([whole], { dataDir, disk: full })).rejects.toThrow(/free some; then run the restore again$/);
  expect(readdirSync(parent)).toEqual([]);

  const flipping = diskWith(async (path, mode) => {
    const file = await nodeDisk.open(path, mode);
    const read = file.read.bind(file);
    if (path.includes("spool")) file.read = async (at, length) => (await read(at, length)).fill(1, 5000, 5001);
    return file;
  });
  await expect(restore([whole], { dataDir, disk: flipping })).rejects.toMatchObject({ code: "DISK_FAILED" });
  expect(readdirSync(dataDir, { recursive: true, withFileTypes: true }).filter((each) => each.isFile())).toEqual([]);
});
