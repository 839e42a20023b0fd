// The series of files that `kvraft backup DIR --keep N` maintains. Their numbers give the order, because a wall clock
// may be wrong.

import { readdir } from "node:fs/promises";
import { join } from "node:path";

import { formatTimeOfDay, InvalidArgumentError, KvraftError } from "../../../runtime/index.js";
import * as retrying from "../../../runtime/retrying-fs.js";

const NUMBER_DIGITS = 6;

/**
 * Has `write` make the next file of a series. Only if that succeeds, removes the oldest ones, so that `keep` are left.
 */
export async function addToSeries(
  { directory, extension, keep }: { readonly directory: string; readonly extension: string; readonly keep: number },
  write: (file: string) => Promise<void>,
): Promise<void> {
  const names = await readdir(directory).catch(({ code }: NodeJS.ErrnoException) => {
    throw new InvalidArgumentError(
      `${directory} cannot be listed (${code}); with --keep, name a directory that exists`,
    );
  });
  const newestFirst = names
    .flatMap((name) => {
      const parts = /^kvraft-(?<number>\d+)-\d{8}T\d{6}Z\.(?<extension>.+)$/.exec(name)?.groups;
      return parts?.["extension"] === extension ? { name, number: Number(parts["number"]) } : [];
    })
    .sort((a, b) => b.number - a.number);

  const number = String((newestFirst[0]?.number ?? 0) + 1).padStart(NUMBER_DIGITS, "0");
  const time = formatTimeOfDay(Date.now()).replace(/[-:]|\.\d+/g, "");
  await write(join(directory, `kvraft-${number}-${time}.${extension}`));

  for (const { name } of newestFirst.slice(keep - 1)) {
    await retrying.rm(join(directory, name), { force: true }).catch((cause: NodeJS.ErrnoException) => {
      const what = `the backup is complete, but the old ${name} cannot be removed (${cause.code})`;
      throw new KvraftError("OUTPUT_FAILED", `${what}; remove it yourself`, { cause });
    });
  }
}
