// @module-tag slow

import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test, vi } from "vitest";

import { shell, SnapshotBlob } from "../../../runtime/index.js";
import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { readBackup } from "../../../server/backup/format.js";
import { backupFromDirectory, openStore, restore, startNode } from "../../../server/index.js";
import { SimDisk, simulate } from "../../../sim/index.js";
import { checksum } from "../../../storage/format.js";
import { Directory, NO_CHANGE, nodeDisk, openStorage } from "../../../storage/index.js";
import { salvage } from "../../../storage/recovery/salvage.js";
import { writeSnapshot } from "../../../storage/snapshots/snapshots.js";
import { survey } from "../../../storage/recovery/survey.js";
import { collect, contentsOf } from "../../harness/backups.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch } from "../../harness/process/nodes.js";
import { SEED } from "../../harness/runner/depth.js";
import { testVariants } from "../../harness/runner/variants.js";

/** Writes five keys, and flips a bit in the log where `text` stands. */
async function damagedStore(text: string, engine = "raft") {
  const dataDir = scratch();
  const store = await openStore({ dataDir, engine });
  for (let i = 0; i < 5; i++) await store.put(`key${i}`, `value${i}`);
  await store.close();
  const group = join(dataDir, "node-1", "kv");
  const log = join(
    group,
    readdirSync(group).find((name) => name.startsWith("wal-"))!,
  );
  const bytes = readFileSync(log);
  bytes[bytes.indexOf(text)] ^= 1;
  writeFileSync(log, bytes);
  return { dataDir, log, bytes };
}

testVariants(ENGINE_NAMES)(
  "the command in a lone node's error saves the writes before the damage (%s)",
  async (engine) => {
    const { dataDir, log, bytes } = await damagedStore("value3", engine);
    const { code, message, stack } = await openStore({ dataDir, engine }).catch((error) => error);
    expect(code).toBe("CORRUPT_LOG");
    expect(stack).not.toMatch(/replace-lost-data|aside/);
    const file = join(scratch(), "salvaged.backup");
    const [, flags] = /run "kvraft backup salvaged.backup (.*)"/.exec(message)!;
    const saved = await kvraft(["backup", file, ...flags.replaceAll('"', "").trim().split(" ")]);
    expect([saved.code, saved.err]).toEqual([0, expect.stringMatching(/group "kv" lacks all writes after entry \d+/)]);
    expect((await kvraft(["inspect", file])).out).toContain('group "kv" lacks all writes after entry');
    expect(readFileSync(log).equals(bytes)).toBe(true);

    const restored = { dataDir: scratch(), engine };
    await restore([readFileSync(file)], restored);
    const store = await openStore(restored);
    const { entries } = await store.list("").finally(() => store.close());
    expect(entries.map(({ value }) => value)).toEqual(["value0", "value1", "value2"]);
  },
);

test("damage is an error without salvage, and with it if nothing is intact", async () => {
  const { dataDir } = await damagedStore("kvraftWL");
  await expect(collect(backupFromDirectory(dataDir))).rejects.toThrow("add --salvage");
  await expect(collect(backupFromDirectory(dataDir, { salvage: true }))).rejects.toThrow("Nothing can be salvaged");
  expect((await kvraft(["backup", join(dataDir, "file"), "--salvage"])).err).toContain("--salvage needs --from-dir");
});

test("the directory of a replica that had diverged is saved only by a salvage, with a warning", async () => {
  const dataDir = scratch();
  await (await openStore({ dataDir })).close();
  writeFileSync(join(dataDir, "node-1", "kv", "diverged"), "2,3");
  await expect(collect(backupFromDirectory(dataDir))).rejects.toMatchObject({ code: "WRONG_DIRECTORY" });
  const onLoss = vi.fn<(loss: string) => void>();
  await collect(backupFromDirectory(dataDir, { salvage: true, onLoss }));
  expect(onLoss.mock.calls).toEqual([[expect.stringContaining("had diverged")]]);
});

