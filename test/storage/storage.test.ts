import { describe, expect, test } from "vitest";

import { formatInspection, inspect, Persister, withWrite, type Row, type StorageHealth } from "../../storage/index.js";
import { writesAndSyncsAtOnce } from "./bugs.js";
import { change, inWorld, save, SEGMENT, snapshotAt, texts, type World, write } from "./world.js";

describe("durable storage", () => {
  test("streams a snapshot's chunks to disk, also when its writes are wrapped", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      let writes = 0;
      const watched = withWrite(storage, (made, done) => {
        writes++;
        storage.write(made, done);
      });
      await save(storage, write(1, "a", "b"));
      const pieces = async function* (): AsyncGenerator<Uint8Array> {
        yield* [Uint8Array.of(1, 2), Uint8Array.of(3)];
      };
      const data = await watched.take!(2, pieces());
      expect(data.at(0, 3)).toBeNull();
      expect(await data.read(0, 3)).toEqual(Uint8Array.of(1, 2, 3));
      await new Promise<void>((resolve) => {
        watched.write(change({ snapshot: { index: 2, metadata: [1], data } }), () => resolve());
      });
      expect(writes).toBe(1);
      await storage.close();
      expect((await world.reopen()).load().snapshot?.data.parts).toEqual([Uint8Array.of(1, 2, 3)]);
      expect(withWrite(new Persister(), () => {}).take).toBeUndefined();
    }));

  test("discards a snapshot in progress when another server's is installed", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      await save(storage, write(1, "a", "b"));
      let finish = (): void => {};
      const overtaken = new Promise<void>((resolve) => (finish = resolve));
      const pieces = async function* (): AsyncGenerator<Uint8Array> {
        yield Uint8Array.of(1);
        await overtaken;
        yield Uint8Array.of(2);
      };
      const taken = storage.take!(2, pieces());
      await save(storage, change({ isInstalled: true, snapshot: snapshotAt(5) }));
      finish();
      await taken;
      const snapshots = world.machine.names("/data").filter((name) => name.startsWith("snapshot-"));
      expect(snapshots).toEqual(["snapshot-0000000000000005.data"]);
      await storage.close();
    }));

  test("stores entries by index, the hard state and the snapshot", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      expect(storage.load()).toEqual({ hardState: null, snapshot: null, entries: [] });
      await save(storage, { ...write(1, "a", "b", "c"), hardState: [1, 2] });
      await save(storage, { ...write(2, "B", "C", "D"), truncateFrom: 2 });
      await save(storage, write(7, "G"));
      await save(storage, write(3, "c"));
      await save(storage, change({ snapshot: snapshotAt(2) }));
      await storage.close();
      const again = await world.reopen();
      expect(again.load().hardState).toEqual([1, 2]);
      expect(texts(again)).toEqual(["c", "D", "-", "-", "G"]);
      expect(again.load().snapshot).toMatchObject({ index: 2, metadata: [1] });
      expect(Uint8Array.from(Buffer.concat(again.load().snapshot!.data.parts))).toEqual(new Uint8Array(10).fill(2));
      expect(again.recovery).toEqual({ cut: null, removed: [], lostSnapshot: false });
    }));

  test("an installed snapshot replaces the entries up to its index, and the truncated ones", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      await save(storage, write(1, "a", "b", "c", "d"));
      await save(storage, change({ snapshot: snapshotAt(3), isInstalled: true }));
      expect(texts(await world.reopen())).toEqual(["d"]);
      const again = await world.reopen();
      await save(again, change({ snapshot: snapshotAt(10), isInstalled: true, truncateFrom: 11 }));
      await save(again, write(11, "k"));
      const last = await world.reopen();
      expect(last.load().snapshot?.index).toBe(10);
      expect(texts(last)).toEqual(["k"]);
    }));

  test("writes that wait share a sync, and complete in order", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      const order: number[] = [];
      const before = storage.stats().syncs;
      const all: Promise<void>[] = [];
      for (let i = 1; i <= 50; i++) all.push(save(storage, write(i, `${i}`)).then(() => void order.push(i)));
      await world.runtime.clock.sleep(0.5);
      for (let i = 51; i <= 150; i++) all.push(save(storage, write(i, `${i}`)).then(() => void order.push(i)));
      expect(storage.stats()).toMatchObject({ waitingWrites: 150, oldestWaitMs: 0.5 });
      await Promise.all(all);
      expect(order).toEqual(Array.from({ length: 150 }, (_, i) => i + 1));
      expect(storage.stats()).toMatchObject({ syncs: before + 2, writes: 150, largestGroup: 100, lastSyncMs: 1 });
    }));

  test("an append is one operation on a disk with synced writes", () =>
    inWorld(async (world) => {
      const storage = await world.open({ disk: writesAndSyncsAtOnce(world.machine.mount()) });
      // What it is made of here: a write and a sync of a millisecond each.
      for (const i of [1, 2]) {
        const before = world.machine.operations;
        await save(storage, write(i, `${i}`));
        expect(world.machine.operations - before).toBe(2);
        expect(storage.stats()).toMatchObject({ syncs: i, lastSyncMs: 2 });
      }
      expect(texts(await world.reopen())).toEqual(["1", "2"]);
    }));

  test("neither appends nor a newer snapshot wait for a snapshot; old segments are removed", () =>
    inWorld(async (world) => {
      const storage = await world.open({ segmentBytes: 1024 });
      for (let i = 1; i <= 20; i++) await save(storage, write(i, "x".repeat(200)));
      const segments = storage.stats().segments;
      expect(segments).toBeGreaterThan(3);
      const started = world.runtime.clock.now();
      const saved = [10, 15, 20].map((index) => save(storage, change({ snapshot: snapshotAt(index, 5_000_000) })));
      await Promise.all([...saved, save(storage, write(21, "y"))]);
      expect(world.runtime.clock.now() - started).toBeLessThan(10);
      await storage.close();
      expect(storage.stats()).toMatchObject({ snapshotIndex: 20, snapshotBytes: 5_000_000 });
      const again = await world.reopen();
      expect(again.load().snapshot?.index).toBe(20);
      expect(texts(again)).toEqual(["y"]);
      expect(again.stats().segments).toBeLessThan(segments);
    }));

  test("a snapshot is read in chunks, because Node cannot read a file above 2 GiB at once", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      await save(storage, write(1, "a"));
      await save(storage, change({ snapshot: snapshotAt(1, 3 << 20) }));
      await storage.close();
      const disk = world.machine.mount();
      const read = (path: string): Promise<Uint8Array> =>
        path.includes("snapshot") ? Promise.reject(new Error("ERR_FS_FILE_TOO_LARGE")) : disk.read(path);
      const { snapshot } = (await world.open({ disk: { ...disk, read } })).load();
      expect(snapshot?.data.length).toBe(3 << 20);
    }));

  test("its size immediately reflects only the log after the snapshot", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      const empty = storage.stateSize();
      void save(storage, write(1, "x".repeat(100), "x".repeat(100)));
      expect(storage.stateSize()).toBeGreaterThanOrEqual(empty + 200);
      void save(storage, change({ snapshot: snapshotAt(2) }));
      expect(storage.stateSize()).toBe(empty);
    }));

  test("refuses snapshots that are older, or cover entries that were never written", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      expect(() => storage.write(change({ snapshot: snapshotAt(1) }), () => {})).toThrow(/ahead/);
      await save(storage, write(1, "a", "b"));
      await save(storage, change({ snapshot: snapshotAt(2) }));
      expect(() => storage.write(change({ snapshot: snapshotAt(1) }), () => {})).toThrow(/replace/);
    }));

  test("limits are checked, and named", () =>
    inWorld(async (world) => {
      await expect(world.open({ segmentBytes: 10 })).rejects.toThrow(/segmentBytes must be .* from 1024/);
      await expect(world.open({ diskFullRetryMs: Number.NaN })).rejects.toThrow(/diskFullRetryMs/);
      await expect(world.open({ dir: "" })).rejects.toThrow(/dir must/);
    }));

  test("one owner at a time; a closed storage gives the directory back and takes no more writes", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      await expect(world.open()).rejects.toMatchObject({ code: "DIRECTORY_LOCKED" });
      const last = save(storage, write(1, "a"));
      await storage[Symbol.asyncDispose]();
      await last;
      await expect(save(storage, write(2, "b"))).rejects.toMatchObject({ code: "STORAGE_CLOSED" });
      expect(texts(await world.open())).toEqual(["a"]);
    }));
});

