// @module-tag slow

import { describe, expect, test } from "vitest";

import { SnapshotBlob, type Disk, type DiskFile } from "../../runtime/index.js";
import { simulate, SimDisk } from "../../sim/index.js";
import { NO_CHANGE, openStorage, type DurableStorage, type StorageWrite } from "../../storage/index.js";
import { SEED } from "../harness/runner/depth.js";
import { save as saveTo } from "./world.js";

/** The resources that can run out at each step. None of these errors harms any data. */
const SHORTAGES = {
  open: ["EMFILE", "ENFILE", "ENOMEM", "ENOSPC", "EDQUOT"],
  write: ["ENOSPC", "EDQUOT", "EFBIG", "ENOMEM"],
  rename: ["ENOSPC", "EDQUOT", "ENOMEM"],
  // Some file systems need space to remove a name.
  remove: ["ENOSPC", "EDQUOT", "ENOMEM"],
  // To sync a directory is to open it first.
  syncDirectory: ["EMFILE", "ENFILE"],
} as const;

type Step = keyof typeof SHORTAGES | "list" | "size" | "sync" | "truncate" | "close";

/** A disk that asks before each step whether to refuse it. */
function refusing(disk: Disk, refusal: (step: Step) => string | null): Disk {
  const act = <T>(step: Step, begin: () => Promise<T>): Promise<T> => {
    const code = refusal(step);
    return code === null ? begin() : Promise.reject(Object.assign(new Error(`${code}: ${step}`), { code }));
  };
  const file = (inner: DiskFile): DiskFile => ({
    size: () => act("size", () => inner.size()),
    read: (position, length) => inner.read(position, length),
    write: (bytes, position) => act("write", () => inner.write(bytes, position)),
    sync: () => act("sync", () => inner.sync()),
    truncate: (size) => act("truncate", () => inner.truncate(size)),
    close: () => act("close", () => inner.close()),
  });
  return {
    ...disk,
    list: (path) => act("list", () => disk.list(path)),
    open: async (path, mode) => file(await act("open", () => disk.open(path, mode))),
    rename: (from, to) => act("rename", () => disk.rename(from, to)),
    remove: (path) => act("remove", () => disk.remove(path)),
    syncDirectory: (path) => act("syncDirectory", () => disk.syncDirectory(path)),
  };
}

const rows = (index: number): StorageWrite => ({
  ...NO_CHANGE,
  firstIndex: index,
  entries: [[1, 0, Buffer.alloc(600, index)]],
});
const snapshot = (index: number): StorageWrite["snapshot"] => ({
  index,
  metadata: [1],
  data: new SnapshotBlob([Buffer.alloc(100, index)]),
});

/** Three files of the log, a snapshot of the server's own, and one from elsewhere with what comes after it. */
async function live(storage: DurableStorage, onSaved = (_index: number): unknown => null): Promise<void> {
  const save = async (write: StorageWrite): Promise<void> => {
    await saveTo(storage, write);
    if (write.entries.length > 0) onSaved(write.firstIndex);
  };
  for (let index = 1; index <= 5; index++) await save(rows(index));
  await save({ ...NO_CHANGE, snapshot: snapshot(4) });
  await save(rows(6));
  await save({ ...NO_CHANGE, snapshot: snapshot(20), isInstalled: true, truncateFrom: 21 });
  for (let index = 21; index <= 23; index++) await save(rows(index));
}

describe.each(Object.entries(SHORTAGES))("a shortage at %s", (step, codes) => {
  test.each(codes)("%s: the storage waits and resumes, whenever it occurs", async (code) => {
    let refusals = 0;
    for (let at = 1; refusals === 2 * (at - 1); at++) {
      await simulate({ seed: SEED }, async (runtime) => {
        const disk = new SimDisk(runtime, { latencyMs: [1, 1] });
        let count = -Infinity;
        const refusal = (asked: Step): string | null => {
          if (asked !== step || ++count < at || count > at + 1) return null;
          refusals++;
          return code;
        };
        const open = (): Promise<DurableStorage> =>
          openStorage({ dir: "/data", disk: refusing(disk.mount(), refusal), runtime, segmentBytes: 1024 });
        const storage = await open();
        count = 0;
        await live(storage);
        expect(storage.health.state).toBe("ok");
        await storage.close();
        count = Infinity;
        disk.losePower();
        const found = (await open()).load();
        expect(found.snapshot?.index).toBe(20);
        expect(found.entries).toHaveLength(3);
      });
    }
    expect(refusals).toBeGreaterThan(2);
  });
});

