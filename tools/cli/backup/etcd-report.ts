// Describes a snapshot or database file of etcd, in the output of `kvraft restore` and `kvraft inspect`.

import { statSync } from "node:fs";
import { join } from "node:path";

import { counted, visibleLines } from "../../../runtime/index.js";
import type { EtcdContents } from "../../../server/backup/etcd-contents.js";
import type { BackupInspection } from "../../../server/offline/inspect-backup.js";
import { HintedBytes } from "../../../server/offline/source.js";
import { ConfigError } from "../../../server/config/error.js";
import { nodeSettings } from "../../../server/config/settings.js";
import type { ProgressBar } from "../progress.js";
import { bytes, table } from "../table.js";

/** A report names at most this many items of a kind. `--json` has them all. */
const MAX_LISTED = 20;

export function listed(items: readonly string[], indent = "  "): string[] {
  const more = items.length > MAX_LISTED ? [`and ${items.length - MAX_LISTED} more`] : [];
  return [...items.slice(0, MAX_LISTED), ...more].map((item) => indent + item);
}

/** Adds hints to a backup's bytes: its path, so that a file of etcd can be read in place, and a progress callback. */
export function withHints(chunks: AsyncIterable<Uint8Array>, file: string, bar: ProgressBar): HintedBytes {
  return new HintedBytes(chunks, {
    path: file !== "-" && isRegular(file) ? file : undefined,
    onProgress: (pass, fraction) =>
      bar.update(fraction, pass === "writing" ? "writing the nodes" : `${pass} etcd's file`),
  });
}

/** @throws ConfigError that names the file to use, if `path` is the data directory of an etcd member. */
export function refuseEtcdDirectory(path: string): void {
  const database = join(path, "member", "snap", "db");
  if (!isRegular(database)) return;
  const advice = `name a file of "etcdctl snapshot save", or stop etcd and name ${database}`;
  throw new ConfigError("file", `${path} is a data directory of etcd; ${advice}`);
}

function isRegular(file: string): boolean {
  try {
    return statSync(file).isFile();
  } catch {
    return false;
  }
}

export const nameOfFile = ({ kind }: EtcdContents): string =>
  kind === "snapshot" ? "a snapshot of etcd" : "the database of an etcd member";

export function describeHistory({ history, revision, compactedRevision }: EtcdContents): string {
  const { firstRevision = Infinity, bytes: size = 0 } = history ?? {};
  const kept = firstRevision > revision ? "none" : `revisions ${firstRevision} to ${revision}, ${bytes(size)}`;
  // The history is whole if it begins right after etcd's last compaction.
  const isWhole = firstRevision === compactedRevision + 1;
  return isWhole ? kept : `${kept}; more would exceed a node's memory (restore's --max-memory-bytes)`;
}

export function describeEtcdFile(backup: BackupInspection, etcd: EtcdContents): string {
  const { keys = 0, leases = 0 } = backup.groups[0]?.store ?? {};
  const state = etcd.kind === "snapshot" ? "intact" : "well-formed";
  const summary = table([
    ["file", `${nameOfFile(etcd)}, ${state}, ${bytes(backup.bytes)}`],
    ["sha256", backup.sha256],
    ["store", `${counted(keys, "key")}, ${counted(leases, "lease")}, revision ${etcd.revision}`],
    ["history", describeHistory(etcd)],
  ]);
  return `${summary}\n${visibleLines(describeMove(etcd, leases))}`;
}

/** Says what does not carry over from etcd to kvraft, and what to do. Each paragraph begins with an empty line. */
export function describeMove(etcd: EtcdContents, leases: number): string[] {
  const paragraphs = [describeUsers(etcd), describeSize(etcd), describeLongKeys(etcd), describeRest(etcd, leases)];
  return paragraphs.flatMap((lines) => (lines.length === 0 ? [] : ["", ...lines]));
}

/** All users are listed, and notes are comments, so that the lines can be pasted into a shell. */
export function describeUsers({ isAuthEnabled, users, roles }: EtcdContents): string[] {
  if (users.length + roles.length === 0) return [];
  const what = `etcd's ${counted(users.length, "user")} and ${counted(roles.length, "role")} do not carry over`;
  if (users.length === 0) return [what];
  const lines = users.flatMap(({ name, commands, notes }) => [
    ...listed(notes, `  # ${JSON.stringify(name)}: `),
    ...commands.map((command) => `  ${command}`),
  ]);
  const advice = "once the nodes run, add the nearest users; each new secret replaces a password";
  if (!isAuthEnabled) return [`${what}; etcd did not enforce them. If you need them, ${advice}:`, ...lines];
  return [
    `${what}; etcd required a login, so start the nodes with a secret or with TLS`,
    `${advice}:`,
    ...lines,
    "a certificate that names no user counts as the user default, which begins without rights",
  ];
}

function describeSize({ stateBytes, needs, largestValueBytes }: EtcdContents): string[] {
  const node = `${bytes(needs.memoryBytes)} of memory and a heap of ${bytes(needs.heapBytes)}`;
  const lines = [
    `the keys take ${bytes(stateBytes)} in memory, so each node needs at least ${node}, and more for growth and history`,
    `if you set --max-state-bytes, it must exceed ${stateBytes}; a store above its limit starts, but cannot grow`,
  ];
  if (largestValueBytes > nodeSettings.maxValueBytes.defaultValue) {
    lines.push(`the largest value has ${largestValueBytes} bytes; to write such values, raise --max-value-bytes`);
  }
  return lines;
}

function describeLongKeys({ longKeys }: EtcdContents): string[] {
  if (longKeys.length === 0) return [];
  return [
    "etcd's clients can read and delete keys above 8 KiB, but not put them; shorten these in the program that writes them:",
    ...listed(longKeys.map(({ start, bytes: length }) => `${JSON.stringify(start)}... (${length} bytes)`)),
  ];
}

function describeRest({ kind, hasTornMeta, keysWithLostLease }: EtcdContents, leases: number): string[] {
  const lines: string[] = [];
  if (leases > 0) lines.push("leases begin their TTL anew, unless etcd wrote checkpoints of them, and have no owner");
  if (keysWithLostLease > 0) {
    lines.push(`the file lacks the lease of ${counted(keysWithLostLease, "key")}, which will not expire`);
  }
  if (kind === "database") {
    lines.push("a member's database has no checksum, and lacks the last writes unless etcd stopped cleanly");
  }
  if (hasTornMeta) {
    lines.push("one meta page is invalid, so the last transaction may be missing; prefer another member's file");
  }
  return lines;
}
