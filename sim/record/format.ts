// The JSON format of a recorded simulation. `RunRecorder` writes it, and the visualizer (the HTML page that shows a
// run) reads it. To keep a record small, events are stored as columns, and each string is stored once: a "text" in an
// event is an index into `texts`. Begin with `RunRecord`.

import { errorWithCode } from "../../runtime/index.js";

/** Thrown if a recorded run cannot be read. Code `BAD_RECORD`. */
export class RecordError extends errorWithCode("BAD_RECORD") {
  static kvraftName = "RecordError";
}

export const RECORD_FORMAT = "kvraft-run";
export const RECORD_VERSION = 1;

/** The kinds of recorded events. The numbers are part of the format. */
export const EventKind = {
  send: 0,
  deliver: 1,
  drop: 2,
  duplicate: 3,
  start: 4,
  crash: 5,
  pause: 6,
  resume: 7,
  note: 8,
  step: 9,
  apply: 10,
  snapshot: 11,
  restore: 12,
  invoke: 13,
  return: 14,
  faultBegin: 15,
  faultEnd: 16,
  phase: 17,
  violation: 18,
  output: 19,
  program: 20,
  yield: 21,
} as const;
export type EventKind = (typeof EventKind)[keyof typeof EventKind];

/**
 * The field names of each kind of message, in wire order. The index of a kind is its number in a record, and
 * each reply follows its request. Most fields are stored as they were sent, with these exceptions:
 *
 * - "entries" lists log entries by their index in `RunRecord.entries`.
 * - "votes" has three numbers for each Paxos vote: instance, ballot and entry.
 * - "operations", "results", "content" and "method" are indexes into `texts`.
 * - "bytes" is only the length of the data.
 * - "memberList" and "leaderMember" are descriptions in words.
 */
export const MESSAGE_FIELDS = {
  // Raft.
  RequestVote: ["term", "candidate", "seq", "lastLogIndex", "lastLogTerm", "preVote", "transfer"],
  "RequestVote reply": ["term", "requestTerm", "preVote", "granted"],
  AppendEntries: ["term", "leader", "seq", "prevLogIndex", "prevLogTerm", "leaderCommit", "readContext", "entries"],
  // Only a rejection has the two hints. `index` is then the rejected `prevLogIndex`, and otherwise the last match.
  "AppendEntries reply": ["term", "seq", "readContext", "index", "hintIndex", "hintTerm"],
  InstallSnapshot: [
    "term",
    "leader",
    "seq",
    "lastIncludedIndex",
    "lastIncludedTerm",
    "members",
    "size",
    "offset",
    "bytes",
    "memberList",
    "checksum",
  ],
  "InstallSnapshot reply": ["term", "seq", "lastIncludedIndex", "offset", "done"],
  TimeoutNow: ["term", "leader", "seq"],
  "TimeoutNow reply": ["term"],

  // Clients' commands and sessions.
  Request: ["session", "token", "firstSeq", "operations", "oldestSeq"],
  "Request reply": ["status", "server", "results"],
  Register: ["token"],
  "Register reply": ["status", "server", "results"],
  EndSession: ["session", "token"],
  "EndSession reply": ["status", "server", "results"],

  // Any other RPC. `purpose`, if present, is "vote" or "replication".
  other: ["content", "method", "purpose"],
  "other reply": ["content", "method"],

  // Paxos. A `probe` is a pre-vote. `handover` is the ballot of a leader that is transferring its leadership, or 0.
  // `membersIndex` is the instance of the sender's newest chosen member list.
  Prepare: ["ballot", "proposer", "seq", "from", "probe", "handover", "membersIndex"],
  "Prepare reply": ["ballot", "requestBallot", "probe", "granted", "commitIndex", "next", "votes", "membersIndex"],
  Accept: ["ballot", "proposer", "seq", "first", "commitIndex", "readContext", "entries", "leaderMember"],
  // `wholeTo`: the acceptor has a vote or a snapshot for every instance up to this one.
  "Accept reply": ["ballot", "seq", "readContext", "first", "count", "commitIndex", "wholeTo"],
  // `scale`: the reply may be this many times the usual batch size.
  Learn: ["server", "seq", "from", "snapshotIndex", "offset", "scale"],
  "Learn reply": [
    "seq",
    "commitIndex",
    "votes",
    "lastIncludedIndex",
    "lastIncludedTerm",
    "lastIncludedBallot",
    "size",
    "offset",
    "bytes",
    "members",
    "memberList",
    "membersIndex",
  ],
  TakeOver: ["ballot", "proposer", "seq"],
  "TakeOver reply": ["ballot"],

  // Queries, and requests for the state machine's version and for the member list.
  Ask: ["operations"],
  "Ask reply": ["status", "server", "results"],
  Rules: ["fromClient"],
  "Rules reply": ["status", "server", "results"],
  Members: [],
  "Members reply": ["commitIndex", "memberList"],
} as const satisfies Readonly<Record<string, readonly string[]>>;
export type MessageKind = keyof typeof MESSAGE_FIELDS;
export const MESSAGE_KINDS = Object.keys(MESSAGE_FIELDS) as MessageKind[];