describe.each(["once", "from then on"])("a full disk that fails %s", (duration) => {
  /**
   * Runs `live`, while some writes and removals find no space. The `failAt`-th operation gets an I/O
   * error. Returns the kind of that operation, or null if there were fewer.
   */
  const run = (failAt: number, isDamaged: boolean): Promise<Step | null> =>
    simulate({ seed: SEED, limitMs: 60_000 }, async (runtime) => {
      const disk = new SimDisk(runtime, { latencyMs: [1, 1] });
      let isOpen = false;
      let count = 0;
      let writes = 0;
      let removals = 0;
      let failed: Step | null = null;
      const refusal = (step: Step): string | null => {
        if (!isOpen) return null;
        if (++count === failAt) failed = step;
        if (count === failAt || (count > failAt && duration === "from then on")) return "EIO";
        // Refused removals leave work for the cleanup that precedes the retry of a write.
        if (step === "remove" || step === "list") return ++removals % 2 === 1 ? "ENOSPC" : null;
        return step === "write" && ++writes % 5 === 0 ? "ENOSPC" : null;
      };
      const open = (): Promise<DurableStorage> =>
        openStorage({ dir: "/data", disk: refusing(disk.mount(), refusal), runtime, segmentBytes: 1024 });
      const storage = await open();
      isOpen = true;
      // The cleanup moves a damaged file aside instead of removing it.
      if (isDamaged) storage.condemn();

      let savedIndex = 0;
      const error = await live(storage, (index) => (savedIndex = index)).catch((cause: Error) => cause);
      if (error !== undefined) expect(error).toMatchObject({ code: "DISK_FAILED", cause: { code: "EIO" } });
      await storage.close().catch((cause: Error) => expect(cause).toMatchObject({ code: "EIO" }));

      // The same process opens the directory again, so `close` must have released the lock.
      isOpen = false;
      const found = (await open()).load();
      expect((found.snapshot?.index ?? 0) + found.entries.length).toBeGreaterThanOrEqual(savedIndex);
      return failed;
    });

  test.each([
    ["obsolete", ["close", "list", "open", "remove", "rename", "size", "sync", "syncDirectory", "truncate", "write"]],
    ["damaged", ["close", "list", "open", "remove", "rename", "size", "sync", "syncDirectory", "truncate", "write"]],
  ])(
    "at any operation, with %s files: no write hangs or is lost, and close frees the directory",
    async (files, kinds) => {
      const failedKinds = new Set<Step>();
      for (let failAt = 1; ; failAt++) {
        const failed = await run(failAt, files === "damaged");
        if (failed === null) break;
        failedKinds.add(failed);
      }
      expect([...failedKinds].sort()).toEqual(kinds);
    },
  );
});

test("a shortage at startup is an error that says what to do, and the next start succeeds", async () => {
  for (const code of ["EMFILE", "ENOSPC"]) {
    let refused = 0;
    for (let at = 1; refused === at - 1; at++) {
      await simulate({ seed: SEED }, async (runtime) => {
        const disk = new SimDisk(runtime);
        let count = 0;
        const refusal = (step: Step): string | null => {
          if (!SHORTAGES[step]?.includes(code) || ++count !== at) return null;
          refused++;
          return code;
        };
        const open = (): Promise<DurableStorage> =>
          openStorage({ dir: "/data", disk: refusing(disk.mount(), refusal), runtime, segmentBytes: 1024 });
        const first = await open().catch((error: Error) => error);
        if (first instanceof Error) {
          expect(first).toMatchObject({ code: "DISK_FULL" });
          expect(first.message).toMatch(code === "EMFILE" ? /ulimit -n/ : /no space is left/);
        }
        count = Infinity;
        await live(first instanceof Error ? await open() : first);
      });
    }
  }
});
