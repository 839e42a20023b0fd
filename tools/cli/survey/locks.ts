// `kvraft locks`, which lists the holders and the number of waiters of each lock, semaphore, election and job. Each of
// those is a wait queue with one key for each contender, and the oldest keys hold it. The command scans those keys.

import type { Command } from "commander";

import { resumingScan } from "../../../kvraft/internal.js";
import { claimOf } from "../../../kvraft/client/locks/claims.js";
import { isInQueue, JOBS, LOCKS } from "../../../kvraft/commands.js";
import type { Entry } from "../../../kvraft/internal.js";
import { integer, realRuntime, setting, timeOfDay } from "../../../runtime/index.js";
import { readFlags, type Texts } from "../command.js";
import { fieldOf } from "../keys/cells.js";
import { reportAs, type CommandResult } from "../options.js";
import { addStoreActions, type StoreContext } from "../store-options.js";
import type { Outside } from "../outside.js";
import { table } from "../table.js";
import { checkArguments } from "../value.js";
import { durationCell, nameCell } from "./cells.js";
import { readableParts } from "./reading.js";

const locksFlags = { limit: setting(integer(1), 1000, "<n>", "maximum number of locks to print") };

const FOOTER = `
The list includes semaphores, elections and jobs. "age" is the time since the holder asked for the lock, by its clock and this
machine's. A holder that is an etcd client has no host, process or age.
`;

/** One wait queue. It keeps only as many of its oldest keys as may hold the lock. */
class Queue {
  length = 0;
  #permits = 1;
  #oldest: Entry[] = [];

  add(entry: Entry): void {
    this.length++;
    this.#permits = Math.max(this.#permits, permitsOf(entry));
    if (this.#oldest.push(entry) > 2 * this.#permits) this.#oldest = this.#sorted().slice(0, this.#permits);
  }

  holders(): Entry[] {
    return this.#sorted().filter((entry, ahead) => ahead < permitsOf(entry));
  }

  #sorted(): Entry[] {
    return this.#oldest.toSorted((a, b) => a.created - b.created);
  }
}

/**
 * Returns the number of holders that a contender allows at once. A semaphore's key records it, and it is 1 for a lock.
 */
const permitsOf = ({ key }: Entry): number => claimOf(key)?.permits ?? 1;

/** Adds `kvraft locks`. */
export function locksCommand(program: Command, outside: Outside): void {
  const action = async (context: StoreContext, args: readonly string[], texts: Texts): Promise<CommandResult> => {
    checkArguments(args);
    const [name = ""] = args;
    const { limit } = readFlags(locksFlags, texts);
    const readable = await readableParts(context, [LOCKS + name, JOBS + name], outside);
    const { queues, more } = await readQueues(context, readable, limit).catch(reportAs("locks"));
    const nowMs = timeOfDay(outside.runtime ?? realRuntime());
    const locks = Array.from(queues, ([prefix, queue]) => {
      const [kind, root] = prefix.startsWith(JOBS) ? ["job", JOBS] : ["lock", LOCKS];
      const holders = queue.holders();
      return { name: prefix.slice(root.length, -1), kind, holders, waiters: queue.length - holders.length };
    });
    const rows = locks.flatMap((lock) =>
      lock.holders.map((entry, i) => {
        const { host, pid, ageMs, token } = holderOf(entry, nowMs);
        const who = [host ?? "-", String(pid ?? "-"), ageMs === null ? "-" : durationCell(ageMs)];
        const value = typeof entry.value === "string" ? nameCell(entry.value) : "(bytes)";
        return [nameCell(lock.name), lock.kind, ...who, i === 0 ? String(lock.waiters) : "", String(token), value];
      }),
    );
    const headings = ["name", "kind", "host", "process", "age", "waiters", "token", "value"];
    const lines = [table([headings, ...rows]), ...(more ? ["there are more; name a prefix, or raise --limit"] : [])];
    const listed = locks.map((lock) => ({ ...lock, holders: lock.holders.map((entry) => holderOf(entry, nowMs)) }));
    return { json: { readable, locks: listed, more }, text: rows.length === 0 ? "no locks" : lines.join("\n") };
  };
  const add = addStoreActions(program, outside, outside.err);
  add("locks", action, locksFlags, undefined, FOOTER);
}

/** Reads the first `limit` queues. The keys of a nested lock lie between those of the outer one. */
async function readQueues(
  context: StoreContext,
  prefixes: readonly string[],
  limit: number,
): Promise<{ queues: Map<string, Queue>; more: boolean }> {
  const queues = new Map<string, Queue>();
  let more = false;
  const read = async (prefix: string): Promise<void> => {
    for await (const entry of resumingScan(context.client.clerk, prefix, context.limits)) {
      const { key } = entry;
      const name = key.slice(0, key.lastIndexOf("/") + 1);
      if (name === LOCKS || name === JOBS || !isInQueue(name, key)) continue;
      if (!queues.has(name) && queues.size < limit) queues.set(name, new Queue());
      const queue = queues.get(name);
      queue?.add(entry);
      if (queue !== undefined) continue;
      more = true;
      // The limit is reached, but the scan goes on while keys of the listed queues may still follow.
      if (!isBelowAny(key, queues)) break;
    }
  };
  for (const prefix of prefixes) await read(prefix);
  return { queues, more };
}

function isBelowAny(key: string, queues: ReadonlyMap<string, Queue>): boolean {
  return [...key.matchAll(/\//g)].some(({ index }) => queues.has(key.slice(0, index + 1)));
}

interface ListedHolder {
  readonly key: string;
  readonly token: number;
  readonly host: string | null;
  readonly pid: number | null;
  readonly sinceMs: number | null;
  readonly ageMs: number | null;
}

function holderOf({ key, value, created }: Entry, nowMs: number): ListedHolder {
  const { host = null, pid = null, sinceMs = null } = claimOf(key) ?? {};
  const ageMs = sinceMs === null ? null : Math.max(0, nowMs - sinceMs);
  return { key, token: created, host, pid, sinceMs, ageMs, ...fieldOf(value) };
}