/** The server roles. A recorded run stores a role as its index in this list. */
export const ROLES = ["follower", "precandidate", "candidate", "leader"] as const;
/** The index of each role in `ROLES`. */
export const RoleCode = { follower: 0, precandidate: 1, candidate: 2, leader: 3 } as const;

/** The events in the life of a program. A recorded run stores one as its index in this list. */
export const PROGRAM_EVENTS = ["start", "signal", "exit"] as const;

/** What the visualizer shows of a shard, as one server knows it. A recorded run follows only a single shard. */
export interface ShardFigures {
  /**
   * On a server of a replica group, this is "arriving", "serving", "frozen" or "gone". On a server of the shard map, it
   * is the published owner, such as "owner S1".
   */
  readonly state: string;
  readonly epoch: number;
}

/** A delta of a server's state; omitted fields are unchanged. The keys are short because a record has many deltas. */
export interface StepData {
  /** Number of the role in ROLES. */
  r?: number;
  /** Term. */
  t?: number;
  /** The server it voted for, or -1. */
  v?: number;
  /** The leader it knows of, or -1. */
  l?: number;
  /** Commit index. */
  c?: number;
  /** The servers that have granted this candidate their vote. */
  g?: readonly number[];

  // Changes to the log.
  /** The index from which its log was replaced by `e`. */
  f?: number;
  /** The new log entries, each as its index among the record's entries. */
  e?: readonly number[];
  /** Index at which its snapshot ends now; entries up to there are no longer shown. */
  s?: number;
  /** Term of the entry at `s`. */
  st?: number;
  /** Present if the snapshot at `s` replaces the whole log. */
  x?: 1;
  /** Highest index that is durable. */
  d?: number;

  // Fields that only some runs have.
  /** The voters in its member list. Only runs whose members change record them. */
  m?: readonly number[];
  /** The learners in its member list. */
  n?: readonly number[];
  /** The shard on this server. Only sharded runs record it. */
  h?: ShardFigures;
  /** The input that triggered the step. */
  w?: string;
}

/** A write to the store: kind (0 set, 1 append, 2 delete), text of the key, text of the value, version. */
export type StoreChange = readonly [kind: 0 | 1 | 2, key: number, text: number, version: number];

