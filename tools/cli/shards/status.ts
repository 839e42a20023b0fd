// The output of `kvraft shards`: a table of the groups, one of the busiest shards, and notes on whatever needs
// attention.

import { counted, KvraftError, visibleLines } from "../../../runtime/index.js";
import { count } from "../../../server/health/figures.js";
import type { ShardsStatus } from "../../../server/admin/shards/store-status.js";
import { folderOf, shardOf } from "../../../shards/internal.js";
import { reportAs, type ClientContext, type CommandResult } from "../options.js";
import { bytes, table } from "../table.js";

type Group = ShardsStatus["groups"][number];
type Shard = ShardsStatus["shards"][number];
type Figures = Pick<Shard, "keys" | "bytes" | "writesPerSecond" | "readsPerSecond">;

/** The time that the status gets on top of --timeout. */
const SAMPLING_MS = 7000;
const BUSIEST = 5;
/** A shard is crowded if it has this fraction of all keys, and at least `MIN_CROWD` of them. */
const CROWDED_FRACTION = 0.6;
const MIN_CROWD = 20;
/** The most keys that are read to find out which folder fills a crowded shard. */
const MAX_SAMPLE = 5000;

export async function showStatus(context: ClientContext, all: boolean, columns: number): Promise<CommandResult> {
  const { client, limits } = context;
  // --timeout limits the reading of the map. The status also measures rates, and waits a while for groups that are
  // down.
  await client.shards.controller().state(limits).catch(reportAs("shards"));
  const status = await client.shards.status({ timeoutMs: limits.timeoutMs + SAMPLING_MS });
  const crowded = crowdedShard(status);
  const folder = crowded === undefined ? undefined : await mainFolder(context, status, crowded);
  const isWell =
    status.groups.every(({ error }) => error === null) &&
    status.shards.every(({ owner, problem }) => owner !== null && problem === null);
  return { json: status, text: describeShards(status, { all, columns, folder }), isNo: !isWell };
}

const sumOf = (rows: readonly Figures[], field: keyof Figures): number =>
  rows.reduce((sum, row) => sum + (row[field] ?? 0), 0);

function crowdedShard({ groups, shards }: ShardsStatus): Shard | undefined {
  // A store with few shards is always uneven, and the total is unknown while a group does not reply.
  if (shards.length < 4 || groups.some(({ error }) => error !== null)) return undefined;
  const least = Math.max(MIN_CROWD, CROWDED_FRACTION * sumOf(shards, "keys"));
  return shards.find(({ keys }) => (keys ?? 0) >= least);
}

/**
 * Returns the most frequent folder (a key's part before its first "/") in a sample of a shard's keys, or undefined if
 * the user may not read them.
 */
async function mainFolder(
  { client, limits }: ClientContext,
  { shards }: ShardsStatus,
  { shard, keys }: Shard,
): Promise<string | undefined> {
  // The keys of all other shards may sort first.
  const limit = Math.min(sumOf(shards, "keys") - (keys ?? 0) + MIN_CROWD, MAX_SAMPLE);
  const counts = new Map<string, number>();
  try {
    for await (const { key } of client.clerk.scan("", { ...limits, limit, keysOnly: true })) {
      if (shardOf(key, shards.length) === shard) counts.set(folderOf(key), (counts.get(folderOf(key)) ?? 0) + 1);
    }
  } catch (error) {
    if (!(error instanceof KvraftError)) throw error;
  }
  return [...counts].sort(([, a], [, b]) => b - a)[0]?.[0];
}

interface View {
  /** Whether to list every shard. */
  readonly all?: boolean;
  /** The width of the terminal. */
  readonly columns?: number;
  /** The folder that fills the crowded shard. */
  readonly folder?: string | undefined;
}

export function describeShards(status: ShardsStatus, { all = false, columns = Infinity, folder }: View = {}): string {
  const { groups, shards, number } = status;
  const isPartial = groups.some(({ error }) => error !== null);
  const total = `${isPartial ? "at least " : ""}${counted(count(sumOf(shards, "keys")), "key")}, ${bytes(sumOf(shards, "bytes"))}`;
  const head = `${counted(shards.length, "shard")} in ${counted(groups.length, "group")}, configuration ${number}: ${total}`;
  const parts = [head, groupTable(groups, columns), shardTable(shards, all), visibleLines(notesOn(status, folder))];
  return parts.filter((part) => part !== "").join("\n\n");
}

