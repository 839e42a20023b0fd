// @module-tag slow
// A clean stop whose last sync is slow, on the real file system and with the file watch that a node uses.

import { readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";

import { beforeEach, expect, test } from "vitest";

import { realRuntime } from "../../runtime/index.js";
import { segmentName } from "../../storage/file-names.js";
import { FileWatch, nodeDisk, openStorage } from "../../storage/index.js";
import { scratch } from "../harness/process/nodes.js";
import { save, texts, write } from "./world.js";

const logOf = (dir) => join(dir, segmentName(1));

/**
 * Writes an entry and closes the storage. The last sync, which is that of the seal, takes `syncMs` on the storage's
 * clock, and `duringSync` runs before it returns. Resolves to the calls that the storage has made to close.
 */
async function stop(dir, syncMs, duringSync = async () => {}) {
  const real = realRuntime();
  let nowMs = 0;
  const clock = Object.assign(Object.create(real.clock), { now: () => nowMs, setTimeout() {}, clearTimeout() {} });
  const watch = new FileWatch(nodeDisk, clock);
  const calls = [];
  let isClosing = false;

  async function open(path, mode) {
    const file = await watch.disk.open(path, mode);
    const sync = async () => {
      await file.sync();
      if (!isClosing) return;
      calls.push("sync");
      nowMs += syncMs;
      await duringSync();
    };
    const truncate = (size) => {
      if (isClosing) calls.push("truncate");
      return file.truncate(size);
    };
    // Only `writeSynced` preallocates. Without that method, the storage syncs by a call of its own.
    return { ...file, write: file.writeSynced ?? file.write, writeSynced: undefined, sync, truncate };
  }
  const noteClosedEnd = async () => void calls.push("record");
  const storage = await openStorage({ dir, disk: { ...watch.disk, open }, runtime: { ...real, clock }, noteClosedEnd });
  watch.start();
  await save(storage, write(1, "a"));

  isClosing = true;
  watch.close();
  await storage.close();
  return calls;
}

beforeEach(({ skip }) => skip(process.platform !== "linux", "only Linux preallocates, and has anything to trim"));

test.each([
  [500, ["sync", "record", "truncate"]],
  [501, ["sync", "truncate"]],
])("a stop whose last sync takes %i ms makes the calls %j", async (syncMs, calls) => {
  const dir = scratch();
  expect(await stop(dir, syncMs)).toEqual(calls);
});

test.each([1, 600])("a stop leaves alone a log that was taken over during a sync of %i ms", async (syncMs) => {
  const dir = scratch();
  let log;
  const calls = await stop(dir, syncMs, async () => {
    for (const name of readdirSync(dir)) if (name.startsWith("lock-")) rmSync(join(dir, name));
    const successor = await openStorage({ dir });
    await save(successor, write(2, "b"));
    await successor.close();
    log = readFileSync(logOf(dir));
  });
  expect(calls).not.toContain("truncate");
  expect(readFileSync(logOf(dir)).equals(log)).toBe(true);

  const reopened = await openStorage({ dir });
  expect(texts(reopened)).toEqual(["a", "b"]);
  await reopened.close();
});

test("a stop leaves alone a log that was moved during a slow sync", async () => {
  const dir = scratch();
  const moved = join(scratch(), "moved");
  expect(await stop(dir, 600, async () => renameSync(dir, moved))).toEqual(["sync"]);
});
