import { assert, SnapshotBlob } from "../../runtime/index.js";
import { chunkAt, type Chunk, type IncomingSnapshot, type Snapshot } from "../../consensus/core/index.js";
import { maybeCommit } from "./commit.js";
import type { PaxosState } from "./state.js";
import type { Accept, InstanceVote, Learn, LearnReply, SnapshotChunk } from "./messages.js";

/** The largest `scale` of a question: the size itself has a limit too. */
const MAX_SCALE = 1024;

/** A question without answer for so long a part of the election timeout is lost, whether the network says so or not. */
const PATIENCE = 0.5;

/**
 * The leader tells with every message what is chosen. Of an instance in which this server has voted in the leader's own
 * ballot it has the value: a ballot has only one. Any older vote may be for a value that was never chosen.
 */
export function learnFromLeader(state: PaxosState, { ballot, commitIndex, entries, sender }: Accept): void {
  let index = state.commitIndex;
  while (index < commitIndex && state.log.voteAt(index + 1)?.ballot === ballot) index++;
  if (index > state.commitIndex) state.advanceCommit(index);
  noteChosen(state, commitIndex, sender);
  // What is on its way need not be asked for; what a heartbeat finds missing must be.
  if (entries.length === 0) askForChosen(state);
}

/** Server `from` knows what was chosen up to `index`. */
export function noteChosen(state: PaxosState, index: number, from: number): void {
  if (index > state.knownCommit) state.knownCommit = index;
  state.learnFrom = from;
}

/**
 * Asks for what is known to be missing: the next range of chosen values, or as many chunks of the snapshot that is arriving as
 * the window has room for.
 */
export function askForChosen(state: PaxosState): void {
  const { config, now, questions } = state;
  if (state.commitIndex >= state.knownCommit || state.learnFrom === null) return;
  const isLate = now - questions.oldestSentAt >= config.electionTimeoutMinMs * PATIENCE;
  if (isLate && config.lossyNetwork) askElsewhere(state);
  const { learnFrom } = state;
  const incoming = state.incomingSnapshot?.source === learnFrom ? state.incomingSnapshot : null;
  const received = incoming?.received ?? 0;
  if (learnFrom !== state.learnAsked || received !== questions.offset) {
    // Another server has been asked, and may still answer.
    if (questions.inflightMessages > 0) return;
    questions.restartAt(received);
  }
  state.learnAsked = learnFrom;
  while (questions.canSend(config.maxInflightMessages, config.maxInflightBytes)) {
    if (incoming !== null && questions.nextOffset >= incoming.size) return;
    ask(state, learnFrom, incoming);
  }
}

function ask(state: PaxosState, learnFrom: number, incoming: IncomingSnapshot | null): void {
  const { commitIndex, learnScale: scale, me: sender, questions } = state;
  const seq = state.nextSeq();
  const [snapshotIndex, offset] = [incoming?.index ?? 0, questions.nextOffset];
  state.send(learnFrom, { type: "learn", sender, seq, from: commitIndex + 1, snapshotIndex, offset, scale });
  // All chunks are as large as the first, but for the last.
  questions.sentChunk(seq, incoming?.parts[0]?.length ?? 0, state.now);
}

/**
 * Another server may know more; asked at heartbeat pace. Who is amid a snapshot gets a second chance, for with another
 * server it begins anew.
 */
function askElsewhere(state: PaxosState): void {
  state.questions.restartAt(state.questions.offset);
  state.learnFailures++;
  state.learnScale = 1;
  // Meanwhile another server has said that it knows.
  if (state.learnFrom !== state.learnAsked) return;
  if (state.incomingSnapshot?.source === state.learnFrom && state.learnFailures % 2 === 1) return;
  const { others } = state.members;
  const at = others.indexOf(state.learnFrom as number);
  state.learnFrom = others[(at + 1) % others.length] as number;
}

/**
 * A new leader was told that instances up to `chosenBefore` are chosen, and nobody who answers has their values: the one
 * who said so is gone, or has started again and forgotten. The votes are still there, with a majority of the acceptors;
 * another phase 1 finds them.
 */
export function isLearningInVain(state: PaxosState): boolean {
  return state.commitIndex < state.chosenBefore && state.learnFailures >= state.members.others.length;
}

export function handleLearn(state: PaxosState, request: number, message: Learn): void {
  const { commitIndex, config, log } = state;
  const { from, scale, sender, seq } = message;
  if (from > log.lastIncludedIndex) {
    state.served.delete(sender);
    const maxBytes = Math.max(config.maxAppendBytes, Math.min(config.maxAppendBytes * scale, config.maxInflightBytes));
    const chosen = log.votesFrom(from, commitIndex, maxBytes);
    return state.reply(request, { type: "learnReply", seq, commitIndex, chosen, snapshot: null });
  }
  const { snapshot, slice } = chunkFor(state, message);
  state.reply(request, { type: "learnReply", seq, commitIndex, chosen: [], snapshot }, slice);
}

