import { assert } from "../../runtime/index.js";
import { chunkAt, type Chunk, type IncomingSnapshot, type Snapshot } from "../../consensus/core/index.js";
import { maybeCommit } from "./commit.js";
import type { PaxosState } from "./state.js";
import type { Accept, InstanceVote, Learn, LearnReply, SnapshotChunk } from "./messages.js";

// The learner of Multi-Paxos: it catches up on chosen values that this server lacks. The leader's commit index reveals
// the gap. The learner then pulls the values with Learn requests, doubling the batch size after each useful reply. If
// the source has compacted them, it sends its snapshot in pipelined chunks instead. After a failure the learner tries
// the next server.
//
// The "source" is the server that the learner asks. `state.learnFrom` is the source to ask next, and `state.learnAsked`
// is the source that got the previous requests. A large snapshot is "spooled": its chunks go to a file as they arrive.

/**
 * The maximum `scale` of a Learn request, which is the multiple of `maxAppendBytes` that its reply may hold.
 * `maxInflightBytes` also caps the reply's size.
 */
const MAX_SCALE = 1024;

/** On a lossy network, a Learn request counts as lost after this fraction of the election timeout. */
const LEARN_TIMEOUT_FRACTION = 0.5;
/** Each late reply doubles that timeout, up to this factor, until the learner has caught up. */
const MAX_TIMEOUT_FACTOR = 8;
/** On a reliable network, the server that was asked counts as stalled after this many election timeouts. */
const STALLED_TIMEOUTS = 5;

// ---- requesting chosen values ----------------------------------------------------------------------------------------

/**
 * Advances the commit index from the leader's, which every Accept carries. A vote in the leader's ballot is for the
 * chosen value, because a ballot has one value per instance. An older vote may be for a value that was never chosen.
 */
export function learnFromLeader(state: PaxosState, { ballot, commitIndex, entries, leader, sender }: Accept): void {
  let index = state.commitIndex;
  while (index < commitIndex && state.log.voteAt(index + 1)?.ballot === ballot) index++;
  if (index > state.commitIndex) state.advanceCommit(index);
  noteChosen(state, commitIndex, sender);
  state.commitReportedAt = state.now;

  // Request missing values only on a heartbeat. While entries are arriving, the missing ones may be in flight.
  if (entries.length > 0) return;

  // A heartbeat may carry the leader's address, which `sendLearn` needs if this server's member list lacks it.
  state.leaderMember = leader;
  requestChosen(state);
}

/** Records that server `source` knows the chosen values up to `index`. */
export function noteChosen(state: PaxosState, index: number, source: number): void {
  if (index > state.knownCommit) state.knownCommit = index;
  state.learnFrom = source;
}

/**
 * Requests missing data: the next range of chosen values, or as many chunks of the incoming snapshot as the in-flight
 * window allows.
 */
export function requestChosen(state: PaxosState): void {
  const { config, learnRequests } = state;
  if (state.commitIndex >= state.knownCommit || state.learnFrom === null) return;

  if (isOverdue(state)) {
    state.learnTimeouts++;
    tryNextSource(state);
  }

  // Only the source that began a snapshot can continue it. From any other source, the learner starts at offset 0.
  const { learnFrom } = state;
  const incoming = state.incomingSnapshot?.source === learnFrom ? state.incomingSnapshot : null;
  const receivedBytes = incoming?.received ?? 0;

  // The requests in flight form a sliding window over the snapshot's bytes. It must begin at the first missing byte.
  const isSourceNew = learnFrom !== state.learnAsked;
  const isWindowMisplaced = learnRequests.offset !== receivedBytes;
  if (isSourceNew || isWindowMisplaced) {
    // Wait for the requests in flight, which another server may still answer.
    if (learnRequests.inflightMessages > 0) return;
    learnRequests.restartAt(receivedBytes);
  }
  state.learnAsked = learnFrom;

  // The window admits a single request until a snapshot chunk has been acknowledged. So this loop requests values one
  // batch at a time, and pipelines only chunks.
  while (learnRequests.canSend(config.maxInflightMessages, config.maxInflightBytes)) {
    // A spooled snapshot is installed only on a reply that arrives after its last chunk is on disk. So one further
    // request follows those for the chunks, but only once they have all been answered.
    const areAllRequested = incoming !== null && learnRequests.nextOffset >= incoming.size;
    if (areAllRequested && learnRequests.inflightMessages > 0) return;
    sendLearn(state, learnFrom, incoming);
  }
}

/** Whether to give up on the Learn requests in flight. */
function isOverdue(state: PaxosState): boolean {
  const { config, learnAsked, learnFrom, learnRequests, now } = state;
  const waitedElectionTimeouts = (now - learnRequests.oldestSentAt) / config.electionTimeoutMinMs;
  if (config.lossyNetwork) return waitedElectionTimeouts >= LEARN_TIMEOUT_FRACTION * state.learnTimeoutFactor;

  // On a reliable network a late reply usually means a slow link, which a retry would only clog. But a source whose
  // disk is full or hangs never replies. The limit doubles with each attempt, so that even the slowest link succeeds.
  const earlierAttempts = state.learnTimeouts;
  const hasStalled = waitedElectionTimeouts >= STALLED_TIMEOUTS * 2 ** earlierAttempts;

  // Giving up is worth it for the leader, for which the whole group waits, or if another server has the values.
  const hasOtherSource = learnFrom !== learnAsked;
  return hasStalled && (state.isLeader() || hasOtherSource);
}