const FIGURES = ["keys", "size", "writes/s", "reads/s"];

function cellsOf({ keys, bytes: size, writesPerSecond, readsPerSecond }: Figures): string[] {
  const cell = (value: number | null, format = count): string => (value === null ? "-" : format(value));
  return [cell(keys), cell(size, bytes), cell(writesPerSecond), cell(readsPerSecond)];
}

function groupTable(groups: readonly Group[], columns: number): string {
  if (groups.length === 0) return "";
  const rows = groups.map((group) => {
    const state = group.error !== null ? "down" : group.isLeaving ? "leaving" : "up";
    return [group.name, state, String(group.shards.length), ...cellsOf(group)];
  });
  const headings = ["group", "state", "shards", ...FIGURES];
  const withServers = (format: (servers: readonly string[]) => string): string =>
    table([[...headings, "servers"], ...groups.map(({ servers }, i) => [...(rows[i] as string[]), format(servers)])]);
  const wide = withServers((servers) => servers.join(","));
  const short = withServers(([first = "", ...others]) => (others.length === 0 ? first : `${first} +${others.length}`));
  const fits = (text: string): boolean => text.split("\n").every(({ length }) => length <= columns);
  return [wide, short].find(fits) ?? table([headings, ...rows]);
}

const rateOf = ({ writesPerSecond, readsPerSecond }: Shard): number => (writesPerSecond ?? 0) + (readsPerSecond ?? 0);

/**
 * Lists all shards by number, or else the busiest and those that are moving. Among equally busy shards the largest come
 * first.
 */
function shardTable(shards: readonly Shard[], all: boolean): string {
  const busiest = shards
    .filter((shard) => rateOf(shard) > 0 || (shard.keys ?? 0) > 0)
    .sort((a, b) => rateOf(b) - rateOf(a) || (b.bytes ?? 0) - (a.bytes ?? 0))
    .filter(({ isHot }, rank) => isHot || rank < BUSIEST);
  const shown = all ? shards : [...new Set([...busiest, ...shards.filter(({ to }) => to !== null)])];
  if (shown.length === 0) return "";
  const rows = shown.map((each) => {
    const { shard, owner, to, target, isHot } = each;
    // `to` is the destination of a move in progress, and `target` that of a planned move.
    const move = to !== null ? `moving to ${to}` : target !== null ? `will move to ${target}` : [];
    return [String(shard), owner ?? "-", ...cellsOf(each), [isHot ? "hot" : [], move].flat().join(", ")];
  });
  const hint = all ? [] : ["the busiest and largest shards; --all lists every one"];
  return [table([["shard", "group", ...FIGURES, ""], ...rows]), ...hint].join("\n");
}

function notesOn(status: ShardsStatus, folder: string | undefined): string[] {
  const { groups, shards, isPaused } = status;
  const notes = groups.flatMap(({ name, error }) => (error === null ? [] : `group ${name} is down: ${error}`));
  if (groups.length === 0) notes.push('no group has joined; add one: "kvraft shards join NAME HOST:PORT,..."');
  const pending = shards.filter(({ to, target }) => (to ?? target) !== null).length;
  if (pending > 0) notes.push(`${counted(pending, "shard")} ${pending === 1 ? "has" : "have"} yet to move`);
  if (isPaused) notes.push("no move begins while a backup is being taken");
  for (const problem of new Set(shards.flatMap((shard) => shard.problem ?? []))) {
    const held = shards.filter((shard) => shard.problem === problem).map(({ shard }) => shard);
    const more = held.length > 1 ? ` and ${held.length - 1} more` : "";
    notes.push(`shard ${held[0]}${more} cannot move: ${problem}`);
  }
  if (shards.some(({ isHot }) => isHot)) notes.push("a hot shard gets several times the calls of the average one");
  const crowded = crowdedShard(status);
  if (crowded !== undefined) {
    const share = Math.floor((100 * (crowded.keys ?? 0)) / sumOf(shards, "keys"));
    const example = folder === undefined ? "" : `, such as those in ${JSON.stringify(`${folder}/`)}`;
    notes.push(`shard ${crowded.shard} holds ${share} % of the keys${example}`);
    notes.push("a folder is never split; to spread keys, vary their first path segment");
  }
  return notes;
}
