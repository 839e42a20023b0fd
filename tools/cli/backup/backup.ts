import { createHash } from "node:crypto";

import type { Command } from "commander";

import { boolean, InvalidArgumentError, listOf, nonEmpty, setting } from "../../../runtime/index.js";
import { backupFromDirectory } from "../../../server/backup/directory.js";
import type { BackupProgress, CommonBackupOptions } from "../../../server/backup/options.js";
import { addCommand, readFlags, warn, type Texts } from "../command.js";
import { interruptible } from "../interruption.js";
import { clientFlags, withClient } from "../options.js";
import { Exit, type Outside } from "../outside.js";
import { ProgressBar } from "../progress.js";
import { bytes } from "../table.js";
import { visible } from "../visible.js";
import { MAY_LACK_WRITES, writeBackupFile, writeBackupOut } from "./files.js";

const names = listOf(nonEmpty, "group names");
const ownFlags = {
  fromDir: setting(nonEmpty, undefined, "<dir>", "read a stopped node's directory; acknowledged writes may be missing"),
  salvage: setting(boolean, false, "", "with --from-dir: save what is intact of damaged files"),
  groups: setting(names, undefined, "<names>", "with --from-dir: the key/value groups (default: kv)"),
  customGroups: setting(names, undefined, "<names>", "with --from-dir: the groups with a program's own state machine"),
  shardDirs: setting(
    listOf(nonEmpty, "directories"),
    undefined,
    "<dirs>",
    "with --from-dir of a shard map's node: a stopped node of each further cluster",
  ),
};

/** Adds `kvraft backup`. */
export function backupCommand(program: Command, outside: Outside): void {
  // A backup always covers all groups.
  const { group: _, ...connection } = clientFlags;
  const description =
    'save all groups, or a whole sharded store, to a file while the cluster runs; "-" writes to a pipe';
  const spec = { usage: "backup <file>", description, flags: { ...ownFlags, ...connection } };
  addCommand(program, outside, spec, async (texts, [file = ""]) => {
    const { fromDir, ...stored } = readFlags(ownFlags, texts);
    checkTarget(file, texts, outside);
    if (fromDir !== undefined) {
      if (texts["nodes"] !== undefined) throw new InvalidArgumentError("give either --from-dir or --nodes, not both");
      const onLoss = (loss: string): void => warn(outside, loss);
      await save(file, texts, outside, (options) => backupFromDirectory(fromDir, { ...options, ...stored, onLoss }));
      warn(outside, MAY_LACK_WRITES);
      return Exit.ok;
    }
    if (stored.groups !== undefined || stored.customGroups !== undefined) {
      throw new InvalidArgumentError("--groups and --custom-groups need --from-dir; a backup always covers all groups");
    }
    if (stored.salvage) throw new InvalidArgumentError("--salvage needs --from-dir; an online backup reads no files");
    if (stored.shardDirs !== undefined)
      throw new InvalidArgumentError("--shard-dirs needs --from-dir; an online backup finds the groups in the map");
    return withClient(texts, outside, async ({ client, limits }) => {
      await save(file, texts, outside, (options) => client.backup({ ...options, requestTimeoutMs: limits.timeoutMs }));
      return Exit.ok;
    });
  });
}

function checkTarget(file: string, texts: Texts, { isTerminal }: Outside): void {
  nonEmpty(file, "<file>");
  if (file !== "-") return;
  if (isTerminal)
    throw new InvalidArgumentError("a backup is binary, and standard output is a terminal; name a file, or use a pipe");
  if (texts["json"]) throw new InvalidArgumentError("--json and the backup cannot share standard output; name a file");
}

/** Writes the backup with a progress bar, and prints its size and checksum. Ctrl-C ends it and leaves no file behind. */
async function save(
  file: string,
  texts: Texts,
  outside: Outside,
  begin: (options: CommonBackupOptions) => AsyncIterable<Uint8Array>,
): Promise<void> {
  const { isTTY, columns } = process.stderr;
  const bar = new ProgressBar({ write: outside.err, isTerminal: isTTY, columns });
  const onProgress = ({ group, bytes: done, totalBytes }: BackupProgress): void =>
    bar.update(done / totalBytes, `${bytes(done)} of about ${bytes(totalBytes)}, group ${visible(group)}`);
  const hash = createHash("sha256");
  let size = 0;
  async function* chunks(signal: AbortSignal): AsyncGenerator<Uint8Array> {
    for await (const chunk of begin({ signal, onProgress })) {
      hash.update(chunk);
      size += chunk.length;
      yield chunk;
    }
  }
  await interruptible((signal) =>
    file === "-" ? writeBackupOut(outside, chunks(signal), signal) : writeBackupFile(file, chunks(signal)),
  ).finally(() => bar.clear());
  const sha256 = hash.digest("hex");
  const text = `wrote ${bytes(size)} to ${file === "-" ? "standard output" : file}, sha256 ${sha256}`;
  const print = file === "-" ? outside.err : outside.out;
  print(visible(`${texts["json"] ? JSON.stringify({ file, bytes: size, sha256 }) : text}\n`));
}