function sendLearn(state: PaxosState, learnFrom: number, incoming: IncomingSnapshot | null): void {
  const { commitIndex, learnScale: scale, me: sender, learnRequests } = state;
  const seq = state.nextSeq();
  const snapshotIndex = incoming?.index ?? 0;
  const offset = learnRequests.nextOffset;
  const firstMissing = commitIndex + 1;
  const message: Learn = { type: "learn", sender, seq, from: firstMissing, snapshotIndex, offset, scale };

  // To reach the leader, use the address from its heartbeat. The member list that this server has learned so far may
  // lack the leader, or have its old address.
  const member = learnFrom === state.leader && state.leaderMember?.id === learnFrom ? state.leaderMember : undefined;

  // The next chunk of a spooled snapshot is requested once the earlier ones are written, so that the disk paces the
  // transfer.
  const after = incoming?.spool ? state.lastWrite : 0;
  state.effects.push({ type: "send", after, to: learnFrom, message, ...(member && { member }) });
  // All chunks but the last have the size of the first.
  learnRequests.sentChunk(seq, incoming?.chunkBytes ?? 0, state.now);
}

/**
 * Picks the server to ask after a failed Learn request. It sends nothing: `requestChosen` sends the retry. The source
 * of a partly received snapshot gets a second attempt, because switching would restart the transfer.
 */
function tryNextSource(state: PaxosState): void {
  // Give up the requests in flight, but keep the position in the snapshot.
  state.learnRequests.restartAt(state.learnRequests.offset);
  state.learnFailures++;
  state.learnScale = 1;
  // Another server has meanwhile reported that it has the values, so try that one.
  if (state.learnFrom !== state.learnAsked) return;

  // An odd count is the first failure of a pair, after which the source of a partial snapshot is asked again.
  if (state.incomingSnapshot?.source === state.learnFrom && state.learnFailures % 2 === 1) return;

  const { others } = state.members;
  const at = others.indexOf(state.learnFrom as number);
  state.learnFrom = others[(at + 1) % others.length] ?? state.learnFrom;
}

/**
 * Whether a new leader has failed to fetch the values up to `chosenBefore` from any server: the one that reported them
 * as chosen is down, or has restarted with a lower commit index. A majority still has the votes, so a new phase 1 finds
 * them.
 */
export function isLearningStuck(state: PaxosState): boolean {
  // Early failures prove nothing, because over a long link the connections may still be opening.
  if (state.now - state.electedAt < state.config.electionTimeoutMinMs) return false;

  // Each server gets one attempt. The first source gets a second, because it may be the only one with the values. But
  // if a source has stalled, that attempt would make the group wait twice as long again.
  const hasStalled = !state.config.lossyNetwork && state.learnTimeouts > 0;
  const attempts = state.members.others.length + (hasStalled ? 0 : 1);
  return state.commitIndex < state.chosenBefore && state.learnFailures >= attempts;
}

// ---- serving another server's learner --------------------------------------------------------------------------------

/** Replies with the requested values, or with a chunk of the snapshot if they have been compacted. */
export function handleLearn(state: PaxosState, request: number, message: Learn): void {
  const { commitIndex, config, log } = state;
  const { from, scale, sender, seq } = message;
  if (from > log.lastIncludedIndex) {
    state.served.delete(sender);
    const maxBytes = Math.max(config.maxAppendBytes, Math.min(config.maxAppendBytes * scale, config.maxInflightBytes));
    const chosen = log.votesFrom(from, commitIndex, maxBytes);
    return state.reply(request, { type: "learnReply", seq, commitIndex, chosen, snapshot: null });
  }

  const empty = { type: "learnReply", seq, commitIndex, chosen: [], snapshot: null } as const;

  // If this replica's state machine has diverged from the others, its snapshots up to `withheldIndex` may be wrong and
  // must not spread. An empty reply makes the learner ask the next server.
  if (state.snapshotIndex <= state.withheldIndex) return state.reply(request, empty);
  const { slice, ...snapshotAndChecksum } = chunkFor(state, message);
  state.reply(request, { ...empty, ...snapshotAndChecksum }, slice);
}

/**
 * Picks the snapshot for a learner, and returns the requested chunk of it. If the chunk's bytes are not in memory,
 * `slice` tells the driver which ones to read from disk before it sends the reply.
 */
