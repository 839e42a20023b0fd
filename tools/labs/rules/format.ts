// The lab tester's rule tests (see rule.ts) send messages to a student's Raft, so they need its format, such as whether
// indexes begin at 0 or 1. This file derives that from the messages of a short recorded run, the *calm run*
// (calm-run.ts). An incomplete solution may never send the message that shows a detail. The tests then assume the Raft
// paper's format for it. In the calm run, the server LEADER leads, FOLLOWER follows, and LAGGARD is the follower that
// may need a snapshot.

import { isDeepStrictEqual } from "node:util";

import { type CalmRun, type Exchange, FOLLOWER, LAGGARD, LEADER } from "./calm-run.js";
import { Dialect, type Format, type IndexFormat, PAPER_FORMAT } from "./dialect.js";
import { type Fields, indexOfSnapshot, lastIndexOf, type Request, type RequestVote, type Rpc } from "./messages.js";
import { RPCS, unmapped, Unreadable } from "./names.js";

/** A call of the run, with the paper's names but the solution's indexes. */
interface Seen<R extends Rpc> {
  readonly call: Exchange;
  readonly request: Extract<Request, { rpc: R }>;
  readonly isAccepted: boolean;
}

/** An entry that holds one of the run's commands. */
interface SeenEntry {
  /** The entry as the solution has sent it. */
  readonly wire: Fields;
  /** Its index in the solution's numbering, derived from prevLogIndex. `index` is the paper's, which counts from 1. */
  readonly wireIndex: number;
  readonly index: number;
}

/** @throws Unreadable if the solution's messages are not the paper's. */
export function formatOf(run: CalmRun): Format {
  const votes = seenIn(run, "RequestVote");
  const appends = seenIn(run, "AppendEntries");
  const snapshots = seenIn(run, "InstallSnapshot");
  checkUsed(run, "RequestVote", votes.length > 0);
  checkUsed(
    run,
    "AppendEntries",
    appends.some(({ request }) => request.entries.length === 0),
  );
  checkLeaderId(run, "AppendEntries", appends);
  checkLeaderId(run, "InstallSnapshot", snapshots);
  // Finds a real vote request, not a pre-vote. That is one whose sender has raised its term. The fallbacks are for a
  // solution that never raises the term.
  const vote =
    votes.find(({ call }) => call.state.term > run.firstTerm) ??
    votes.find(({ request }) => request.term === run.firstTerm) ??
    votes[0];
  const entries = entriesIn(run, appends);
  const lastIndex = run.isCommitted ? entries.at(-1)?.index : undefined;
  const prevLogIndex = prevLogFormat(appends, entries);
  if (run.names.level === "snapshots") checkSnapshots(run, snapshots, appends, entries.at(-1));
  const lastVote = run.lastVoteRequest && (plainDialect(run).read(run.lastVoteRequest) as RequestVote);
  const lastAppend = appends.findLast(({ call }) => call.to === FOLLOWER);
  const snapshotShift = difference(snapshots[0]?.request.lastIncludedIndex, lastIndex) ?? prevLogIndex.shift;
  return {
    samples: {
      RequestVote: vote?.call.args,
      AppendEntries: appends[0]?.call.args,
      InstallSnapshot: snapshots[0]?.call.args,
      LogEntry: entries[0]?.wire,
    },
    indexes: {
      prevLogIndex,
      lastLogIndex: indexFormat(
        vote?.request.lastLogIndex,
        vote?.request.lastLogTerm,
        difference(lastVote?.lastLogIndex, lastIndex),
      ),
      leaderCommit: indexFormat(
        appends[0]?.request.leaderCommit,
        0,
        difference(lastAppend?.request.leaderCommit, lastIndex),
      ),
      lastIncludedIndex: { shift: snapshotShift === -1 ? -1 : 0, none: -1, noTerm: 0 },
    },
    entryIndexes: entryIndexesOf(run, entries),
    preVoteMarks: vote === undefined ? {} : marksOf(run, votes[0]!.call.args, vote.call.args),
  };
}

const plainDialect = (run: CalmRun): Dialect => new Dialect(run.names, PAPER_FORMAT);

const difference = (a?: number, b?: number): number | undefined =>
  a === undefined || b === undefined ? undefined : a - b;

function seenIn<R extends Rpc>(run: CalmRun, rpc: R): Seen<R>[] {
  const dialect = plainDialect(run);
  return run.exchanges
    .filter(({ method }) => run.names.rpcOf(method) === rpc)
    .map((call) => ({
      call,
      request: dialect.read(call) as Seen<R>["request"],
      isAccepted: call.reply !== undefined && dialect.readReply(rpc, call.reply).isAccepted,
    }));
}

/** A solution may have kept the skeleton's handler, and do the work in an RPC of its own. */
function checkUsed({ exchanges, names }: CalmRun, rpc: Rpc, isUsed: boolean): void {
  const isOfLeader = rpc !== "RequestVote";
  const isAdded = (method: string): boolean => RPCS.every((each) => names.methodOf(each) !== method);
  const other = exchanges.find(({ method, state }) => state.isLeader === isOfLeader && isAdded(method));
  if (!isUsed && other) throw unmapped(`your servers call ${other.method} in place of ${names.methodOf(rpc)}`, rpc);
}

