// The series of files that `kvraft backup DIR --keep N` maintains. Their numbers give the order, because a wall clock
// may be wrong.
//
// Only a cluster's own backups replace each other. A store that has begun empty is another cluster, with a new
// identity, so its backups remove none of those that have the data. A file in kvraft's format has that identity in its
// header. etcd's format has no room for it, so there it is part of the file's name. A cluster without an
// identity, such as one without persistence, looks the same after it has begun empty, so its backups remove nothing.

import { readdir } from "node:fs/promises";
import { join } from "node:path";

import { formatTimeOfDay, InvalidArgumentError, KvraftError } from "../../../runtime/index.js";
import * as retrying from "../../../runtime/retrying-fs.js";
import { readParts, type BackupBytes, type BackupHeader } from "../../../server/backup/format.js";

const NUMBER_DIGITS = 6;
const TAG_LENGTH = 8;
const FILE_NAME = /^kvraft-(?<number>\d+)-\d{8}T\d{6}Z(?:-(?<tag>\w+))?\.(?<extension>.+)$/;

export interface Series {
  readonly directory: string;
  readonly extension: string;
  readonly keep: number;
  /** For a series in etcd's format, the header that a backup in kvraft's format would have now. */
  readonly header: BackupHeader | undefined;
}

interface SeriesFile {
  readonly name: string;
  readonly number: number;
  /** The start of the cluster's identity, if the name has it. */
  readonly tag: string | undefined;
}

/** Reads no more of a backup than its header. */
export async function headerOf(backup: BackupBytes): Promise<BackupHeader | undefined> {
  for await (const part of readParts(backup)) if (part.type === "header") return part.header;
  return undefined;
}

function headerOfFile(file: string): Promise<BackupHeader | undefined> {
  return headerOf(retrying.createReadStream(file, {}));
}

/**
 * Has `write` make the next file of a series. Only if that succeeds, removes the same cluster's oldest files, so that
 * `keep` are left. Returns the names of the files that are not of that cluster, and so stay.
 */
export async function addToSeries(series: Series, write: (file: string) => Promise<void>): Promise<string[]> {
  const { directory, extension, keep, header } = series;
  const newestFirst = await listSeries(series);

  const number = String((newestFirst[0]?.number ?? 0) + 1).padStart(NUMBER_DIGITS, "0");
  const time = formatTimeOfDay(Date.now()).replace(/[-:]|\.\d+/g, "");
  const tag = header?.clusterIdentity?.replace(/\W/g, "").slice(0, TAG_LENGTH);
  const added = `kvraft-${number}-${time}${tag === undefined ? "" : `-${tag}`}.${extension}`;
  await write(join(directory, added));

  const ownHeader = header ?? (await headerOfFile(join(directory, added)));
  const hasIdentity = ownHeader?.clusterIdentity !== undefined;
  const own: string[] = [];
  const foreign: string[] = [];
  for (const file of newestFirst) {
    const isOwn = header === undefined ? await isOfCluster(join(directory, file.name), ownHeader) : file.tag === tag;
    (isOwn && hasIdentity ? own : foreign).push(file.name);
  }

  // A backup that was salvaged with losses replaces none that is whole.
  const outdated = ownHeader?.losses?.length ? [] : own.slice(keep - 1);
  for (const name of outdated) {
    await retrying.rm(join(directory, name), { force: true }).catch((cause: NodeJS.ErrnoException) => {
      const what = `the backup is complete, but the old ${name} cannot be removed (${cause.code})`;
      throw new KvraftError("OUTPUT_FAILED", `${what}; remove it yourself`, { cause });
    });
  }
  return foreign;
}

/** Returns the files of a series, the newest first. */
async function listSeries({ directory, extension }: Series): Promise<SeriesFile[]> {
  const names = await readdir(directory).catch(({ code }: NodeJS.ErrnoException) => {
    throw new InvalidArgumentError(
      `${directory} cannot be listed (${code}); with --keep, name a directory that exists`,
    );
  });
  const files = names.flatMap((name) => {
    const parts = FILE_NAME.exec(name)?.groups;
    return parts?.["extension"] === extension ? { name, number: Number(parts["number"]), tag: parts["tag"] } : [];
  });
  return files.sort((a, b) => b.number - a.number);
}

/** A file that cannot be read may be of any cluster. */
async function isOfCluster(file: string, cluster: BackupHeader | undefined): Promise<boolean> {
  const header = await headerOfFile(file).catch(() => undefined);
  if (header === undefined) return false;
  return header.clusterId === cluster?.clusterId && header.clusterIdentity === cluster.clusterIdentity;
}
