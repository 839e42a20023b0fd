import { describe, expect, test } from "vitest";

import { SnapshotBlob, type Disk, type DiskFile } from "../../runtime/index.js";
import { simulate, SimDisk } from "../../sim/index.js";
import { NO_CHANGE, openStorage, type DurableStorage, type StorageWrite } from "../../storage/index.js";
import { SEED } from "../harness/runner/depth.js";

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

type Step = keyof typeof SHORTAGES;

/** A disk that asks before each step whether to refuse it. */
function refusing(disk: Disk, refusal: (step: Step) => string | null): Disk {
  const act = <T>(step: Step, begin: () => Promise<T>): Promise<T> => {
    const code = refusal(step);
    return code === null ? begin() : Promise.reject(Object.assign(new Error(`${code}: ${step}`), { code }));
  };
  const file = (inner: DiskFile): DiskFile => ({
    size: () => inner.size(),
    read: (position, length) => inner.read(position, length),
    write: (bytes, position) => act("write", () => inner.write(bytes, position)),
    sync: () => inner.sync(),
    truncate: (size) => inner.truncate(size),
    close: () => inner.close(),
  });
  return {
    ...disk,
    open: async (path, mode) => file(await act("open", () => disk.open(path, mode))),
    rename: (from, to) => act("rename", () => disk.rename(from, to)),
    remove: (path) => act("remove", () => disk.remove(path)),
    syncDirectory: (path) => act("syncDirectory", () => disk.syncDirectory(path)),
  };
}

const rows = (index: number): StorageWrite => ({
  ...NO_CHANGE,
  firstIndex: index,
  rows: [[1, 0, Buffer.alloc(600, index)]],
});
const snapshot = (index: number): StorageWrite["snapshot"] => ({
  index,
  about: [1],
  data: new SnapshotBlob([Buffer.alloc(100, index)]),
});

/** Three files of the log, a snapshot of the server's own, and one from elsewhere with what comes after it. */
async function live(storage: DurableStorage): Promise<void> {
  const save = (write: StorageWrite): Promise<void> =>
    new Promise((resolve, reject) => {
      storage.write(write, (error) => (error === null ? resolve() : reject(error)));
    });
  for (let index = 1; index <= 5; index++) await save(rows(index));
  await save({ ...NO_CHANGE, snapshot: snapshot(4) });
  await save(rows(6));
  await save({ ...NO_CHANGE, snapshot: snapshot(20), isForeign: true, cutFrom: 21 });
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
        expect(found.rows).toHaveLength(3);
      });
    }
    expect(refusals).toBeGreaterThan(2);
  });
});

test("a shortage at startup is an error that says what to do, and the next start succeeds", async () => {
  for (const code of ["EMFILE", "ENOSPC"]) {
    let refused = 0;
    for (let at = 1; refused === at - 1; at++) {
      await simulate({ seed: SEED }, async (runtime) => {
        const disk = new SimDisk(runtime);
        let count = 0;
        const refusal = (step: Step): string | null => {
          if (!(SHORTAGES[step] as readonly string[]).includes(code) || ++count !== at) return null;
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
