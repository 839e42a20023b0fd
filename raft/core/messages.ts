// Raft's four RPCs (RequestVote, AppendEntries, InstallSnapshot and TimeoutNow) with their replies: the types, and the
// codecs that send each message as an array and validate it on arrival. Beyond the paper's fields, each request has a
// sequence number `seq`, which the replies to AppendEntries and InstallSnapshot repeat, so that the leader can match
// them to their requests.
//
// `count`, `flag`, `bytes` and `list` are validators: they accept a non-negative integer, a boolean, a byte array and
// an array, and throw for anything else. `upTo("term")` accepts a count that is at most the message's field `term`.
// `members` and `memberList` are the validators of the fields with those names.

import {
  bytes,
  count,
  countUpTo,
  entryAt,
  flag,
  flatten,
  list,
  memberList,
  members,
  message,
  optionalCount,
  upTo,
  Wire,
  type Entry,
  type MessageKind,
  type MessageOf,
  type ReplicaEffect,
} from "../../consensus/core/index.js";

export { makeEntry, type Entry, EntryType, type PersistEffect, type Snapshot } from "../../consensus/core/index.js";

// AppendEntries and its reply make up most of the traffic, so their codecs are written out for speed.

export interface AppendEntries {
  readonly type: "appendEntries";
  readonly term: number;
  readonly leader: number;
  readonly seq: number;
  readonly prevLogIndex: number;
  readonly prevLogTerm: number;
  readonly leaderCommit: number;
  /** The leader's newest ReadIndex round at the time of sending. The follower echoes it (dissertation §6.4). */
  readonly readContext: number;
  readonly entries: readonly Entry[];
}

/** The position of each field in the array that is sent. */
const APPEND_POSITION = {
  term: 0,
  leader: 1,
  seq: 2,
  prevLogIndex: 3,
  prevLogTerm: 4,
  leaderCommit: 5,
  readContext: 6,
  entries: 7,
} as const;

const appendEntries: MessageKind<AppendEntries> = {
  type: "appendEntries",
  // prettier-ignore
  encode: (m) => [m.term, m.leader, m.seq, m.prevLogIndex, m.prevLogTerm, m.leaderCommit, m.readContext, flatten(m.entries)],
  decode(wire) {
    const w = list(wire, "appendEntries");
    const term = count(w[APPEND_POSITION.term], "term");
    const prevLogTerm = countUpTo(w[APPEND_POSITION.prevLogTerm], "prevLogTerm", term);
    return {
      type: "appendEntries",
      term,
      leader: count(w[APPEND_POSITION.leader], "leader"),
      seq: count(w[APPEND_POSITION.seq], "seq"),
      prevLogIndex: count(w[APPEND_POSITION.prevLogIndex], "prevLogIndex"),
      prevLogTerm,
      leaderCommit: count(w[APPEND_POSITION.leaderCommit], "leaderCommit"),
      readContext: count(w[APPEND_POSITION.readContext], "readContext"),
      entries: readEntries(list(w[APPEND_POSITION.entries], "entries"), prevLogTerm, term),
    };
  },
};

/**
 * Decodes entries and checks that their terms never decrease or exceed the sender's. The log's binary search relies on
 * it.
 */
function readEntries(flat: readonly unknown[], prevTerm: number, senderTerm: number): readonly Entry[] {
  const entries: Entry[] = [];
  let minTerm = prevTerm;
  // Each entry takes three values: its term, type and data. `entryAt` decodes and validates the three at position `i`.
  for (let i = 0; i < flat.length; i += 3) {
    const entry = entryAt(flat, i, minTerm, senderTerm);
    entries.push(entry);
    minTerm = entry.term;
  }
  return entries;
}

export interface AppendEntriesReply {
  readonly type: "appendEntriesReply";
  readonly term: number;
  readonly seq: number;
  readonly readContext: number;
  readonly success: boolean;
  /** On success, the index up to which the logs match. On rejection, the prevLogIndex that did not match. */
  readonly index: number;
  /** On rejection, the follower's last index that could match, and its term. See `RaftLog.lastIndexWithTermAtMost`. */
  readonly hintIndex: number;
  readonly hintTerm: number;
}

const REPLY_POSITION = { term: 0, seq: 1, readContext: 2, index: 3, hintIndex: 4, hintTerm: 5 } as const;

