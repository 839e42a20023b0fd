import type { Mutant } from "../mutant.js";

/** Bugs in how the storage and the backups handle missing files, damage and a failing disk. */
export const storageFaultMutants: readonly Mutant[] = [
  {
    name: "backup-parts-not-chained",
    bug: "a part of another backup passes its checksum",
    edits: [["storage/checksum.ts", "crc32(bytes, checksum)", "crc32(bytes)"]],
    scripts: ["test/server/backup/format.test.ts"],
  },
  {
    name: "backup-group-missing",
    bug: "a file that lacks a group is accepted",
    edits: [["server/backup/format.ts", "!order.isComplete", "false"]],
    scripts: ["test/server/backup/format.test.ts"],
  },
  {
    name: "backup-past-a-hole",
    bug: "Paxos entries behind a hole are taken",
    edits: [["server/offline/stored-groups.ts", "rows.slice(0, hole)", "rows.filter(Boolean)"]],
    scripts: ["test/tools/cli/backup/commands.test.ts"],
  },
  {
    name: "backup-of-a-running-node",
    bug: "a running node's directory is read",
    edits: [
      [
        "storage/directory/directory-lock.ts",
        "const hasDoubtfulLocks = await probe(directory, prefix, await fs.readdir(path));",
        "const hasDoubtfulLocks = false;",
      ],
    ],
    scripts: ["test/tools/cli/backup/commands.test.ts"],
  },
  {
    name: "missing-log-begun-anew",
    bug: "a server whose log or log tail is missing continues with what is left",
    edits: [
      [
        "storage/recovery/witness.ts",
        "const isMissing = (names.segments.at(-1) ?? 0) < witness.newest;",
        "const isMissing = witness.newest < 0;",
      ],
    ],
    scripts: [
      "test/server/simulated/node/identity/lost-files.test.ts",
      "test/server/simulated/node/identity/old-copies.test.ts",
    ],
  },
  {
    name: "cut-log-opens",
    bug: "a log that was cut short after a clean stop opens, and its node outvotes an intact one",
    edits: [
      [
        "storage/recovery/witness.ts",
        "if (segment.end >= closed.bytes) return null;",
        "if (segment.end >= 0) return null;",
      ],
    ],
    scripts: ["test/server/simulated/node/identity/cut-log.test.ts"],
  },
  {
    name: "noted-before-it-is-there",
    bug: "a node records a log file before it exists, so after a power loss it reports the file as lost",
    edits: [
      [
        "storage/log/wal.ts",
        "    const { segment, file } = await createSegment(this.#directory, this.#tools, sequence + 1, base);\n",
        "    await this.#tools.noteSegment(sequence + 1, 0);\n    const { segment, file } = await createSegment(this.#directory, this.#tools, sequence + 1, base);\n",
      ],
    ],
    scripts: ["test/server/simulated/node/identity/power-loss.test.ts"],
  },
  {
    name: "overtaken-snapshot-stays",
    bug: "a local snapshot that an installed one has superseded stays on the disk",
    edits: [
      [
        "storage/snapshots/snapshots.ts",
        "if (index <= (this.newest?.index ?? 0)) {\n      await",
        "if (index < 0) {\n      await",
      ],
    ],
    scripts: ["test/storage/storage.test.ts"],
  },
  {
    name: "too-many-files-fail-the-disk",
    bug: "a process with too many open files takes its disk for a failed one",
    edits: [
      ["storage/errors.ts", '  EMFILE: "this process has too many open files; raise its limit (ulimit -n)",\n', ""],
    ],
    scripts: ["test/storage/shortages.test.ts"],
  },
  {
    name: "no-space-to-remove-fails-the-disk",
    bug: "a full disk that cannot even remove a name counts as a failed one",
    edits: [
      [
        "storage/files.ts",
        "await this.retryable(() => this.disk.remove(this.pathOf(name)).catch(throwUnlessAbsent));",
        "await this.disk.remove(this.pathOf(name)).catch(throwUnlessAbsent);",
      ],
    ],
    scripts: ["test/storage/shortages.test.ts"],
  },
  {
    name: "storage-fails-in-silence",
    bug: "a server without onFailure just ends when its storage fails",
    edits: [["consensus/driver.ts", "    if (this.#onFailure === undefined) void Promise.reject(failure);\n", ""]],
    scripts: ["test/consensus/driver-faults.test.ts"],
  },
  {
    name: "snapshot-installed-unverified",
    bug: "a snapshot that was damaged on its way is installed",
    edits: [["consensus/core/snapshots.ts", "expected !== this.#checksum) return null;", "expected < 0) return null;"]],
    scripts: ["test/server/simulated/node/group/damage.test.ts"],
  },
  {
    name: "divergence-forgotten-at-restart",
    bug: "a diverged replica serves its wrong state again after a restart",
    edits: [
      ["server/node/group/integrity.ts", "if (storage?.divergedFrom)", "if (storage?.divergedFrom?.includes(-1))"],
    ],
    scripts: ["test/server/simulated/node/group/divergence.test.ts"],
  },
  {
    name: "idle-log-not-sealed",
    bug: "damage in the last write of an idle log is taken for a torn tail",
    edits: [["storage/log/wal.ts", "    await this.append([encodeSeal()]);\n", ""]],
    scripts: ["test/storage/seal.test.ts"],
  },
  {
    name: "superseded-installation-not-revoked",
    bug: "the intent to install a snapshot that never fits stays in the log, so a crash leaves it unusable",
    edits: [["storage/storage.ts", "      await this.#wal.append([encodeRevocation()]);\n", ""]],
    scripts: ["test/storage/folding.test.ts"],
  },
  {
    name: "cleanup-error-unhandled",
    bug: "an I/O error of the cleanup on a full disk is an unhandled rejection, and the waiting writes hang",
    edits: [["storage/storage.ts", "return this.#fail(cleanupError);", "throw cleanupError;"]],
    scripts: ["test/storage/shortages.test.ts"],
  },
];
