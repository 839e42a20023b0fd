// The messages that Multi-Paxos servers exchange, and their wire codecs: Prepare (phase 1), Accept (phase 2 and
// heartbeats), Learn (catching up) and TakeOver (leadership transfer).
//
// A `Field` is the codec of one field: a function that validates a received value and returns it. For example, `count`
// accepts a non-negative integer, and `positive` one above 0. `message` builds a message's codec from its fields.

import {
  BadMessageError,
  bytes,
  count,
  entryAt,
  flag,
  flatten,
  list,
  memberList,
  members,
  message,
  optionalCount,
  orNull,
  packMembers,
  positive,
  tuple,
  unpackMembers,
  Wire,
  type Entry,
  type Member,
  type MessageKind,
  type MessageOf,
  type Field,
  type ReplicaEffect,
} from "../../consensus/core/index.js";

/**
 * An acceptor's vote in one instance: a ballot and a value. `entry` is the value, and its term is the author: the
 * ballot in which it was first proposed. A later leader proposes an adopted value in its own ballot but keeps the
 * author, so (instance, author) identifies a command even on servers that learn it in different ballots.
 */
export interface Vote {
  readonly ballot: number;
  readonly entry: Entry;
}

/** An acceptor's vote, together with the Paxos instance (the log index) in which it was cast. */
export interface InstanceVote extends Vote {
  readonly instance: number;
}

/**
 * The codec for votes in strictly ascending instance order. A flat array is cheaper to encode and decode than tuples.
 */
const votes: Field<readonly InstanceVote[]> = (value, name) => {
  const flat = list(value, name);
  const found: InstanceVote[] = [];
  let last = 0;
  // Each vote takes five values: its instance, its ballot, and its entry's term, type and data.
  for (let i = 0; i < flat.length; i += 5) {
    const instance = count(flat[i], "instance");
    if (instance <= last) throw new BadMessageError(`a vote of instance ${instance} cannot follow one of ${last}`);
    last = instance;
    const ballot = positive(flat[i + 1], "ballot");
    found.push({ instance, ballot, entry: entryAt(flat, i + 2, /* minTerm */ 1, /* maxTerm */ ballot) });
  }
  return found;
};
votes.write = (sent) =>
  sent.flatMap(({ ballot, entry, instance }) => [instance, ballot, entry.term, entry.type, entry.data]);

/**
 * The codec for the instance of the sender's newest chosen membership entry. This field comes last, and is left out
 * until the members have changed. Until then, releases without membership changes can still read the message.
 */
const membersIndex: Field<number | undefined> = optionalCount;

/** Phase 2a for consecutive instances, with the leader's commit index. Without entries it is a heartbeat. */
export interface Accept {
  readonly type: "accept";
  readonly ballot: number;
  readonly sender: number;
  readonly seq: number;
  readonly first: number;
  readonly entries: readonly Entry[];
  /** All instances up to here are chosen. */
  readonly commitIndex: number;
  /**
   * The leader's newest ReadIndex round, as in Raft. The acceptor echoes it, which confirms the leadership for reads.
   */
  readonly readContext: number;
  /** The sender, in a heartbeat to a server that may not have learned the members. */
  readonly leader?: Member;
}

/** The position of each field in the array that is sent. */
const AcceptAt = {
  ballot: 0,
  sender: 1,
  seq: 2,
  first: 3,
  commitIndex: 4,
  readContext: 5,
  entries: 6,
  leader: 7,
} as const;

/** Accept messages are most of the traffic, so their codec is specialized for speed. */
const accept: MessageKind<Accept> = {
  type: "accept",
  encode(m) {
    const wire: unknown[] = [m.ballot, m.sender, m.seq, m.first, m.commitIndex, m.readContext, flatten(m.entries)];
    // The leader is sent as a list of one member, which has a codec and its checks already. The receiver
    // ignores the generation, but it must not be 0, because such a list is packed without addresses.
    if (m.leader !== undefined) wire.push(packMembers({ generation: 1, members: [m.leader] }));
    return wire;
  },
  decode(wire) {
    const w = list(wire, "accept");
    const ballot = positive(w[AcceptAt.ballot], "ballot");
    const flat = list(w[AcceptAt.entries], "entries");
    const entries: Entry[] = [];
    // A value's author ballot is never higher than the ballot in which it is proposed.
    for (let i = 0; i < flat.length; i += 3) entries.push(entryAt(flat, i, /* minTerm */ 1, /* maxTerm */ ballot));
    const decoded: Accept = {
      type: "accept",
      ballot,
      sender: count(w[AcceptAt.sender], "sender"),
      seq: count(w[AcceptAt.seq], "seq"),
      first: positive(w[AcceptAt.first], "first"),
      commitIndex: count(w[AcceptAt.commitIndex], "commitIndex"),
      readContext: count(w[AcceptAt.readContext], "readContext"),
      entries,
    };
    return w[AcceptAt.leader] === undefined
      ? decoded
      : { ...decoded, leader: unpackMembers(w[AcceptAt.leader]).members[0] as Member };
  },
};

