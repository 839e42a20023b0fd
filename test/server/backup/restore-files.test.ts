import { expect, test, vi } from "vitest";

import { EntryType } from "../../../consensus/index.js";
import { OpKind } from "../../../kvraft/internal.js";
import { encode, type Disk, type Runtime } from "../../../runtime/index.js";
import { floorAt, scaleWarning } from "../../../server/backup/floor.js";
import { writeBackup, type BackupEntry } from "../../../server/backup/format.js";
import { restore, type RestoreOptions } from "../../../server/offline/restore.js";
import { openStore } from "../../../server/index.js";
import { EntryKind } from "../../../service/internal.js";
import { SimDisk, simulate } from "../../../sim/index.js";
import { openStorage } from "../../../storage/index.js";
import { SEED } from "../../harness/runner/depth.js";
import { collect, EPOCH_MS, filesOf, restoreRuntime } from "../../harness/sim/restores.js";

const TWO = { dataDir: "/data", nodes: "1=a:7001,2=b:7001" };
const command = (entry: unknown, term = 1): BackupEntry => [term, EntryType.command, encode(entry)];
const VERSION = command([EntryKind.rules, 1]);
const put = (key: string) => [OpKind.put, key, "value"];
/** One revision that raises the key's version three times. */
const WRITES = [VERSION, command([EntryKind.plain, [OpKind.transaction, [], [put("k"), put("k"), put("k")], []]])];

function backupOf(entries = WRITES, kind: "kv" | "custom" = "kv", createdAtMs = 0): Promise<Uint8Array[]> {
  const header = { createdAtMs, release: "0.2.0", clusterId: "kvraft", engine: "raft", groups: ["kv"] };
  return collect(
    writeBackup([
      { type: "header", header: { ...header, source: "directory" } },
      { type: "group", group: { name: "kv", kind, index: 0, term: 0 } },
      { type: "entries", entries },
    ]),
  );
}

interface World {
  readonly sim: SimDisk;
  readonly runtime: Runtime;
  readonly disk: Disk;
}

function worldOf(outer: Runtime): World {
  const runtime = restoreRuntime(outer);
  const sim = new SimDisk(runtime);
  return { sim, runtime, disk: sim.mount() };
}

const inWorld = (run: (world: World) => Promise<void>) => () =>
  simulate({ seed: SEED }, (outer) => run(worldOf(outer)));
const allFiles = async (disk: Disk): Promise<string[]> => [
  ...(await filesOf(disk, "/data/node-1")),
  ...(await filesOf(disk, "/data/node-2")),
];

test.each(["raft", "paxos"] as const)("openStore opens a restore for %s, and keeps its large revisions", (engine) =>
  inWorld(async ({ runtime, disk }) => {
    const options = { dataDir: "/data", engine, runtime, disk };
    const { revision } = await restore(await backupOf(), { ...options, above: 7e15 });
    expect(revision).toBe(7e15 + 1);
    for (const round of [1, 2]) {
      const kv = await openStore(options);
      expect(await kv.putIf("k", "new", revision + round - 1)).toEqual({ ok: true, version: revision + round });
      const watch = kv.watch("", { from: revision + 1 });
      const changes = await watch[Symbol.asyncIterator]().next();
      expect(changes.value).toMatchObject({ revision: revision + 1 });
      await kv.close();
    }
  })(),
);

test(
  "the floor is above every version, even without a clock",
  inWorld(async ({ runtime, disk }) => {
    const report = await restore(await backupOf(), { ...TWO, runtime: { ...runtime, timeOfDay: () => 0 }, disk });
    expect(report.revision).toBe(4);
  }),
);

test(
  "a restore warns that going from large revisions back to small ones needs above",
  inWorld(async ({ runtime, disk }) => {
    const large = await restore(await backupOf(), { dataDir: "/first", runtime, disk });
    expect(large.revisionWarning).toContain("restore older ones only with above");
    const [, above] = /above\) (\d+)$/.exec(scaleWarning(floorAt(EPOCH_MS + 1000, 5, 3), EPOCH_MS + 1000))!;
    expect(Number(above)).toBeGreaterThan(large.revision);
  }),
);

