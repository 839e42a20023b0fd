// `kvraft shards leave NAME --abandon`, which gives up a group of a sharded store whose machines are lost for good. Its
// shards go to the other groups, empty or refilled from a backup. Unlike the other changes (change.ts), this command
// does the work itself, because only it has the backup.

import {
  boolean,
  counted,
  integer,
  InvalidArgumentError,
  nonEmpty,
  setting,
  visibleLine,
} from "../../../runtime/index.js";
import { count } from "../../../server/health/figures.js";
import { MAX_FLOOR } from "../../../server/backup/floor.js";
import type { AbandonReport, LostShard, ShardPlan, ShardProgress } from "../../../server/admin/shards/plan.js";
import { describeShards, describeTime, MAY_LACK_WRITES } from "../backup/files.js";
import { fileBytes } from "../input.js";
import { readFlags, warn, type Texts } from "../command.js";
import { interruptible } from "../interruption.js";
import type { ClientContext, CommandResult } from "../options.js";
import type { Outside } from "../outside.js";
import { ProgressBar } from "../progress.js";
import { bytes, table } from "../table.js";
import { changeFlags, describeMoves } from "./change.js";

export const abandonFlags = {
  abandon: setting(boolean, false, "", "for leave: give up a lost group and its data; switch its machines off first"),
  from: setting(nonEmpty, undefined, "<backup>", 'with --abandon: refill its shards from a backup; "-" is a pipe'),
  withoutBackup: setting(boolean, false, "", "with --abandon: finish without the backup that it began with"),
  above: setting(
    integer(0, MAX_FLOOR),
    undefined,
    "<n>",
    "with --abandon: begin above this revision, if the clock is behind",
  ),
};

/** @throws InvalidArgumentError */
export function checkAbandonFlags(texts: Texts): void {
  const { abandon, from, above, withoutBackup } = readFlags(abandonFlags, texts);
  if (withoutBackup && !abandon) throw new InvalidArgumentError("--without-backup needs --abandon");
  if (!abandon && (from !== undefined || above !== undefined)) {
    throw new InvalidArgumentError("--from and --above need --abandon; a group that replies takes its data along");
  }
}

export async function abandonGroup(
  { client }: ClientContext,
  [, name = ""]: readonly string[],
  texts: Texts,
  outside: Outside,
): Promise<CommandResult> {
  const { dryRun, noWait } = readFlags(changeFlags, texts);
  const { from: file, above, withoutBackup } = readFlags(abandonFlags, texts);
  const from = file === "-" ? fileBytes(file, outside) : file;
  const bar = new ProgressBar({ write: outside.err, isTerminal: outside.isTerminal, columns: process.stderr.columns });
  const reported = new Set<string>();
  const onProgress = ({ done, total, problems }: ShardProgress): void => {
    for (const problem of problems.filter((each) => !reported.has(each))) {
      reported.add(problem);
      bar.clear();
      warn(outside, `${problem}; still trying`);
    }
    bar.update(done / total, `${done} of ${counted(total, "shard")}`);
  };
  if (!dryRun) warn(outside, `all machines of group ${name} must be switched off; if they are not, press Ctrl-C now`);
  bar.update(null, "checking that the group is lost");
  const plan = await interruptible((signal) =>
    client.shards.leave(name, { abandon: true, from, above, withoutBackup, dryRun, wait: !noWait, signal, onProgress }),
  ).finally(() => bar.clear());
  return { json: { ...plan, dryRun, isDone: !dryRun && !noWait }, text: describe(name, plan, dryRun) };
}

function describe(name: string, { abandoned, moves }: ShardPlan, dryRun: boolean): string {
  if (abandoned === undefined) return `group ${name} has already left, so nothing is abandoned or refilled`;
  const { lost, revision, running } = abandoned;
  const lines = [`group ${name} ${dryRun ? "would be" : "is"} abandoned`, ...describeLoss(abandoned, dryRun)];
  if (lost.length > 0 && !dryRun) {
    lines.push(`their revisions, versions and fencing tokens continue above ${revision}; store them in 64-bit columns`);
  }
  if (moves.length > 0) {
    lines.push("", `these shards ${dryRun ? "would keep" : "keep"} their data:`, describeMoves(moves));
  }
  const why = "a group that is only cut off goes on granting locks to the clients that reach it";
  lines.push("", `${dryRun ? "first switch all its machines off" : "keep all its machines switched off"}: ${why}`);
  if (running.length > 0) lines.push(`still running: ${running.join(", ")}`);
  return lines.join("\n");
}

function describeLoss({ lost, backup }: AbandonReport, dryRun: boolean): string[] {
  if (lost.length === 0) return ["it has the only copy of no shard, so nothing is lost"];
  const lose = dryRun ? "would lose" : "have lost";
  const rows = new Map<string, LostShard[]>();
  for (const each of lost) {
    // Shards share a row if they go to the same group, and are either all empty (`keys` is null) or all refilled.
    const row = `${each.to} ${each.keys === null}`;
    rows.set(row, [...(rows.get(row) ?? []), each]);
  }
  const cells = Array.from(rows.values(), (own) => {
    const { to, keys } = own[0] as LostShard;
    const sum = (field: "keys" | "bytes"): number => own.reduce((total, each) => total + (each[field] ?? 0), 0);
    const content = keys === null ? "empty" : `${count(sum("keys"))} from the backup, ${bytes(sum("bytes"))}`;
    return [describeShards(own.map(({ shard }) => shard)), to, content];
  });
  const loss =
    backup === null
      ? "all their keys"
      : `all writes since the backup of ${describeTime(backup.createdAtMs, Date.now())}`;
  return [
    `these shards ${lose} ${loss}:`,
    table([["lost", "to", "keys"], ...cells]),
    ...(backup?.source === "directory" ? [MAY_LACK_WRITES] : []),
    ...(backup?.losses ?? []).map(visibleLine),
  ];
}
