import { readFileSync } from "node:fs";
import { crc32 } from "node:zlib";

import { expect, test } from "vitest";

import { readBackup, writeBackup, type BackupHeader, type BackupPart } from "../../../server/backup/format.js";
import { inspectBackup } from "../../../server/index.js";
import { ProgressBar } from "../../../tools/cli/progress.js";
import { collect, contentsOf } from "../../harness/backups.js";
import { ROOT } from "../../harness/documents.js";

const HEADER: BackupHeader = {
  createdAtMs: 1,
  source: "directory",
  release: "1",
  clusterId: "c",
  engine: "raft",
  groups: ["a", "b"],
};
const header = (more: Partial<BackupHeader> = {}): BackupPart => ({ type: "header", header: { ...HEADER, ...more } });
const group = (name: string): BackupPart => ({ type: "group", group: { name, kind: "custom", index: 7, term: 2 } });
const snapshot = (...bytes: number[]): BackupPart => ({ type: "snapshot", bytes: Uint8Array.from(bytes) });
const entries: BackupPart = { type: "entries", entries: [[2, 0, Uint8Array.of(9)]] };
const PARTS = [header(), group("a"), snapshot(1, 2), snapshot(), snapshot(3), entries, group("b")];

async function framesOf(parts: readonly BackupPart[]): Promise<Uint8Array[]> {
  const frames: Uint8Array[] = [];
  for await (const frame of writeBackup(parts)) frames.push(frame);
  return frames;
}

const codeOf = (bytes: Iterable<Uint8Array>): Promise<string> =>
  readBackup(bytes).then(
    () => "accepted",
    ({ code }) => code,
  );

test("a backup reads back however it is split, also from a source that reuses its buffer", async () => {
  const file = await collect(writeBackup(PARTS));
  function* bytes(): Generator<Uint8Array> {
    const reused = Buffer.alloc(1);
    for (const byte of file) yield reused.fill(byte);
  }
  for (const source of [[file], bytes()]) {
    const { header: found, groups } = await readBackup(source);
    expect(found).toEqual(HEADER);
    expect([...groups[0]!.snapshot!.at(0, 9)!]).toEqual([1, 2, 3]);
    expect(groups[0]!.entries.map(([term, type, data]) => [term, type, ...data])).toEqual([[2, 0, 9]]);
    expect(groups[1]).toEqual({ name: "b", kind: "custom", index: 7, term: 2, snapshot: null, entries: [] });
  }
});

test("every truncation and every changed byte is refused", async () => {
  const file = await collect(writeBackup(PARTS));
  for (let at = 0; at < file.length; at++) {
    expect(await codeOf([file.subarray(0, at)]), `${at}`).toBe("BACKUP_TRUNCATED");
    expect(await codeOf([file.with(at, file[at]! ^ 4)]), `${at}`).toBe(at < 8 ? "NOT_A_BACKUP" : "BACKUP_DAMAGED");
  }
  expect(await codeOf([file, file])).toBe("BACKUP_DAMAGED");
});

test("parts that are swapped, missing, repeated or from another backup are refused", async () => {
  const frames = await framesOf(PARTS);
  const other = await framesOf(PARTS.with(0, header({ createdAtMs: 2 })));
  for (let i = 1; i < frames.length - 1; i++) {
    const swapped = frames.with(i, frames[i + 1]!).with(i + 1, frames[i]!);
    await expect(readBackup(swapped)).rejects.toThrow("out of order");
    for (const wrong of [frames.toSpliced(i, 1), frames.toSpliced(i, 0, frames[i]!), frames.with(i, other[i]!)]) {
      expect(await codeOf(wrong)).toBe("BACKUP_DAMAGED");
    }
  }
});

test.each<[string, BackupPart[]]>([
  ["no header", [group("a"), group("b")]],
  ["two headers", [header(), header(), group("a"), group("b")]],
  ["a missing group", [header(), group("a")]],
  ["an unannounced group", [...PARTS, group("c")]],
  ["a snapshot outside a group", [header(), snapshot(1), group("a"), group("b")]],
  ["a snapshot behind entries", [header(), group("a"), entries, snapshot(1), group("b")]],
  ["a path as a group's name", [header({ groups: ["../a"] }), group("../a")]],
])("a file with right checksums and %s is refused", async (_, parts) => {
  expect(await codeOf(await framesOf(parts))).toBe("BACKUP_DAMAGED");
});

test("a later format, another kind of file and a file's name are told apart", async () => {
  const file = await collect(writeBackup(PARTS));
  file.writeUInt32BE(3, 8);
  file.writeUInt32BE(crc32(file.subarray(0, 12)), 12);
  expect(await codeOf([file])).toBe("BACKUP_TOO_NEW");
  expect(await codeOf([Buffer.from("{}")])).toBe("NOT_A_BACKUP");
  await expect(inspectBackup("kv.backup" as never)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
});

test("the error for an export names the command that loads it", async () => {
  await expect(inspectBackup([Buffer.from('{"kvraftExport":1}\n')])).rejects.toMatchObject({
    code: "NOT_A_BACKUP",
    message: expect.stringContaining("`kvraft import FILE`"),
  });
});

test("a backup of format 1 opens", async () => {
  const file = readFileSync(`${ROOT}test/fixtures/backup/format-1.backup`);
  expect(await contentsOf([file])).toMatchObject({ text: "in the snapshot;in the log", größe: "äöü €" });
  expect(await inspectBackup([file])).toMatchObject({
    bytes: file.length,
    source: "directory",
    users: ["default", "web"],
    groups: [
      { name: "kv", kind: "kv", store: { keys: 4, leases: 1, jobs: [{ name: "report", lastRunMs: 86_400_000 }] } },
      { name: "sum", kind: "custom", store: null },
      { name: "users", kind: "system" },
    ],
  });
});

test("a progress bar fits its terminal, limits its redraws, and is silent elsewhere", () => {
  const written: string[] = [];
  let nowMs = 0;
  const options = { write: (text: string) => void written.push(text), columns: 30, now: () => nowMs };
  const bars = [true, false].map((isTerminal) => new ProgressBar({ ...options, isTerminal }));
  for (; nowMs < 400; nowMs++) for (const bar of bars) bar.update(nowMs / 400, "a long text");
  for (const bar of bars) bar.clear();
  const lines = [`${"─".repeat(24)} a lo`, `${"━".repeat(12)}${"─".repeat(12)} a lo`, ""];
  expect(written).toEqual(lines.map((line) => `\r\u001b[K${line}`));
});

test.each([
  ["header group snapshot snapshot entries entries", true],
  ["header group entries", true],
  ["sharded group header group", true],
  ["group", false],
  ["snapshot", false],
  ["entries", false],
  ["header snapshot", false],
  ["header entries", false],
  ["header group entries snapshot", false],
  ["header group group", false],
  ["header group header group", false],
  ["sharded header group", false],
])("the order of parts %j is valid: %s", async (order, isValid) => {
  const parts = {
    header: header({ groups: ["a"] }),
    sharded: header({ groups: ["a"], isSharded: true }),
    group: group("a"),
    snapshot: snapshot(1),
    entries: { type: "entries", entries: [] },
  };
  const reading = readBackup(writeBackup(order.split(" ").map((name) => parts[name])));
  const outcome = await reading.then(() => "accepted", String);
  expect(outcome).toContain(isValid ? "accepted" : "is out of order");
});