function chunkFor(
  state: PaxosState,
  { offset, sender, snapshotIndex }: Learn,
): { readonly snapshot: SnapshotChunk; readonly checksum?: number; readonly slice: Chunk["slice"] } {
  const served = state.served.get(sender)?.snapshot;
  // Finish a transfer in progress even if there is a newer snapshot. Otherwise the learner might never get a complete
  // one.
  const isInProgress = offset > 0 && served?.index === snapshotIndex && state.canSend(served);
  const found = isInProgress ? served : state.snapshot;
  assert(found !== null, "values were compacted but there is no snapshot");
  state.served.set(sender, { snapshot: found, at: state.now });

  const { index, memberList, members, membersIndex, term } = found;
  const size = found.data.length;
  const start = snapshotIndex === index ? Math.min(offset, size) : 0;
  const { data, slice } = chunkAt(found.data, start, state.config.snapshotChunkBytes);
  const ballot = state.log.lastIncludedBallot;
  // `members` has only the voters' ids. The full `memberList` and its instance exist once the membership has changed.
  const membershipFields = memberList && { memberList, membersIndex };
  const snapshot = { index, term, members, ballot, size, offset: start, data, ...membershipFields };
  const { checksum } = found.data;
  return { snapshot, ...(checksum !== undefined && { checksum }), slice };
}

// ---- handling the source's replies -----------------------------------------------------------------------------------

export function handleLearnReply(state: PaxosState, source: number, message: LearnReply): void {
  if (!state.learnRequests.isInflight(message.seq)) return noteLateReply(state);

  const before = state.commitIndex;
  if (message.snapshot !== null) {
    if (!receiveChunk(state, source, message, message.snapshot)) return tryNextSource(state);
  } else {
    state.learnRequests.restartAt(0);
    takeChosen(state, message.chosen);
    if (state.commitIndex === before) return tryNextSource(state);
  }

  state.learnTimeouts = 0;
  if (state.commitIndex >= state.knownCommit) state.learnTimeoutFactor = 1;
  state.learnScale = Math.min(state.learnScale * 2, MAX_SCALE);

  if (message.commitIndex > state.knownCommit) noteChosen(state, message.commitIndex, source);
  if (state.isLeader()) maybeCommit(state);
  requestChosen(state);
}

function noteLateReply(state: PaxosState): void {
  if (state.learnTimeouts > 0) state.learnTimeoutFactor = Math.min(2 * state.learnTimeoutFactor, MAX_TIMEOUT_FACTOR);
}

export function handleLearnUnanswered(state: PaxosState, seq: number): void {
  if (state.learnRequests.isInflight(seq)) tryNextSource(state);
}

/**
 * Stores chosen values as votes in the ballots that come with them. Promising those ballots first makes this server
 * reject an earlier leader's proposals for the same instances.
 */
function takeChosen(state: PaxosState, chosen: readonly InstanceVote[]): void {
  const { log } = state;
  const fresh: InstanceVote[] = [];
  let index = state.commitIndex;
  for (const { ballot, entry, instance } of chosen) {
    if (instance <= index) continue;
    if (instance !== index + 1) break;
    const own = log.voteAt(instance);
    const hasSameOrNewerVote = own !== undefined && own.ballot >= ballot;

    // `entry.term` is the ballot that first proposed a value, so it identifies the value within an instance. Every
    // later ballot proposes the chosen value, so a correct server never sends a conflicting one.
    if (hasSameOrNewerVote && own.entry.term !== entry.term) break;
    index = instance;
    state.observeTerm(ballot);
    if (hasSameOrNewerVote) continue;
    const vote = { instance, ballot, entry };
    log.set(vote);
    fresh.push(vote);
  }

  state.persistVotes(fresh);
  if (index > state.commitIndex) state.advanceCommit(index);
}

/** Stores the snapshot chunk of a reply, and installs a complete snapshot. Returns false if it is useless. */
function receiveChunk(state: PaxosState, source: number, { seq, checksum }: LearnReply, chunk: SnapshotChunk): boolean {
  const { ballot, data, index, memberList, members, membersIndex, offset, size, term } = chunk;
  const { incomingSnapshot: before, learnRequests } = state;
  if (index <= state.commitIndex) {
    state.incomingSnapshot = null;
    return false;
  }

  const incoming = state.incomingFrom(source, index, size);
  // The other requests in flight are for a snapshot that has been replaced.
  if (incoming !== before) learnRequests.restartAt(0);
  if (!state.addChunk(incoming, offset, data)) return false;
  learnRequests.acknowledgeChunk(seq, incoming.received);
  state.learnFailures = 0;
  if (!incoming.isComplete(state.durableWrite)) return true;

  const whole = state.takeIncoming(source, checksum);
  learnRequests.restartAt(0);
  if (whole === null) return false;
  state.observeTerm(ballot);
  // `members` has only the voters' ids. The full `memberList` and its instance exist once the membership has changed.
  const membershipFields = memberList && { memberList, membersIndex };
  install(state, { index, term, data: whole, members, ...membershipFields }, ballot);
  return true;
}

function install(state: PaxosState, snapshot: Snapshot, ballot: number): void {
  state.log.compactTo(snapshot.index, snapshot.term, ballot);
  for (const instance of state.acks.keys()) if (instance <= snapshot.index) state.acks.delete(instance);
  state.persistSnapshot(snapshot, /* isInstalled */ true, /* truncates */ false);
  state.effects.push({ type: "restore", after: state.lastWrite, snapshot });
  state.advanceCommit(snapshot.index);
}