describe("corruption", () => {
  async function threeRecords(world: World): Promise<void> {
    const storage = await world.open();
    for (let i = 1; i <= 3; i++) await save(storage, write(i, `${i}`.repeat(20)));
    // A crash leaves the log without a seal.
    world.machine.killProcess();
  }

  test("a bad record followed by good ones is refused, and nothing is changed", () =>
    inWorld(async (world) => {
      await threeRecords(world);
      const before = await world.machine.mount().read(SEGMENT);
      world.machine.flipBit(SEGMENT, Buffer.from(before).indexOf("1111") + 3, 2);
      const damaged = await world.machine.mount().read(SEGMENT);
      for (let i = 0; i < 2; i++) {
        await expect(world.open()).rejects.toMatchObject({ code: "CORRUPT_LOG", file: SEGMENT, offset: 56 });
      }
      await expect(world.open()).rejects.toThrow(/To bring it back/);
      expect(await world.machine.mount().read(SEGMENT)).toEqual(damaged);
    }));

  test("a corrupt length does not hide the good records after it", () =>
    inWorld(async (world) => {
      await threeRecords(world);
      world.machine.flipBit(SEGMENT, 56 + 2, 7);
      await expect(world.open()).rejects.toMatchObject({ code: "CORRUPT_LOG", offset: 56 });
    }));

  test("a bad last record is a torn tail: it is truncated for good and reported", () =>
    inWorld(async (world) => {
      await threeRecords(world);
      const bytes = Buffer.from(await world.machine.mount().read(SEGMENT));
      world.machine.flipBit(SEGMENT, bytes.indexOf("3333"), 0);
      const storage = await world.open();
      expect(storage.recovery.cut).toMatchObject({
        file: SEGMENT,
        reason: "the checksum of the record does not match",
      });
      expect(texts(storage)).toEqual(["1".repeat(20), "2".repeat(20)]);
      await storage.close();
      expect((await world.reopen()).recovery.cut).toBeNull();
    }));

  test("records inside a client's value are not taken for proof of damage", () =>
    inWorld(async (world) => {
      await threeRecords(world);
      const image = Buffer.from(await world.machine.mount().read(SEGMENT));
      const storage = await world.open();
      await save(storage, change({ firstIndex: 4, entries: [[1, Buffer.concat([image, image.subarray(3)])]] }));
      const end = (await world.machine.mount().read(SEGMENT)).length;
      world.machine.flipBit(SEGMENT, end - 10, 0);
      world.machine.killProcess();
      const again = await world.open();
      expect(again.recovery.cut).not.toBeNull();
      expect(again.load().entries).toHaveLength(3);
    }));

  type Harm = (world: World, segments: string[], snapshots: string[]) => unknown;
  const damage: readonly (readonly [RegExp, Harm])[] = [
    [/checksum of its header/, ({ machine }, [first]) => machine.flipBit(first!, 20, 1)],
    [/under a wrong name/, ({ machine }, [first, second]) => machine.mount().rename(second!, first!)],
    [/file is missing/, ({ machine }, segments) => machine.mount().remove(segments[1]!)],
    [/checksum of its data/, ({ machine }, _, [snapshot]) => machine.flipBit(snapshot!, 35, 1)],
    [/after a snapshot up to .* but there is none/, ({ machine }, _, [snapshot]) => machine.mount().remove(snapshot!)],
    [
      /wal-0+\d\.log is damaged .* it had \d+ bytes when the next segment was created/,
      async ({ machine }, [first]) => {
        const file = await machine.mount().open(first!, "existing");
        await file.truncate(64);
        await file.sync();
      },
    ],
    [
      /the log ends with 30, before its snapshot at 50/,
      async (world) => {
        const other = await world.open({ dir: "/other" });
        await save(other, change({ snapshot: snapshotAt(50), isInstalled: true }));
        const disk = world.machine.mount();
        const file = await disk.open("/data/snapshot-0000000000000050.data", "create");
        await file.write(await disk.read("/other/snapshot-0000000000000050.data"), 0);
      },
    ],
  ];

  test.each(damage)("inconsistent files are refused: %s", (message, harm) =>
    inWorld(async (world) => {
      const storage = await world.open({ segmentBytes: 1024 });
      for (let i = 1; i <= 30; i++) await save(storage, write(i, "x".repeat(200)));
      await save(storage, change({ snapshot: snapshotAt(12) }));
      await storage.close();
      const names = (await world.machine.mount().list("/data")).map((name) => `/data/${name}`).sort();
      const isSegment = (name: string): boolean => name.endsWith("log");
      await harm(
        world,
        names.filter(isSegment),
        names.filter((name) => !isSegment(name)),
      );
      const refused = world.open();
      await expect(refused).rejects.toMatchObject({ code: "CORRUPT_LOG" });
      await expect(refused).rejects.toThrow(message);
    }),
  );

  test("a later format is refused by its number", () =>
    inWorld(async (world) => {
      await threeRecords(world);
      world.machine.flipBit(SEGMENT, 8, 3);
      await expect(world.open()).rejects.toThrow(/damaged at byte 8: the version in its header is damaged/);
      // A later release would also write another checksum.
      world.machine.flipBit(SEGMENT, 28, 0);
      await expect(world.open()).rejects.toThrow(/format version 10, but this program knows versions up to 2/);
      await expect(world.open()).rejects.toMatchObject({ code: "FORMAT_TOO_NEW", version: 10 });
    }));
});

