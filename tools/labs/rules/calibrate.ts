// The first step of each of the lab tester's rule tests (rule.ts): learning the message format of a student's Raft from
// the "calm run", a short run without faults.

import { isDeepStrictEqual } from "node:util";

import type { Lab } from "../lab.js";
import { CalmRun, type Exchange, FOLLOWER, LAGGARD, SIZE } from "./calm-run.js";
import { Dialect } from "./dialect.js";
import { formatOf } from "./format.js";
import type { Fields, Request } from "./messages.js";
import { type Level, Unreadable } from "./names.js";
import { newVoter } from "./replica.js";
import type { Transcript } from "./transcript.js";

/**
 * A solution may poll for committed entries, so a test waits this long before it says that an entry was not applied.
 */
export const APPLY_MS = 500;

/** A request of the calm run, as the solution has sent it and as a test would write it. */
interface Pair {
  readonly request: Request;
  readonly recorded: Fields;
  readonly rebuilt: Fields;
}

/**
 * Learns how the solution writes its messages, and verifies that it treats rebuilt messages like its own. The calm run
 * is recorded in `transcript`.
 * @throws Unreadable if scripted messages could make a correct solution fail.
 */
export async function calibrate(lab: Lab, level: Level, transcript: Transcript): Promise<Dialect> {
  const run = new CalmRun(lab, level, transcript);
  await run.play();
  const dialect = new Dialect(run.names, formatOf(run));
  const pairs = run.exchanges.filter(({ to }) => to === LAGGARD).flatMap((call) => pairOf(dialect, call));
  const extras = new Set(pairs.flatMap((pair) => extrasOf(dialect, pair)));
  if (extras.size === 0 && pairs.every(({ recorded, rebuilt }) => isDeepStrictEqual(recorded, rebuilt))) return dialect;
  // The rebuilt messages go to another server, because an added field may name its receiver.
  const expected = await replay(lab, dialect, LAGGARD, pairs, "recorded");
  if (isDeepStrictEqual(await replay(lab, dialect, FOLLOWER, pairs, "rebuilt"), expected)) return dialect;
  const what = extras.size > 0 ? `the added field ${[...extras].join(" or ")}` : "indexes or terms";
  throw new Unreadable(`your servers depend on values of ${what} that a test cannot derive from the paper's fields.`);
}

function pairOf(dialect: Dialect, call: Exchange): Pair[] {
  const request = dialect.read(call);
  if (request === null || (request.rpc === "RequestVote" && dialect.isPreVote(call, request))) return [];
  return [{ request, recorded: call.args, rebuilt: dialect.write(request) }];
}

function extrasOf({ names }: Dialect, { request, recorded }: Pair): string[] {
  const entries = recorded[names.nameOf("AppendEntriesArgs", "entries")];
  const inEntries = Array.isArray(entries) ? entries.flatMap((entry: Fields) => names.extrasOf("LogEntry", entry)) : [];
  return [...names.extrasOf(`${request.rpc}Args`, recorded), ...inEntries];
}

/** Sends the requests to a new server, and returns all that a test could observe. */
async function replay(
  lab: Lab,
  dialect: Dialect,
  me: number,
  pairs: readonly Pair[],
  version: "recorded" | "rebuilt",
): Promise<unknown[]> {
  const twin = newVoter(lab, { me, size: SIZE });
  const replies: unknown[] = [];
  for (const { request, [version]: args } of pairs) {
    const reply = await twin.handle(dialect.names.methodOf(request.rpc), args).catch(() => null);
    replies.push(reply && dialect.readReply(request.rpc, reply));
  }
  // A new voter's timers are paused. They run from here on, so that it can apply entries.
  twin.resumeTimers();
  await lab.sleep(APPLY_MS);
  twin.stop();
  return [replies, twin.appliedIndex];
}