/** Phase 2b. */
export interface AcceptReply {
  readonly type: "acceptReply";
  /** The highest ballot that the acceptor has promised. If it voted, this is the request's ballot. */
  readonly ballot: number;
  readonly seq: number;
  readonly readContext: number;
  /** The acceptor voted in `count` instances, starting at `first`. `count` is 0 if it refused. */
  readonly first: number;
  readonly count: number;
  readonly commitIndex: number;
  /**
   * The acceptor has a vote or a snapshot for every instance up to this one. A value below what it acknowledged earlier
   * means data loss. In a heartbeat reply, some of these votes may not be durable yet.
   */
  readonly wholeTo: number;
}

const AcceptReplyAt = { ballot: 0, seq: 1, readContext: 2, first: 3, count: 4, commitIndex: 5, wholeTo: 6 } as const;

const acceptReply: MessageKind<AcceptReply> = {
  type: "acceptReply",
  encode: (m) => [m.ballot, m.seq, m.readContext, m.first, m.count, m.commitIndex, m.wholeTo],
  decode(wire) {
    const w = list(wire, "acceptReply");
    return {
      type: "acceptReply",
      ballot: count(w[AcceptReplyAt.ballot], "ballot"),
      seq: count(w[AcceptReplyAt.seq], "seq"),
      readContext: count(w[AcceptReplyAt.readContext], "readContext"),
      first: count(w[AcceptReplyAt.first], "first"),
      count: count(w[AcceptReplyAt.count], "count"),
      commitIndex: count(w[AcceptReplyAt.commitIndex], "commitIndex"),
      wholeTo: count(w[AcceptReplyAt.wholeTo], "wholeTo"),
    };
  },
};

/** Phase 1a for all instances starting at `from`. The sender knows the chosen values before that. */
const prepare = message("prepare", {
  /** The proposer's ballot. It is never 0, which means no ballot. */
  ballot: positive,
  sender: count,
  seq: count,
  from: positive,
  /**
   * A pre-vote: asks whether the acceptor would promise and changes nothing, so a partitioned server deposes no leader.
   */
  probe: flag,
  /**
   * The ballot of the leader that requested a leadership transfer, or 0. Acceptors then promise even if that leader is
   * alive.
   */
  handover: count,
  membersIndex,
});

/** Phase 1b. */
const prepareReply = message("prepareReply", {
  /** The highest ballot that the acceptor has promised. */
  ballot: count,
  requestBallot: count,
  probe: flag,
  granted: flag,
  /** The acceptor's commit index. The reply holds only the votes after it. */
  commitIndex: count,
  /** If not 0, there are more votes, and the proposer must request them starting at this instance. */
  next: count,
  votes,
  membersIndex,
});

/** A lagging learner's request for the chosen values starting at instance `from`. */
const learn = message("learn", {
  sender: count,
  seq: count,
  from: positive,
  /** The index of the snapshot being transferred. `offset` is the first byte of the requested chunk. */
  snapshotIndex: count,
  offset: count,
  /** The reply may be this many times the usual batch size. The factor grows while replies keep arriving. */
  scale: positive,
});

/** One chunk of a snapshot, with the snapshot's metadata. */
const chunk = tuple({
  /** The last instance in the snapshot. */
  index: positive,
  /** The author of that instance's value: the ballot in which it was first proposed. */
  term: count,
  /** The highest ballot of the votes in the snapshot. */
  ballot: count,
  /** Bytes of the whole snapshot. */
  size: count,
  offset: count,
  data: bytes,
  /** The ids of the voters. */
  members,
  /** The full member list, with addresses. It is absent until the members have changed. */
  memberList,
  membersIndex,
});

const learnReply = message("learnReply", {
  seq: count,
  commitIndex: count,
  /** Chosen values of consecutive instances, each with a ballot in which it was proposed. */
  chosen: votes,
  /** A snapshot chunk, sent instead of `chosen` if the requested values have been compacted. */
  snapshot: orNull(chunk),
  /** The CRC-32 of the whole snapshot, if the sender has one. */
  checksum: optionalCount,
});

/** Leadership transfer: the leader tells the receiver to start phase 1 at once. */
const takeOver = message("takeOver", { ballot: positive, sender: count, seq: count });
const takeOverReply = message("takeOverReply", { ballot: count });

export type Prepare = MessageOf<typeof prepare>;
export type PrepareReply = MessageOf<typeof prepareReply>;
export type Learn = MessageOf<typeof learn>;
export type LearnReply = MessageOf<typeof learnReply>;
export type SnapshotChunk = NonNullable<LearnReply["snapshot"]>;
export type TakeOver = MessageOf<typeof takeOver>;

/** A request that one Multi-Paxos server sends to another. */
export type Request = Prepare | Accept | Learn | TakeOver;
/** A reply to any of the Multi-Paxos RPCs. */
export type Reply = PrepareReply | AcceptReply | LearnReply | MessageOf<typeof takeOverReply>;

export const WIRE = new Wire<Request, Reply>(
  {
    Prepare: [prepare, prepareReply],
    Accept: [accept, acceptReply],
    Learn: [learn, learnReply],
    TakeOver: [takeOver, takeOverReply],
  },
  // The type of the request that carries entries.
  "accept",
  // The test for a heartbeat, which gets its own RPC method.
  (sent) => sent.type === "accept" && sent.entries.length === 0,
);

/** An action that the Multi-Paxos core asks its driver to perform, such as writing to storage or sending a message. */
export type Effect = ReplicaEffect<Request, Reply>;