describe("disk errors", () => {
  test("full: nothing fails or is lost, and writing resumes when there is space", () =>
    inWorld(async (world) => {
      const seen: StorageHealth["state"][] = [];
      const storage = await world.open({ onHealth: ({ state }) => seen.push(state), recordBytes: 1 });
      await save(storage, write(1, "a"));
      world.machine.faults.capacityBytes = storage.stats().logBytes + 100;
      const waiting = save(storage, write(2, "b", "c", "d", "e", "f"));
      await world.runtime.clock.sleep(2000);
      expect(storage.health).toMatchObject({ state: "full", error: { code: "DISK_FULL" } });
      expect(storage.stats()).toMatchObject({ waitingWrites: 1 });
      world.machine.faults.capacityBytes = Infinity;
      await waiting;
      await save(storage, write(7, "g"));
      expect(seen).toEqual(["full", "ok"]);
      expect(texts(await world.reopen())).toEqual(["a", "b", "c", "d", "e", "f", "g"]);
    }));

  test("full during compaction: every old segment is removed eventually", () =>
    inWorld(async (world) => {
      const { machine, runtime } = world;
      const segments = (): string[] => machine.names("/data").filter((name) => name.startsWith("wal-"));
      const storage = await world.open({ segmentBytes: 1024, diskFullRetryMs: 1 });
      for (let i = 1; i <= 40; i++) await save(storage, write(i, "x".repeat(1024)));
      const before = segments();
      await save(storage, change({ snapshot: snapshotAt(38) }));
      while (segments().length === before.length) await runtime.clock.sleep(1);
      machine.faults.capacityBytes = 0;
      const waiting = save(storage, write(41, "y"));
      while (storage.health.state !== "full") await runtime.clock.sleep(0.1);
      machine.faults.capacityBytes = Infinity;
      await waiting;
      await runtime.clock.sleep(500);
      // A forgotten segment would outlive its successor, and leave a gap.
      await save(storage, change({ snapshot: snapshotAt(40) }));
      await runtime.clock.sleep(500);
      expect(segments()).toHaveLength(1);
      expect(texts(await world.reopen())).toEqual(["y"]);
    }));

  test("full for a new segment and a snapshot, and closed while it is", () =>
    inWorld(async (world) => {
      const storage = await world.open({ segmentBytes: 1024 });
      for (let i = 1; i <= 5; i++) await save(storage, write(i, "x".repeat(200)));
      world.machine.faults.capacityBytes = storage.stats().logBytes + 20;
      await save(storage, change({ snapshot: snapshotAt(2, 1000) }));
      const refused = save(storage, write(6, "y")).catch((error: unknown) => error);
      await world.runtime.clock.sleep(1000);
      expect(storage.health.state).toBe("full");
      await storage.close();
      expect(await refused).toMatchObject({ code: "DISK_FULL" });
      world.machine.faults.capacityBytes = Infinity;
      const again = await world.reopen();
      expect(again.load()).toMatchObject({ snapshot: null });
      expect(again.load().entries).toHaveLength(5);
    }));

  test("a failed sync is fatal: pending and later writes fail with one error, and no sync follows", () =>
    inWorld(async (world) => {
      const seen: StorageHealth["state"][] = [];
      const storage = await world.open({ onHealth: ({ state }) => seen.push(state) });
      await save(storage, write(1, "a"));
      world.machine.faults.syncErrorRate = 1;
      const first = save(storage, write(2, "b")).catch((error: unknown) => error);
      await world.runtime.clock.sleep(0.5);
      const second = save(storage, write(3, "c")).catch((error: unknown) => error);
      const error = await first;
      expect(error).toMatchObject({ code: "DISK_FAILED", cause: { code: "EIO" } });
      const { operations } = world.machine;
      expect(await second).toBe(error);
      expect(await save(storage, write(4, "d")).catch((late: unknown) => late)).toBe(error);
      expect(world.machine.operations).toBe(operations);
      expect(seen).toEqual(["failed"]);
      await storage.close();
    }));
});