test("a flipped format version is damage, and no newer format", async () => {
  const { dataDir, log, bytes } = await damagedStore("kvraftWL");
  bytes[0] ^= 1;
  bytes[8] ^= 1;
  writeFileSync(log, bytes);
  await expect(openStore({ dataDir })).rejects.toMatchObject({ code: "CORRUPT_LOG", offset: 8 });
});

test("a salvage reads around an unreadable sector, and reports it even at the end of the log", async () => {
  const dataDir = scratch();
  const store = await openStore({ dataDir });
  for (let i = 0; i < 5; i++) await store.put(`key${i}`, `value${i}`.repeat(2000));
  await store.close();
  const log = join(dataDir, "node-1", "kv", "wal-0000000000000001.log");
  const { open, read } = Object.getPrototypeOf(nodeDisk);
  const failure = () => Promise.reject(Object.assign(new Error("I/O error"), { code: "EIO" }));
  onTestFinished(() => void vi.restoreAllMocks());
  for (const intact of [2, 4]) {
    const bad = readFileSync(log).indexOf(`value${intact}`) + 6000;
    vi.spyOn(nodeDisk, "read").mockImplementation((path) =>
      join(path) === log ? failure() : read.call(nodeDisk, path),
    );
    vi.spyOn(nodeDisk, "open").mockImplementation(async (path, mode) => {
      const file = await open.call(nodeDisk, path, mode);
      const readFile = file.read.bind(file);
      file.read = (at, length) =>
        join(path) === log && at <= bad && bad < at + length ? failure() : readFile(at, length);
      return file;
    });
    await expect(collect(backupFromDirectory(dataDir))).rejects.toMatchObject({ code: "CORRUPT_LOG" });
    const file = await collect(backupFromDirectory(dataDir, { salvage: true }));
    expect((await readBackup([file])).header.losses).toEqual([expect.stringContaining("cannot read that sector")]);
    expect(Object.keys(await contentsOf([file])).length).toBe(intact);
  }
});

test("if a group has lost all its files, the error suggests a salvage only if that saves another group", async () => {
  const options = { myid: 1, nodes: "1=127.0.0.1:0", dataDir: scratch(), groups: ["kv", "other"] };
  const node = await startNode(options);
  await Promise.all([node.clerkOf("kv").put("k", "kept"), node.clerkOf("other").put("k", "lost")]);
  await node.close();
  rmSync(join(options.dataDir, "node-1", "other"), { recursive: true });
  await expect(startNode(options)).rejects.toThrow("--salvage --groups kv,other");
  const file = await collect(backupFromDirectory(options.dataDir, { groups: options.groups, salvage: true }));
  expect([await contentsOf([file]), await contentsOf([file], "other")]).toEqual([{ k: "kept" }, {}]);

  const { dataDir } = await damagedStore("value0");
  rmSync(join(dataDir, "node-1", "kv"), { recursive: true });
  await expect(openStore({ dataDir })).rejects.toThrow(/Nothing is left to salvage$/);
});

test("a missing newest segment is reported, and the entries that it may have truncated are left out", async () => {
  const dir = scratch();
  writeFileSync(join(dir, "node.json"), JSON.stringify({ format: 1, clusterId: "kvraft", groups: { kv: 2 } }));
  const storage = await openStorage({ dir: join(dir, "kv") });
  const ofTerm1 = [1, 0, Uint8Array.of(0)];
  const snapshot = { index: 1, metadata: [2], data: new SnapshotBlob([Uint8Array.of(0)]) };
  for (const change of [{ firstIndex: 1, entries: [ofTerm1, ofTerm1] }, { snapshot }]) {
    await new Promise((resolve) => storage.write({ ...NO_CHANGE, ...change }, resolve));
  }
  await storage.close();
  expect(await readBackup(backupFromDirectory(dir, { salvage: true }))).toMatchObject({
    header: { losses: [expect.stringMatching(/after entry 1, .*2\.log .*the file is missing/)] },
    groups: [{ index: 1, entries: [] }],
  });
});

