// Reads, writes and describes backups for the command line.

import { realpath, stat } from "node:fs/promises";
import { dirname } from "node:path";

import { counted, InvalidArgumentError, KvraftError } from "../../../runtime/index.js";
import * as retrying from "../../../runtime/retrying-fs.js";
import type { BackupInspection, InspectedGroup } from "../../../server/offline/inspect-backup.js";
import { diagnosisOf, nodeDisk } from "../../../storage/index.js";
import type { Outside } from "../outside.js";
import { PRIVATE_FILE } from "../private-files.js";
import { bytes, table } from "../table.js";
import { partialFileOf, removeAbandoned } from "./partial-files.js";

export const MAY_LACK_WRITES = "this backup is from one node's directory, so acknowledged writes may be missing";

const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? String(error);

function outputFailed(name: string, cause: unknown, product: string): KvraftError {
  const what = `${name} cannot be written (${codeOf(cause)}), so the ${product} has failed`;
  const remedy = diagnosisOf(cause) ?? "check its destination";
  return new KvraftError("OUTPUT_FAILED", `${what}; ${remedy}, then take it again`, { cause });
}

/**
 * Writes a private file that appears by rename, once it is durable. After any failure an earlier file of that name is
 * unchanged, and no temporary file is left. `product` names the contents in an error.
 */
export async function writeBackupFile(
  file: string,
  chunks: AsyncIterable<Uint8Array>,
  product = "backup",
): Promise<void> {
  // A rename would replace a link, a device or a pipe, instead of writing to it.
  if ((await stat(file).catch(() => null))?.isFile() === false) {
    throw new InvalidArgumentError(`${file} is not a regular file; name a file, or - for standard output`);
  }
  const target = await realpath(file).catch(() => file);
  await removeAbandoned(dirname(target));
  const temporary = await partialFileOf(target);
  const handle = await retrying.open(temporary, "wx", PRIVATE_FILE).catch((error: unknown) => {
    throw new InvalidArgumentError(`${file} cannot be created (${codeOf(error)}); choose a writable directory`);
  });
  const fail = (error: unknown): never => {
    throw outputFailed(file, error, product);
  };
  try {
    for await (const chunk of chunks) await handle.appendFile(chunk).catch(fail);
    await handle.sync().catch(fail);
    await handle.close().catch(fail);
    await retrying.rename(temporary, target).catch(fail);
    await nodeDisk.syncDirectory(dirname(target)).catch(fail);
  } finally {
    await handle.close().catch(() => {});
    await retrying.rm(temporary, { force: true }).catch(() => {});
  }
}

/** Writes to standard output with backpressure. Unlike for other commands, a reader that leaves early is a failure. */
export async function writeBackupOut(
  { outBytes }: Pick<Outside, "outBytes">,
  chunks: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
  product = "backup",
): Promise<void> {
  let failure: unknown = null;
  let wake = (): void => {};
  const onError = (error?: unknown): void => {
    failure ??= error ?? null;
    wake();
  };
  process.stdout.on("error", onError);
  signal.addEventListener("abort", () => onError(new KvraftError("ABORTED", `${product} was aborted`)), { once: true });
  try {
    for await (const chunk of chunks) {
      outBytes(chunk);
      await new Promise<void>((resolve) => {
        wake = resolve;
        // The callback of an empty write runs once everything before it has been written.
        process.stdout.write("", onError);
      });
      if (failure !== null) {
        throw failure instanceof KvraftError ? failure : outputFailed("standard output", failure, product);
      }
    }
  } finally {
    process.stdout.off("error", onError);
  }
}

const AGES = [
  ["day", 86_400_000],
  ["hour", 3_600_000],
  ["minute", 60_000],
] as const;
const MAX_LISTED = 20;

const timeOf = (ms: number): string => new Date(ms).toJSON()?.replace(/\.\d+Z$/, "Z") ?? String(ms);

/** A backup's count of leases includes the keys that have their own TTL, which `kvraft leases` does not list. */
export function describeLeases(count: number): string {
  if (count === 0) return "0 leases";
  return count === 1 ? "1 lease or TTL" : `${count} leases or TTLs`;
}

function ageOf(ms: number): string {
  if (ms < -60_000) return "in the future by this machine's clock";
  const [unit, length] = AGES.find(([, each]) => ms >= 2 * each) ?? ["second", 1000];
  return `${counted(Math.max(0, Math.floor(ms / length)), unit)} ago`;
}

export const describeTime = (ms: number, nowMs: number): string => `${timeOf(ms)}, ${ageOf(nowMs - ms)}`;

function listed(names: readonly string[]): string {
  const more = names.length > MAX_LISTED ? `, and ${names.length - MAX_LISTED} more (see --json)` : "";
  return names.length === 0 ? "none" : names.slice(0, MAX_LISTED).join(", ") + more;
}

function describeGroup({ name, store, snapshotBytes, entries, sharding }: InspectedGroup): string[] {
  if (store === null) {
    return [`group ${name}`, `a program's state machine: snapshot of ${bytes(snapshotBytes)}, log entries: ${entries}`];
  }
  const content = `${counted(store.keys, "key")}, ${describeLeases(store.leases)}`;
  if (sharding === undefined) return [`group ${name}`, `${content}, revision ${store.revision}`];
  const parts = sharding.hasMap ? ["the shard map"] : [];
  if (sharding.name !== null) parts.push(`shard group ${sharding.name}: ${describeShards(sharding.shards)}`);
  // `isCovered` says whether the backup holds the rest of this group's sharded store too.
  if (!sharding.isCovered) {
    parts.push("not restorable without the rest of its store");
  } else if (sharding.name !== null) {
    parts.push(content);
  }
  return [`group ${name}`, parts.join("; ")];
}

/** Writes sorted shard numbers as ranges, such as "shards 0-3, 7". */
export function describeShards(shards: readonly number[]): string {
  const starts = shards.filter((shard, i) => shards[i - 1] !== shard - 1);
  const ends = shards.filter((shard, i) => shards[i + 1] !== shard + 1);
  const ranges = starts.map((start, i) => (start === ends[i] ? `${start}` : `${start}-${ends[i]}`));
  return shards.length === 0 ? "no shards" : `${shards.length === 1 ? "shard" : "shards"} ${ranges.join(", ")}`;
}

export function describeBackup(backup: BackupInspection, nowMs: number): string {
  const { createdAtMs, source, release, sha256, users, shards, problem } = backup;
  const clusters = [backup, ...(shards?.clusters ?? [])];
  const jobs = clusters.flatMap(({ groups }) => groups).flatMap(({ store }) => store?.jobs ?? []);
  return table([
    ["backup", `intact, ${bytes(backup.bytes)}, written by kvraft ${release}`],
    ["sha256", sha256],
    ["taken", describeTime(createdAtMs, nowMs)],
    ...(shards ? [["store", `${counted(shards.count, "shard")}, configuration ${shards.config}`]] : []),
    ...clusters.flatMap(({ clusterId, engine, groups }) => [
      ["cluster", `${clusterId}, engine ${engine}`],
      ...groups.filter(({ kind }) => kind !== "system").map(describeGroup),
    ]),
    ["users", listed(users)],
    ["jobs", listed(jobs.map(({ name, lastRunMs }) => `${name} (last run ${timeOf(lastRunMs)})`))],
    ...(source === "directory" ? [["warning", MAY_LACK_WRITES]] : []),
    ...(backup.losses ?? []).map((loss) => ["salvaged", loss]),
    ...(problem === undefined ? [] : [["incomplete", problem]]),
  ]);
}