describe("inspect", () => {
  test("shows segments, terms, snapshot and the first bad record, and changes nothing", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      const entries = [2, 3].map((term) => [term, Buffer.from("x")]);
      await save(storage, change({ hardState: [3, 1], firstIndex: 1, entries }));
      await save(storage, write(3, "c"));
      await save(storage, change({ snapshot: snapshotAt(1) }));
      await storage.close();
      const disk = world.machine.mount();
      const before = await disk.read(SEGMENT);
      const hardState = ([term, vote]: Row): string => `term ${String(term)}, vote for ${String(vote)}`;
      const report = await inspect("/data", disk, { engine: "raft", term: "term", hardState });
      expect(report.state).toMatchObject({ head: "term 3, vote for 1", firstIndex: 2, lastIndex: 3 });
      expect(report.problem).toBeNull();
      expect(formatInspection(report).split("\n")).toEqual([
        "data directory /data, engine raft",
        "snapshot-0000000000000001.data  up to entry 1 of term 1, 10 bytes of data",
        "wal-0000000000000001.log  152 bytes, 4 records, entries 1-3 of terms 1-3 (3 written)",
        "data format 2, written by release 0.1.0 (format 2) or a later one",
        "usable: term 3, vote for 1, entries 2-3",
      ]);

      world.machine.flipBit(SEGMENT, before.length - 8, 0);
      expect(formatInspection(await inspect("/data", disk))).toContain("torn at byte 128");
      world.machine.flipBit(SEGMENT, before.length - 8, 0);
      world.machine.flipBit(SEGMENT, 75, 0);
      const bad = await inspect("/data", disk);
      expect(bad.segments[0]?.problem).toMatchObject({ code: "CORRUPT_LOG", offset: 56 });
      expect(formatInspection(bad)).toMatch(/BAD: .*damaged at byte 56.*NOT USABLE/s);
      world.machine.flipBit(SEGMENT, 75, 0);
      expect(await disk.read(SEGMENT)).toEqual(before);
    }));
});