test.each([
  ["a bad record", { bad: 5 }, [1, 2, 3, 4]],
  ["a bad record at the end of a closed segment", { bad: 4 }, [1, 2, 3]],
  ["a missing segment", { missing: 2 }, [1, 2]],
  ["a bad record that a snapshot covers", { bad: 1, snapshot: 3 }, [4, 5, 6, 7, 8]],
  ["a bad record just before the end of a snapshot", { bad: 3, snapshot: 3 }, [4, 5, 6, 7, 8]],
  ["a bad record just behind a snapshot", { bad: 3, snapshot: 2 }, []],
  ["a missing segment that a snapshot covers", { missing: 2, snapshot: 4 }, [5, 6, 7, 8]],
  ["a bad snapshot over a whole log", { snapshot: 4, isSnapshotBad: true }, [1, 2, 3, 4, 5, 6, 7, 8]],
  ["a bad snapshot over a compacted log", { snapshot: 4, isSnapshotBad: true, missing: 1 }, []],
])("the entries that survive %s", (_, { bad, missing, snapshot, isSnapshotBad }, expected) =>
  simulate({ seed: SEED }, async (runtime) => {
    const disk = new SimDisk(runtime);
    const directory = new Directory("/d", disk.mount());
    const storage = await openStorage({ dir: "/d", disk: directory.disk, runtime, segmentBytes: 4096 });
    // Each segment gets two entries.
    for (let index = 1; index <= 8; index++) {
      const rows = [[index, new Uint8Array(3000)]];
      await new Promise((resolve) => storage.write({ ...NO_CHANGE, firstIndex: index, entries: rows }, resolve));
    }
    await storage.close();
    const pathOf = (name: string, number: number) => `/d/${name.replace("N", String(number).padStart(16, "0"))}`;
    if (snapshot) {
      await writeSnapshot(directory, { index: snapshot, metadata: [], data: new SnapshotBlob([new Uint8Array(9)]) });
    }
    if (isSnapshotBad) disk.flipBit(pathOf("snapshot-N.data", snapshot), 35, 0);
    if (bad) disk.flipBit(pathOf("wal-N.log", Math.ceil(bad / 2)), bad % 2 === 1 ? 1000 : 5000, 0);
    if (missing) disk.lose(pathOf("wal-N.log", missing));
    expect(salvage(await survey(directory, checksum)).entries.map(([index]) => index)).toEqual(expected);
  }),
);

test.each([
  ["raft", (file: string) => rmSync(file)],
  ["paxos", (file: string) => writeFileSync(file, readFileSync(file, "utf8").replace('"kv": 1', '"kv": 3'))],
])("a lone node without a good node.json is salvaged whole (%s)", async (engine, harm) => {
  const dataDir = scratch();
  const store = await openStore({ dataDir, engine });
  await store.put("key", "value");
  await store.close();
  const dir = join(dataDir, "node-1");
  harm(join(dir, "node.json"));
  await expect(openStore({ dataDir, engine })).rejects.toThrow(shell`--from-dir ${dir} --salvage`);
  await expect(collect(backupFromDirectory(dir))).rejects.toThrow("add --salvage");
  const onLoss = vi.fn<(loss: string) => void>();
  const restored = scratch();
  const nodes = [{ id: 1, host: "127.0.0.1", port: 1 }];
  await restore(backupFromDirectory(dir, { salvage: true, onLoss }), { dataDir: restored, nodes, engine });
  expect(onLoss.mock.calls).toEqual([[expect.stringContaining("node.json is missing or damaged")]]);
  await using again = await openStore({ dataDir: restored, engine });
  expect(await again.get("key")).toBe("value");
});