function chunkFor(
  state: PaxosState,
  { offset, sender, snapshotIndex }: Learn,
): { readonly snapshot: SnapshotChunk; readonly slice: Chunk["slice"] } {
  const served = state.served.get(sender)?.snapshot;
  // A learner that has a part gets the rest of it, even if there is a newer snapshot: otherwise it might never get a whole one.
  const isUnderWay = offset > 0 && served?.index === snapshotIndex && !served.data.isGone;
  const found = isUnderWay ? served : state.snapshot;
  assert(found !== null, "values are gone but there is no snapshot");
  state.served.set(sender, { snapshot: found, at: state.now });
  const { index, members, term } = found;
  const size = found.data.length;
  const start = snapshotIndex === index ? Math.min(offset, size) : 0;
  const { data, slice } = chunkAt(found.data, start, state.config.snapshotChunkBytes);
  const ballot = state.log.lastIncludedBallot;
  return { snapshot: { index, term, members, ballot, size, offset: start, data }, slice };
}

export function handleLearnReply(state: PaxosState, from: number, message: LearnReply): void {
  if (!state.questions.isInflight(message.seq)) return;
  const before = state.commitIndex;
  if (message.snapshot !== null) {
    if (!receiveChunk(state, from, message.seq, message.snapshot)) return askElsewhere(state);
  } else {
    state.questions.restartAt(0);
    takeChosen(state, message.chosen);
    if (state.commitIndex === before) return askElsewhere(state);
  }
  state.learnScale = Math.min(state.learnScale * 2, MAX_SCALE);
  if (message.commitIndex > state.knownCommit) noteChosen(state, message.commitIndex, from);
  if (state.isLeader()) maybeCommit(state);
  askForChosen(state);
}

export function handleLearnUnanswered(state: PaxosState, seq: number): void {
  if (state.questions.isInflight(seq)) askElsewhere(state);
}

/**
 * Chosen values are votes like any: they were proposed in the ballots that come with them. To promise those first is what
 * makes this server refuse whatever an earlier leader may still want in their place.
 */
function takeChosen(state: PaxosState, chosen: readonly InstanceVote[]): void {
  const { log } = state;
  const fresh: InstanceVote[] = [];
  let index = state.commitIndex;
  for (const { ballot, entry, instance } of chosen) {
    if (instance <= index) continue;
    if (instance !== index + 1) break;
    const own = log.voteAt(instance);
    const isVoted = own !== undefined && own.ballot >= ballot;
    // What was chosen is proposed in all later ballots: no correct server teaches this.
    if (isVoted && own.entry.term !== entry.term) break;
    index = instance;
    state.observeTerm(ballot);
    if (isVoted) continue;
    const vote = { instance, ballot, entry };
    log.set(vote);
    fresh.push(vote);
  }
  state.persistVotes(fresh);
  if (index > state.commitIndex) state.advanceCommit(index);
}

/** Keeps the chunk that question `seq` asked for. False where it is of no use. */
function receiveChunk(state: PaxosState, from: number, seq: number, chunk: SnapshotChunk): boolean {
  const { ballot, data, index, members, offset, size, term } = chunk;
  const { incomingSnapshot: before, questions } = state;
  if (index <= state.commitIndex) {
    state.incomingSnapshot = null;
    return false;
  }
  const incoming = state.incomingFrom(from, index, size);
  // The other questions were about a snapshot that is gone.
  if (incoming !== before) questions.restartAt(0);
  if (!incoming.add(offset, data, state.config.maxInflightBytes)) return false;
  questions.acknowledgeChunk(seq, incoming.received);
  state.learnFailures = 0;
  if (!incoming.isWhole) return true;
  state.incomingSnapshot = null;
  questions.restartAt(0);
  state.observeTerm(ballot);
  install(state, { index, term, data: new SnapshotBlob(incoming.parts), members }, ballot);
  return true;
}

function install(state: PaxosState, snapshot: Snapshot, ballot: number): void {
  state.log.compactTo(snapshot.index, snapshot.term, ballot);
  for (const instance of state.acks.keys()) if (instance <= snapshot.index) state.acks.delete(instance);
  state.persistSnapshot(snapshot, true, false);
  state.effects.push({ type: "restore", after: state.lastWrite, snapshot });
  state.advanceCommit(snapshot.index);
}
