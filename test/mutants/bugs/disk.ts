import type { Mutant } from "../mutant.js";

const FILES = "storage/files.ts";
const FORMAT = "storage/format.ts";
const OPEN = "storage/open.ts";
const REPLAY = "storage/log/replay.ts";
const STORAGE = "storage/storage.ts";
const SURVEY = "storage/recovery/survey.ts";
const WAL = "storage/log/wal.ts";

const storage = ["test/storage/storage.test.ts"];

/** Bugs in the write-ahead log and in crash recovery. */
export const diskMutants: readonly Mutant[] = [
  {
    name: "sync-not-awaited",
    bug: "writes are reported done before the sync",
    edits: [[WAL, "await this.#file.sync();", "this.#file.sync().catch(() => {});"]],
    power: { runs: 200 },
    sweep: 200,
  },
  {
    name: "appends-overlap",
    bug: "a second group commit starts while the first is in flight, at the same offset",
    edits: [[STORAGE, "this.#writing ??= ", "this.#writing = "]],
    power: { runs: 200 },
    sweep: 200,
  },
  {
    name: "directory-not-synced",
    bug: "a new file's name is not made durable",
    edits: [[FILES, "    await this.#directory.syncNames();\n    return this.file;", "    return this.file;"]],
    power: { runs: 200 },
    sweep: 200,
  },
  {
    name: "renamed-before-synced",
    bug: "a file gets its name before its content is durable",
    edits: [
      [
        FILES,
        "      await this.file.sync();\n      await this.#directory.retryable(() => this.#directory.disk.rename(this.#temporary, this.#path));",
        "      await this.#directory.retryable(() => this.#directory.disk.rename(this.#temporary, this.#path));\n      await this.#directory.syncNames();\n      await this.file.sync();",
      ],
    ],
    power: { runs: 600 },
    sweep: 1500,
  },
  {
    name: "removed-by-two-at-once",
    bug: "two concurrent removals of old files count a file as removed that is not",
    edits: [
      [
        STORAGE,
        "this.#cleaning = this.#cleaning.then(() => this.#cleanUpNow());",
        "this.#cleaning = this.#cleanUpNow();",
      ],
    ],
    scripts: ["test/storage/storage.test.ts"],
    note: "the disk must fill up during the removal, which 3,000 seeds do not reach",
  },
  {
    name: "no-checksum",
    bug: "the content of a record is not checked",
    edits: [
      [
        FORMAT,
        '  if (check(payload, 0) !== bytes.readUInt32LE(at + 4)) return "the checksum of the record does not match";\n',
        "",
      ],
    ],
    power: { runs: 3000 },
  },
  {
    name: "torn-tail-left",
    bug: "a torn tail is overwritten instead of truncated, so stale records after it may come back",
    edits: [[OPEN, "  if (end < bytes.length) await file.truncate(end);\n", ""]],
    power: { runs: 4000, shape: "fixed" },
  },
  {
    name: "append-behind-the-torn-tail",
    bug: "the log continues after a torn record",
    edits: [
      [SURVEY, "add({ number, content, problem }", "add({ number, bytes, content, problem }"],
      [SURVEY, "bytes: content.end,", "bytes: bytes.length,"],
    ],
    power: { runs: 600 },
  },
  {
    name: "recovered-end-not-settled",
    bug: "what was read counts as durable, though the process that wrote it may have died before its sync",
    edits: [
      [
        OPEN,
        "  if (end < bytes.length) await file.truncate(end);\n  await file.sync();",
        "  if (end < bytes.length) await file.truncate(end);",
      ],
    ],
    power: { runs: 4000 },
    note: "needs two crashes in quick succession, the second with a power loss",
  },
  {
    name: "failed-sync-tried-again",
    bug: "a failed sync is repeated, and its success believed",
    edits: [[WAL, "await this.#file.sync();", "await this.#file.sync().catch(() => this.#file.sync());"]],
    power: { runs: 600, syncErrorRate: 0.05 },
    note: "needs a failed sync and then a loss of power before the next write; the storage alone gets there at once",
  },
  {
    name: "recovered-end-not-written-again",
    bug: "after a failed sync the next process trusts what it reads from the page cache",
    edits: [[OPEN, "  await writeAll(file, bytes.subarray(syncedEnd, end), syncedEnd);\n", ""]],
    power: { runs: 4000, syncErrorRate: 0.05 },
  },
  {
    name: "log-kept-behind-a-foreign-snapshot",
    bug: "the last record, which waited for a snapshot from another server, is forgotten although that has arrived",
    edits: [[REPLAY, "    if (!isRevoked) this.#applyPending();\n", "    this.contents.lastIndex = Infinity;\n"]],
    power: { runs: 2000 },
    note: "needs a crash exactly between two disk operations of an installed snapshot",
  },
  {
    name: "log-ended-before-its-snapshot",
    bug: "the old log is ended though the snapshot that replaces it may never arrive",
    edits: [[STORAGE, "#append(writes, Infinity, snapshot.index)", "#append(writes, Infinity)"]],
    power: { runs: 600 },
    note: "needs a crash exactly between two disk operations of an installed snapshot",
  },
  {
    name: "arrived-snapshot-not-noted",
    bug: "the log does not say that a snapshot has arrived from another server, and its loss goes unnoticed",
    edits: [[STORAGE, "    await this.#wal.append([encodeArrival()]);\n", ""]],
    scripts: ["test/storage/foreign-snapshots.test.ts"],
  },
  {
    name: "found-snapshot-not-noted",
    bug: "after a crash the log does not say that a snapshot has arrived, and its loss goes unnoticed",
    edits: [[OPEN, "if (log.lastInstallation !== null)", 'if (log.lastInstallation === "never came")']],
    scripts: ["test/storage/foreign-snapshots.test.ts"],
  },
  {
    name: "missing-snapshot-not-noted",
    bug: "a record whose snapshot never arrived stays in the log, and a later snapshot activates it",
    edits: [[OPEN, "if (log.lastInstallation !== null)", 'if (log.lastInstallation === "arrived")']],
    power: { runs: 600 },
    note: "needs a crash exactly between two disk operations of an installed snapshot",
  },
  {
    name: "segment-dropped-too-early",
    bug: "a log file is removed although its last entry is not in the snapshot",
    edits: [[WAL, "next.previousLastIndex > index", "next.previousLastIndex > index + 1"]],
    power: { runs: 2000 },
  },
  {
    name: "converted-without-its-snapshot",
    bug: "data of version 0.1 count as converted before the snapshot is on the disk",
    edits: [
      [OPEN, "  if (snapshot !== null) await writeSnapshot(directory, snapshot);\n", ""],
      [
        OPEN,
        "  await file.close();\n}",
        "  await file.close();\n  if (snapshot !== null) await writeSnapshot(directory, snapshot);\n}",
      ],
    ],
    scripts: ["test/storage/version-1.test.ts"],
  },
  {
    name: "failed-zeros-forgotten",
    bug: "the log continues in a file that the disk failed to preallocate",
    edits: [["storage/node-disk.ts", "if (!isDiskFull(error)) this.#failure = error as Error;", ""]],
    scripts: ["test/storage/zeros.test.ts"],
  },
  {
    name: "zeros-over-records",
    bug: "a write does not wait for the in-flight preallocation of the same range",
    edits: [["storage/node-disk.ts", "    await this.#preallocating;\n    if (this.#failure", "    if (this.#failure"]],
    scripts: ["test/storage/zeros.test.ts"],
  },
  {
    name: "damage-taken-for-a-torn-tail",
    bug: "a corrupt record in the middle of the log is truncated with all valid records after it",
    edits: [[REPLAY, "if (proof >= 0) {", "if (proof > bytes.length) {"]],
    scripts: storage,
    note: "needs bits that flip on the disk, which a loss of power does not do",
  },
];