test(
  "a bad backup, option or clock is refused before anything is written",
  inWorld(async ({ runtime, disk, sim }) => {
    const whole = Buffer.concat(await backupOf());
    const flipped = whole.map((byte, i) => (i === whole.length - 30 ? byte ^ 1 : byte));
    const cases: [Uint8Array[], Partial<RestoreOptions>, object][] = [
      [[whole.subarray(0, -1)], {}, { code: "BACKUP_TRUNCATED" }],
      [[flipped], {}, { code: "BACKUP_DAMAGED" }],
      [await backupOf([command([EntryKind.rules, "of cluster version 99", 99, 99])]), {}, { code: "BACKUP_TOO_NEW" }],
      [await backupOf(WRITES, "kv", EPOCH_MS + 3_600_000), {}, { message: expect.stringContaining("set the clock") }],
      [[whole], { abvoe: 1 } as object, { code: "CONFIG", message: expect.stringContaining("above") }],
      [[whole], { above: 2 ** 53 - 1 }, { code: "CONFIG" }],
      [[whole], { nodes: "1=a:1,1=b:1" }, { code: "CONFIG" }],
      [[whole], { signal: AbortSignal.abort() }, { code: "ABORTED" }],
      [[Buffer.from("junk")], { signal: 1 as never }, { code: "INVALID_ARGUMENT" }],
    ];
    for (const [bytes, options, error] of cases) {
      await expect(restore(bytes, { ...TWO, runtime, disk, ...options })).rejects.toMatchObject(error);
    }
    expect(sim.names("/data")).toEqual([]);
    expect(await allFiles(disk)).toEqual([]);
  }),
);

test(
  "a clock that is behind asks for above, with which the restore begins above that number",
  inWorld(async ({ runtime, disk }) => {
    const backup = await backupOf(WRITES, "kv", EPOCH_MS + 3_600_000);
    await expect(restore(backup, { ...TWO, runtime, disk })).rejects.toThrow("set above (--above)");
    expect((await restore(backup, { ...TWO, runtime, disk, above: 5e15 })).revision).toBeGreaterThan(5e15);
  }),
);

test(
  "a directory with data is refused, and left as it is",
  inWorld(async ({ runtime, disk }) => {
    await restore(await backupOf(), { dataDir: "/data", nodes: "2=b:7001", runtime, disk });
    const before = [await allFiles(disk), await disk.read("/data/node-2/node.json")];
    await expect(restore(await backupOf(), { ...TWO, runtime, disk })).rejects.toThrow(/node-2 is not empty/);
    expect([await allFiles(disk), await disk.read("/data/node-2/node.json")]).toEqual(before);
  }),
);

test(
  "a restore that is cancelled while it reads has certainly written nothing",
  inWorld(async ({ runtime, disk }) => {
    const stop = new AbortController();
    async function* stalled(): AsyncGenerator<Uint8Array> {
      yield Buffer.from("KVRAFTBK");
      await new Promise(() => stop.abort());
    }
    const restoring = restore(stalled(), { ...TWO, runtime, disk, signal: stop.signal });
    await expect(restoring).rejects.toMatchObject({ code: "ABORTED", maybeApplied: false });
  }),
);

test(
  "a full disk leaves no file behind",
  inWorld(async ({ runtime }) => {
    const backup = await backupOf([VERSION, command([EntryKind.plain, [OpKind.put, "k", "x".repeat(20_000)]])]);
    const outcomes = new Set<string>();
    for (let capacityBytes = 0; !outcomes.has("ok"); capacityBytes = 2 * capacityBytes + 100) {
      const { sim, disk } = worldOf(runtime);
      Object.assign(sim.faults, { capacityBytes });
      const outcome = await restore(backup, { ...TWO, runtime, disk }).catch(({ code, message }) => {
        expect(message).toMatch(/free some; then run the restore again$/);
        return code;
      });
      outcomes.add(typeof outcome === "string" ? outcome : "ok");
      if (typeof outcome === "string") expect(await allFiles(disk)).toEqual([]);
    }
    expect([...outcomes]).toEqual(["DISK_FULL", "ok"]);
  }),
);