/**
 * The events of a run, as columns: event i is element i of every array. The table shows what `a`, `b` and `data` hold
 * for each kind of event. `a` and `b` are numbers, and are 0 if the table leaves them blank. It uses these terms:
 *
 * - An actor is a server or a client. Servers are 0, 1, 2 and so on, and clients are -1, -2, -3 and so on. "from",
 *   "to", "server" and "client" are all actors.
 * - A message is the index of its send event, and an operation is the index of its invoke event.
 * - A process is no actor, but the `process` field of the operation in the history (../history.ts).
 * - A fault's number is an id that links its faultBegin to its faultEnd.
 *
 * | kind               | a        | b         | data                                                       |
 * |--------------------|----------|-----------|------------------------------------------------------------|
 * | send               | from     | to        | [kind of message, what it replies to or -1, ...content]    |
 * | deliver, duplicate | message  |           |                                                            |
 * | drop               | message  |           | text of the reason                                         |
 * | start, step        | server   |           | StepData                                                   |
 * | crash, note        | server   |           | text; a note may be of no server: -1                       |
 * | pause, resume      | server   |           |                                                            |
 * | apply              | server   | index     | [term, text of the command, ...StoreChange[]]              |
 * | snapshot           | server   | index     |                                                            |
 * | restore            | server   | index     | for each key in turn: text of key, text of value, version  |
 * | invoke             | client   | process   | [text of function, text of key, text of the argument]      |
 * | invoke, of HTTP    | client   | process   | [text of the request, "", "", text "sent" or "served"]     |
 * | yield              | operation|           | text of what a watch has delivered                         |
 * | output             | client   |           | text of a line                                             |
 * | program            | client   | 0 start, 1 signal, 2 exit | text                                       |
 * | return             | operation| 0 ok, 1 fail, 2 unknown | text of the answer                           |
 * | faultBegin         | number   |           | [text of kind, text, ...actors]                            |
 * | faultEnd           | number   |           | text                                                       |
 * | phase              |          |           | text                                                       |
 * | violation          |          |           | [text of rule, text]                                       |
 *
 * An HTTP request is an invoke without key and argument, whose last text says whether the program sent or served it. A
 * call that is not part of the history has no process, so its `b` is a placeholder: -1 - `a`.
 */
export interface EventColumns {
  readonly kind: readonly number[];
  /** Microseconds since the event before. */
  readonly time: readonly number[];
  /** The simulation's own number of the event, minus that of the event before. */
  readonly seq: readonly number[];
  readonly a: readonly number[];
  readonly b: readonly number[];
  readonly data: readonly unknown[];
}

/** Whether a recorded run passed, with a summary for the reader. */
export interface RecordedOutcome {
  readonly ok: boolean;
  /** One sentence. */
  readonly text: string;
  /** Hints about the cause of a failed run. */
  readonly hints?: readonly string[];
}

/** The operation that cannot be linearized, and those that contradict it. */
export interface IllegalOperation {
  readonly operation: number;
  readonly others: readonly number[];
  /** The checker's explanation, in lines. */
  readonly text: string;
}

/** A whole run as plain JSON. Written by `RunRecorder`, read by the visualizer. */
export interface RunRecord {
  /** @internal */
  readonly format: typeof RECORD_FORMAT;
  /** @internal */
  readonly version: typeof RECORD_VERSION;
  readonly title: string;
  readonly servers: number;
  readonly clients: number;
  /** The names of the clients, if they have any. */
  readonly clientNames?: readonly string[];
  readonly seed: number | null;
  /** The command that replays the run. */
  readonly replay: string | null;
  /** The plan with which `runPlan` repeats the run; null for a run that cannot be forked. */
  readonly plan: unknown;
  /** Hash of everything that happened, as the simulation counts it. */
  readonly hash: string | null;
  readonly outcome: RecordedOutcome;
  readonly illegal: IllegalOperation | null;
  /** Present if the servers were seen only from outside, so that their logs, commit indexes and stores are unknown. */
  readonly isFromOutside?: true;
  /** @internal */
  readonly texts: readonly string[];
  /** @internal Two numbers per entry: its term, and the text of its command. */
  readonly entries: readonly number[];
  /** @internal */
  readonly events: EventColumns;
}

/** @throws RecordError unless `value` is a record of this version whose columns are of one length. */
export function checkRecord(value: unknown): asserts value is RunRecord {
  const record = value as Partial<RunRecord> | null;
  if (typeof record !== "object" || record === null || record.format !== RECORD_FORMAT) {
    throw new RecordError(`not a recorded run: it lacks "format": "${RECORD_FORMAT}"`);
  }
  if (record.version !== RECORD_VERSION) {
    throw new RecordError(
      `this run was recorded in version ${String(record.version)} of the format, and this program reads version ` +
        `${RECORD_VERSION}; record it again, or use the program that wrote it`,
    );
  }
  const columns = record.events as Record<string, readonly unknown[]> | undefined;
  const names = ["kind", "time", "seq", "a", "b", "data"];
  const lengths = names.map((name) => columns?.[name]?.length);
  const damaged = names.find((_, i) => lengths[i] === undefined || lengths[i] !== lengths[0]);
  if (damaged !== undefined) throw new RecordError(`the record is damaged: column "${damaged}" is missing or short`);
}
