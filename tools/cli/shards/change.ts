// `kvraft shards join`, `leave` and `move`, which change the groups that hold the shards of a sharded store. The
// cluster moves the shards by itself, so these commands only request the change and show its progress.

import { boolean, counted, KvraftError, nonEmpty, setting } from "../../../runtime/index.js";
import { count } from "../../../server/health/figures.js";
import type { ShardChangeOptions } from "../../../server/admin/shards/cluster-shards.js";
import type { ShardPlan, ShardProgress } from "../../../server/admin/shards/plan.js";
import { groupsOf, lostGroupAdvice, LEAVE_GRACE_MS } from "../../../shards/internal.js";
import { readFlags, warn, type Texts } from "../command.js";
import { interruptible } from "../interruption.js";
import type { ClientContext, CommandResult } from "../options.js";
import type { Outside } from "../outside.js";
import { ProgressBar } from "../progress.js";
import { bytes, table } from "../table.js";

export const changeFlags = {
  dryRun: setting(boolean, false, "", "make all checks and print the moves, but change nothing"),
  noWait: setting(boolean, false, "", "return once the store has accepted the change"),
};

export const joinFlags = {
  groupName: setting(nonEmpty, undefined, "<name>", "for join: key/value group of the joining cluster (default: kv)"),
  groupClusterId: setting(
    nonEmpty,
    undefined,
    "<id>",
    "for join: id of the joining cluster (default: as --cluster-id)",
  ),
};

type Request = (options: ShardChangeOptions) => Promise<ShardPlan>;
type Move = ShardPlan["moves"][number];

export async function makeChange(
  context: ClientContext,
  [action, first = "", second = ""]: readonly string[],
  texts: Texts,
  outside: Outside,
): Promise<CommandResult> {
  const { shards } = context.client;
  const { dryRun, noWait } = readFlags(changeFlags, texts);
  const { groupName: group, groupClusterId: clusterId } = readFlags(joinFlags, texts);
  const request: Request = (options) => {
    if (action === "leave") return shards.leave(first, options);
    if (action === "move") return shards.move(Number(first), second, options);
    return shards.join(first, second, { ...options, ...(group && { group }), ...(clusterId && { clusterId }) });
  };
  const isDone = !dryRun && !noWait;
  const duty = action === "leave" ? await dutyOf(context, first) : null;
  // The timeout limits only the checks, because the moves may take any time. Unless --no-wait is given, this first
  // request is a dry run, and `follow` makes the change.
  let plan = await request({ ...context.limits, dryRun: !noWait || dryRun, wait: false });
  if (isDone) plan = await follow(request, outside);

  const tenses: Readonly<Record<string, readonly string[]>> = {
    join: ["would join", "is joining", "has joined"],
    leave: ["would leave", "is leaving", "has left"],
    move: [`would move to ${second}`, `is moving to ${second}`, `is in group ${second}`],
  };
  const verb = tenses[action as string]?.[dryRun ? 0 : noWait ? 1 : 2];
  const lines = [`${action === "move" ? "shard" : "group"} ${first} ${verb}`, describeMoves(plan.moves)];
  if (noWait && !dryRun) lines.push('"kvraft shards" shows the progress');
  if (action !== "leave") return { json: { ...plan, dryRun, isDone }, text: lines.join("\n") };
  const grace = `${LEAVE_GRACE_MS / 1000} s`;
  if (duty !== null) {
    lines.push(`keep its nodes running: ${duty}`);
  } else if (isDone) {
    lines.push(`you may switch it off in ${grace}; until then, clients may need its replies`);
  } else {
    lines.push(`you may switch it off ${grace} after its last shard has moved`);
  }
  const switchOffAfterMs = duty === null ? LEAVE_GRACE_MS : null;
  return { json: { ...plan, dryRun, isDone, switchOffAfterMs }, text: lines.join("\n") };
}

/** Returns the reason why a group's nodes are still needed after it has left, or null. */
async function dutyOf({ client, limits }: ClientContext, name: string): Promise<string | null> {
  const controller = client.shards.controller();
  const state = await controller.state(limits);
  const groups = groupsOf(state);
  let group = groups.get(name);
  // The command may be repeated after the group has left.
  for (let number = state.config.number - 1; group === undefined && number > 0; number--) {
    group = (await controller.query(number, limits)).groups.find((each) => each.name === name);
  }
  if (group === undefined) return null;
  // A group that does not reply does not hold the shard map, because that cluster has just replied.
  const [sample] = await controller.reports(
    { ...state, config: { ...state.config, groups: [group] }, placements: [] },
    limits,
  );
  // `mapOf` is the id of the store whose shard map that cluster holds.
  if (sample?.report?.mapOf === state.store.id) return "they hold the shard map";
  const other = [...groups.values()].find(
    (each) => each.name !== name && each.servers.some((address) => group.servers.includes(address)),
  );
  return other === undefined ? null : `they also run group ${other.name}`;
}

/** Makes the change, and shows its progress until all shards have moved. @throws KvraftError (ABORTED) after Ctrl-C. */
function follow(request: Request, outside: Outside): Promise<ShardPlan> {
  const { err, isTerminal } = outside;
  const bar = new ProgressBar({ write: err, isTerminal, columns: process.stderr.columns });
  const reported = new Set<string>();
  let isAccepted = false;
  const onProgress = ({ done, total, moving, problems }: ShardProgress): void => {
    if (isTerminal && !isAccepted && done < total) {
      err("the change is accepted, and goes on if you interrupt this command\n");
    }
    isAccepted = true;
    for (const problem of problems) {
      if (reported.has(problem)) continue;
      reported.add(problem);
      bar.clear();
      warn(outside, `${problem}; still trying`);
    }
    const now = moving.map(({ shard, to }) => `; ${shard} to ${to}`).join("");
    bar.update(done / total, `${done} of ${counted(total, "shard")}${now}`);
  };
  return interruptible(async (signal) => {
    try {
      return await request({ signal, onProgress });
    } catch (error) {
      if (!signal.aborted) throw error;
      const outcome = isAccepted ? "the change goes on" : "the change goes on if it was accepted";
      throw new KvraftError("ABORTED", `interrupted; ${outcome}, so use "kvraft shards" to follow it`);
    } finally {
      bar.clear();
    }
  });
}

/** Formats one row for each pair of groups between which shards move. */
export function describeMoves(moves: readonly Move[]): string {
  if (moves.length === 0) return "no shard needs to move";
  const pairs = new Map<string, Move[]>();
  for (const move of moves) {
    const pair = `${move.from ?? "(new)"} ${move.to}`;
    pairs.set(pair, [...(pairs.get(pair) ?? []), move]);
  }
  const rows = Array.from(pairs, ([pair, own]) => {
    const total = (field: "keys" | "bytes", format: (sum: number) => string): string =>
      own.some((move) => move.from !== null && move[field] === null)
        ? "?"
        : format(own.reduce((sum, move) => sum + (move[field] ?? 0), 0));
    const largest = bytes(Math.max(...own.map((move) => move.bytes ?? 0)));
    const size = total("bytes", bytes);
    return [...pair.split(" "), String(own.length), total("keys", count), size, size === "?" ? "?" : largest];
  });
  const silent = new Set(moves.flatMap(({ from, bytes: size }) => (size === null ? (from ?? []) : [])));
  const notes = Array.from(
    silent,
    (name) => `group ${name} did not reply; its shards can move only while it does; ${lostGroupAdvice(name)}`,
  );
  return [table([["from", "to", "shards", "keys", "size", "largest"], ...rows]), ...notes].join("\n");
}
