import { readdirSync, statSync } from "node:fs";
import { dirname, join } from "node:path";

import type { Command } from "commander";

import { ignoreExpected, visible } from "../../../runtime/index.js";
import { inspectBackup } from "../../../server/offline/inspect-backup.js";
import { ConfigError } from "../../../server/config/error.js";
import { inspect } from "../../../server/offline/inspect-group.js";
import { read } from "../../../server/node/identity/identity-file.js";
import { formatInspection, nodeDisk } from "../../../storage/index.js";
import { addCommand } from "../command.js";
import { Exit, type Outside } from "../outside.js";
import { fileBytes } from "../input.js";
import { ProgressBar } from "../progress.js";
import { describeEtcdFile, refuseEtcdDirectory, withHints } from "./etcd-report.js";
import { describeBackup } from "./files.js";

/** Adds `kvraft inspect`, which reads a backup or a data directory without modifying it. */
export function inspectCommand(program: Command, outside: Outside): void {
  addCommand(program, outside, { name: "inspect", flags: {} }, async (texts, [path = ""]) => {
    if (isFile(path)) {
      const bar = new ProgressBar({ write: outside.err, isTerminal: outside.isTerminal && !texts["json"] });
      const backup = await inspectBackup(withHints(fileBytes(path, outside), path, bar)).finally(() => bar.clear());
      const text = backup.etcd ? describeEtcdFile(backup, backup.etcd) : describeBackup(backup, Date.now());
      outside.out(visible(`${texts["json"] ? JSON.stringify(backup) : text}\n`));
      return Exit.ok;
    }
    const found = await Promise.all((await withLostLogs(logDirectories(path), path)).map((each) => inspect(each)));
    const text = texts["json"] ? JSON.stringify(found, errorsAsData) : found.map(formatInspection).join("\n\n");
    outside.out(visible(`${text}\n`));
    return found.every((each) => each.problem === null) ? Exit.ok : Exit.node;
  });
}

/**
 * Whether the path is "-", a file or a pipe. An unreadable path counts as a directory, whose reader reports the error.
 */
function isFile(path: string): boolean {
  try {
    return path === "-" || !statSync(path).isDirectory();
  } catch {
    return false;
  }
}

/** Returns `dir` if it is a group's directory, and otherwise the group directories below it. */
function logDirectories(dir: string): string[] {
  const found: string[] = [];
  const visit = (path: string, depth: number): void => {
    const entries = readdirSync(path, { withFileTypes: true });
    if (entries.some(({ name }) => /^(wal|snapshot)-\d+\.(log|snap)/.test(name))) {
      found.push(path);
    } else if (depth > 0) {
      for (const entry of entries) if (entry.isDirectory()) visit(join(path, entry.name), depth - 1);
    }
  };
  try {
    // Two levels lead from a data directory to a node, and from there to a group.
    visit(dir, 2);
    // A sharded store has one more level, for its clusters.
    if (found.length === 0) visit(dir, 3);
  } catch (error) {
    throw new ConfigError("dir", `${dir} cannot be read (${(error as NodeJS.ErrnoException).code})`);
  }
  if (found.length > 0) return found.sort();
  refuseEtcdDirectory(dir);
  throw new ConfigError("dir", `${dir} and its subdirectories hold no node data`);
}

/** Adds the groups that have lost all their files, as far as the node.json beside another group names them. */
async function withLostLogs(found: readonly string[], dir: string): Promise<string[]> {
  const all = new Set(found);
  for (const nodeDirectory of new Set(found.filter((each) => each !== dir).map(dirname))) {
    const groups = (await read(nodeDirectory, nodeDisk).catch(ignoreExpected))?.groups ?? {};
    for (const [group, newest] of Object.entries(groups)) if (newest > 0) all.add(join(nodeDirectory, group));
  }
  return [...all].sort();
}

function errorsAsData(_key: string, value: unknown): unknown {
  return value instanceof Error ? { code: (value as { code?: unknown }).code, message: value.message } : value;
}
