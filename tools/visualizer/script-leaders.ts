// Replaces "the leader" in a script of the terminal demo, which is written in the sentences of the visualizer's
// lessons, with the name of a server. A plan always gives the same run, so a rehearsal of the earlier events tells who
// leads at that moment.

import { InvalidArgumentError } from "../../runtime/index.js";
import { runPlan, type ClusterState, type Plan, type ServerView } from "../sweep/index.js";
import type { ScriptEvent } from "./lesson.js";
import { CALL } from "./sentences.js";

/** Skips a quoted value, and "the leader hands over", because the simulator finds that leader itself. */
const MENTION = /(?<!".*)the (old )?leader(?! hands over)/g;

export const mentionsLeader = ([, what]: ScriptEvent): boolean => what.search(MENTION) >= 0;

/** A script's calls never name a server, so they stay in every rehearsal, and keep its clients the same. */
export const isCall = ([, what]: ScriptEvent): boolean => CALL.test(what);

/** Puts any server in place of the leader, for a check of the grammar. */
export const withAnyLeader = (what: string): string => what.replaceAll(MENTION, "S0");

/** Returns the log of the leader, or null if there is none. If several servers claim to lead, the highest term wins. */
export function leaderOf(servers: readonly ServerView[]): ServerView["log"] {
  const leaders = servers.flatMap(({ log }) => (log?.role === "leader" ? [log] : []));
  return leaders.toSorted((a, b) => b.term - a.term)[0] ?? null;
}

/**
 * "The old leader" is the server that "the leader" last stood for. "The leader restarts" means that server too, because
 * it is down and no longer leads. `planUpTo` plans the events before an index.
 * @throws InvalidArgumentError if there is no such server
 */
export async function nameLeaders(
  happens: readonly ScriptEvent[],
  planUpTo: (named: readonly ScriptEvent[], index: number) => Plan,
  placeOf: (index: number) => string,
): Promise<ScriptEvent[]> {
  const named = [...happens];
  let old: number | undefined;
  for (const [index, [atMs, what]] of happens.entries()) {
    if (CALL.test(what)) continue;
    const isOld = (mention: string): boolean => mention.includes("old") || /restarts?$/.test(what);
    const needsRehearsal = (what.match(/the (old )?leader/g) ?? []).some((mention) => !isOld(mention));
    const present = needsRehearsal ? await leaderAt(planUpTo(named, index), atMs) : undefined;
    const nameOf = (mention: string): string => {
      const server = isOld(mention) ? old : present;
      if (server !== undefined) return `S${server}`;
      const why = isOld(mention)
        ? 'no earlier event names "the leader"'
        : "no server leads then; choose a later time, let a server time out first, or try another seed";
      throw new InvalidArgumentError(`${placeOf(index)}: "${what}" at ${atMs} ms, but ${why}`);
    };
    named[index] = [atMs, what.replaceAll(MENTION, nameOf)];
    old = present ?? old;
  }
  return named;
}

async function leaderAt(plan: Plan, atMs: number): Promise<number | undefined> {
  if (atMs === 0) return undefined;
  const stop = new AbortController();
  let leader: number | undefined;
  let look: ClusterState["look"];
  const observers = [{ begins: (cluster: ClusterState): void => void (look = () => cluster.look()) }];
  const pause = async (): Promise<void> => {
    leader = leaderOf(look())?.id;
    stop.abort();
  };
  await runPlan(plan, { observers, pace: { everyMs: atMs, pause }, signal: stop.signal });
  return leader;
}