/**
 * A solution may omit leaderId. But if it has only renamed the field, this throws. Scripted requests copy unknown
 * fields from the calm run, so they would name the wrong leader.
 */
function checkLeaderId<R extends Rpc>({ names }: CalmRun, rpc: R, seen: readonly Seen<R>[]): void {
  if (seen[0] === undefined || "leaderId" in seen[0].request) return;
  const extras = names.extrasOf(`${rpc}Args`, seen[0].call.args);
  const isRenamed = extras.some((name) => seen.every(({ call }) => call.args[name] === LEADER));
  if (isRenamed) throw names.missing(`${rpc}Args`, "leaderId");
}

function checkSnapshots(
  run: CalmRun,
  snapshots: readonly Seen<"InstallSnapshot">[],
  appends: readonly Seen<"AppendEntries">[],
  last: SeenEntry | undefined,
): void {
  checkUsed(run, "InstallSnapshot", snapshots.length > 0);
  if (snapshots.some(({ request }) => indexOfSnapshot(request.data) === null)) {
    throw new Unreadable("your InstallSnapshot does not carry the service's snapshot whole and unchanged in its data.");
  }
  const hasCaughtUp = appends.some(
    ({ call, request, isAccepted }) => call.to === LAGGARD && isAccepted && lastIndexOf(request) === last?.wireIndex,
  );
  if (run.isCommitted && hasCaughtUp && snapshots.length === 0) {
    throw new Unreadable("your leader sent no InstallSnapshot to a follower that was far behind its snapshot.");
  }
}

/** Returns the first sighting of each command, in the order of the log. */
function entriesIn({ names, commands }: CalmRun, appends: readonly Seen<"AppendEntries">[]): SeenEntry[] {
  const all = appends.flatMap(({ call, request }) => {
    const wires = call.args[names.nameOf("AppendEntriesArgs", "entries")] as Fields[];
    return request.entries.map(({ command }, i) => ({
      command,
      wire: wires[i]!,
      wireIndex: request.prevLogIndex + 1 + i,
    }));
  });
  // If the leader adds no entry of its own (a no-op), the commands are at 1, 2 and so on, even if start() reports other
  // indexes.
  const hasNoOp = all.some(({ command }) => !commands.has(command));
  const entries = [...commands].flatMap(([command, reported], i) => {
    const seen = all.find((entry) => entry.command === command);
    return seen === undefined ? [] : [{ ...seen, index: hasNoOp ? reported : i + 1 }];
  });
  if (commands.size > 0 && entries.length === 0 && new Set(all.map(({ wireIndex }) => wireIndex)).size > 1) {
    throw new Unreadable("your LogEntry does not hold the command as start() has received it.");
  }
  return entries;
}

function prevLogFormat(appends: readonly Seen<"AppendEntries">[], entries: readonly SeenEntry[]): IndexFormat {
  const accepted = appends.filter(({ isAccepted }) => isAccepted);
  const requests = (accepted.length > 0 ? accepted : appends).map(({ request }) => request);
  const [lowest] = requests
    .filter(({ prevLogIndex }) => prevLogIndex <= 0)
    .toSorted((a, b) => a.prevLogIndex - b.prevLogIndex);
  const last = entries.at(-1);
  return indexFormat(lowest?.prevLogIndex, lowest?.prevLogTerm, difference(last?.wireIndex, last?.index));
}

/**
 * `seenNone` is the index that the solution sends for "no entry", and `seenShift` is its index minus the paper's.
 * Accepts -1, 0 or 1 for the first, and -1 or 0 for the second. Any other value is a mistake, which the tests must not
 * copy.
 */
function indexFormat(seenNone = 0, noTerm = 0, seenShift?: number): IndexFormat {
  const none = Math.abs(seenNone) <= 1 ? seenNone : 0;
  return { none, noTerm, shift: seenShift === 0 || seenShift === -1 ? seenShift : none };
}

/** Finds the fields that the solution has added to an entry to hold its index, each with its offset from that index. */
function entryIndexesOf({ names }: CalmRun, entries: readonly SeenEntry[]): Record<string, number> {
  const [first, second] = entries;
  if (first === undefined || second === undefined) return {};
  const shifts = names
    .extrasOf("LogEntry", first.wire)
    .map((name) => [name, Number(first.wire[name]) - first.index] as const)
    .filter(([name, shift]) => entries.every(({ wire, index }) => wire[name] === index + shift));
  return Object.fromEntries(shifts);
}

/** Returns the added fields in which a pre-vote differs from a vote, with the pre-vote's values. */
function marksOf({ names }: CalmRun, preVote: Fields, vote: Fields): Fields {
  const extras = names.extrasOf("RequestVoteArgs", { ...preVote, ...vote });
  const marks = extras.filter((name) => !isDeepStrictEqual(preVote[name], vote[name]));
  return Object.fromEntries(marks.map((name) => [name, preVote[name]]));
}