const appendEntriesReply: MessageKind<AppendEntriesReply> = {
  type: "appendEntriesReply",
  // A successful reply omits the hints.
  encode: (m) =>
    m.success
      ? [m.term, m.seq, m.readContext, m.index]
      : [m.term, m.seq, m.readContext, m.index, m.hintIndex, m.hintTerm],
  decode(wire) {
    const w = list(wire, "appendEntriesReply");
    // `success` is not sent: a reply is successful if it lacks the two hints.
    const success = w.length === 4;
    return {
      type: "appendEntriesReply",
      term: count(w[REPLY_POSITION.term], "term"),
      seq: count(w[REPLY_POSITION.seq], "seq"),
      readContext: count(w[REPLY_POSITION.readContext], "readContext"),
      success,
      index: count(w[REPLY_POSITION.index], "index"),
      hintIndex: success ? 0 : count(w[REPLY_POSITION.hintIndex], "hintIndex"),
      hintTerm: success ? 0 : count(w[REPLY_POSITION.hintTerm], "hintTerm"),
    };
  },
};

const requestVote = message("requestVote", {
  /** The term of the vote; for a pre-vote the term the sender would campaign in (dissertation §9.6). */
  term: count,
  candidate: count,
  seq: count,
  lastLogIndex: count,
  lastLogTerm: count,
  preVote: flag,
  /** True if the leader requested this election (dissertation §3.10), so voters skip leader stickiness. */
  transfer: flag,
});

const requestVoteReply = message("requestVoteReply", {
  /** The voter's term. */
  term: count,
  /** The request's term, so that a reply to an earlier campaign is never counted. */
  requestTerm: count,
  preVote: flag,
  granted: flag,
});

const installSnapshot = message("installSnapshot", {
  term: count,
  leader: count,
  seq: count,
  lastIncludedIndex: count,
  lastIncludedTerm: upTo("term"),
  /** The ids of the voting servers as of the snapshot's last entry. */
  members,
  /** Bytes of the whole snapshot. */
  size: count,
  offset: upTo("size"),
  data: bytes,
  /** All members, with learners and addresses. It is absent if the members have never changed. */
  memberList,
  /** The CRC-32 of the whole snapshot. It is sent only once all servers run a release that understands it. */
  checksum: optionalCount,
});

const installSnapshotReply = message("installSnapshotReply", {
  term: count,
  seq: count,
  lastIncludedIndex: count,
  /** The offset of the first snapshot byte that the follower still needs. */
  offset: count,
  /** True if the follower's log and state reach at least `lastIncludedIndex`, so it needs no more chunks. */
  done: flag,
});

const timeoutNow = message("timeoutNow", { term: count, leader: count, seq: count });
const timeoutNowReply = message("timeoutNowReply", { term: count });

export type RequestVote = MessageOf<typeof requestVote>;
export type RequestVoteReply = MessageOf<typeof requestVoteReply>;
export type InstallSnapshot = MessageOf<typeof installSnapshot>;
export type InstallSnapshotReply = MessageOf<typeof installSnapshotReply>;
export type TimeoutNow = MessageOf<typeof timeoutNow>;

/** A request that one Raft server sends to another. */
export type Request = RequestVote | AppendEntries | InstallSnapshot | TimeoutNow;
/** A reply to any of Raft's RPCs. */
export type Reply = RequestVoteReply | AppendEntriesReply | InstallSnapshotReply | MessageOf<typeof timeoutNowReply>;

export const WIRE = new Wire<Request, Reply>(
  {
    RequestVote: [requestVote, requestVoteReply],
    AppendEntries: [appendEntries, appendEntriesReply],
    InstallSnapshot: [installSnapshot, installSnapshotReply],
    TimeoutNow: [timeoutNow, timeoutNowReply],
  },
  // An AppendEntries without entries is a heartbeat. It gets its own RPC method, so that it does not queue behind
  // entries.
  /* appends */ "appendEntries",
  /* isHeartbeat */ (sent) => sent.type === "appendEntries" && sent.entries.length === 0,
);

/** An action that Raft's core asks its driver to perform, such as writing to storage or sending a message. */
export type Effect = ReplicaEffect<Request, Reply>;