test(
  "after a power loss at any moment, a directory is whole or does not start, and a second restore replaces it",
  { tags: "slow" },
  inWorld(async ({ runtime }) => {
    const backup = await backupOf();
    const seen = new Set<string>();
    for (let count = 1; ; count++) {
      const { sim, disk: first } = worldOf(runtime);
      const crashed = new Promise<null>((resolve) => sim.haltAfter(count, "losePower", () => resolve(null)));
      if ((await Promise.race([crashed, restore(backup, { dataDir: "/data", runtime, disk: first })])) !== null) break;
      const options = { dataDir: "/data", runtime, disk: sim.mount() };
      const hasFiles = (await allFiles(options.disk)).some((file) => !file.endsWith(".tmp"));
      const opened = hasFiles ? await openStore(options).catch((error: Error) => error) : null;
      seen.add(opened === null ? "empty" : opened instanceof Error ? "unfinished" : "whole");
      if (opened instanceof Error) expect(opened.message).toMatch(/holds the remains of an unfinished restore/);
      if (opened === null || opened instanceof Error) {
        await restore(backup, options);
      } else {
        expect(await opened.get("k").finally(() => opened.close())).toBe("value");
      }
    }
    expect([...seen]).toEqual(expect.arrayContaining(["empty", "unfinished"]));
  }),
);

test(
  "after a power loss between the last files, the next restore names the directories to move away",
  inWorld(async ({ runtime }) => {
    const backup = await backupOf();
    const three = { dataDir: "/data", nodes: "1=a:7001,2=b:7001,3=c:7001", runtime };
    for (const finished of [["/data/node-1"], ["/data/node-1", "/data/node-2"]]) {
      const { sim, disk: first } = worldOf(runtime);
      const next = `/data/node-${finished.length + 1}/node.json`;
      const rename = first.rename.bind(first);
      let writes = 0;
      await new Promise<void>((crashed) => {
        // The first node.json of a directory marks it as unfinished, and the second is the real one.
        vi.spyOn(first, "rename").mockImplementation((from, to) => {
          if (to !== next || ++writes < 2) return rename(from, to);
          return new Promise(() => crashed());
        });
        void restore(backup, { ...three, disk: first });
      });
      sim.losePower();
      const disk = sim.mount();
      await expect(restore(backup, { ...three, disk })).rejects.toThrow(
        new RegExp(`crashed after it had finished only ${finished.join(", ")};.* away, and run this restore again`),
      );
      for (const directory of finished) {
        for (const name of await disk.list(`${directory}/kv`)) await disk.remove(`${directory}/kv/${name}`);
        await disk.remove(`${directory}/node.json`);
      }
      await restore(backup, { ...three, disk });
    }
  }),
);

test(
  "another cluster's data beside an unfinished restore is not called a part of that restore",
  inWorld(async ({ runtime, disk: first, sim }) => {
    const backup = await backupOf();
    await restore(backup, { dataDir: "/data", runtime, disk: first });
    const crashed = new Promise<void>((resolve) => sim.haltAfter(12, "losePower", () => resolve()));
    await Promise.race([crashed, restore(backup, { dataDir: "/data", nodes: "2=b:7001", runtime, disk: first })]);
    const disk = sim.mount();
    expect(Buffer.from(await disk.read("/data/node-2/node.json")).toString()).toContain("unfinished");
    await expect(restore(backup, { ...TWO, runtime, disk })).rejects.toThrow(/^\/data\/node-1 is not empty/);
  }),
);

test(
  "a program's log keeps its indexes, but no entry of members and no falling term",
  inWorld(async ({ runtime, disk }) => {
    const plain = [EntryKind.plain, "a"];
    const entries: BackupEntry[] = [
      command([EntryKind.rules, 1], 5),
      [5, EntryType.members, encode([7, 8])],
      command(plain, 3),
    ];
    await restore(await backupOf(entries, "custom"), { ...TWO, runtime, disk });
    const storage = await openStorage({ dir: "/data/node-2/kv", runtime, disk });
    expect(storage.load().entries.map((row) => row?.slice(0, 2))).toEqual([
      [5, EntryType.command],
      [5, EntryType.noop],
      [5, EntryType.command],
    ]);
    await storage.close();
  }),
);

test("a floor has at most 14 digits for over ten years, unless a larger number may have been given out", () => {
  expect(floorAt(Date.UTC(2038, 0, 1), 5, 3)).toBeLessThan(1e14);
  expect(floorAt(EPOCH_MS + 1000, 5, 3) - floorAt(EPOCH_MS, 5, 3)).toBe(250_000);
  expect([floorAt(EPOCH_MS, 5, 2), floorAt(EPOCH_MS, 1e14, 3)]).toEqual([EPOCH_MS * 1000, EPOCH_MS * 1000]);
  const floors = Array.from({ length: 30 }, (_, years) => floorAt(Date.UTC(2027 + years, 0, 1), 5, 3));
  expect(floors).toEqual(floors.toSorted((a, b) => a - b));
});
