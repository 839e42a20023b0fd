import { assert } from "../../runtime/index.js";
import { chunkAt } from "../../consensus/core/index.js";
import { ENTRY_OVERHEAD_BYTES } from "./log.js";
import type { FollowerProgress } from "./progress.js";
import type { RaftState } from "./state.js";
import {
  makeEntry,
  type Entry,
  type AppendEntriesReply,
  type EntryType,
  type InstallSnapshotReply,
  type Request,
  type Snapshot,
} from "./messages.js";

const NO_ENTRIES: readonly Entry[] = [];
/** Up to this size a needless copy pays off: it joins appends that may overtake each other again. */
const CHEAP_COPY_BYTES = 64 << 10;

/** Appends to the leader's own log. Its disk write runs in parallel with replication (dissertation §10.2.1). */
export function append(state: RaftState, type: EntryType, data: readonly Uint8Array[]): number {
  const { log, term } = state;
  const firstIndex = log.lastIndex + 1;
  const entries = data.map((each) => makeEntry(term, type, each));
  log.append(entries);
  state.persistEntries(firstIndex, entries, false);
  return firstIndex;
}

export function heartbeat(state: RaftState): void {
  for (const progress of state.followers) if (!sendAppends(state, progress)) sendHeartbeat(state, progress);
}

const matchIndex = (progress: FollowerProgress): number => progress.matchIndex;

/** Sends appends or chunks while there is something to send and room for it. False where nothing was sent. */
export function sendAppends(state: RaftState, progress: FollowerProgress): boolean {
  const { log, config } = state;
  let sent = false;
  while (progress.canSend(config.maxInflightMessages, config.maxInflightBytes)) {
    if (progress.state === "snapshot") {
      if (!sendSnapshotChunk(state, progress)) return sent;
      sent = true;
      continue;
    }
    const prevLogIndex = progress.nextIndex - 1;
    const prevLogTerm = log.termAt(prevLogIndex);
    if (prevLogTerm === undefined) {
      // §7: the entries it needs are in the snapshot.
      assert(state.snapshot !== null, "entries are compacted but there is no snapshot");
      progress.becomeSnapshot(state.snapshot);
      continue;
    }
    const pending = log.lastIndex - prevLogIndex;
    // A probe goes out even with nothing to carry: it looks for the point where the logs agree.
    if (pending === 0 && (progress.state === "replicate" || progress.matchIndex === log.lastIndex)) return sent;
    const entries = pending > 0 ? log.slice(prevLogIndex + 1, log.lastIndex, config.maxAppendBytes) : NO_ENTRIES;
    const seq = send(state, progress, prevLogIndex, prevLogTerm, entries);
    const lastIndex = prevLogIndex + entries.length;
    progress.sent({ seq, firstIndex: prevLogIndex + 1, lastIndex, bytes: bytesOf(entries), sentAt: state.now });
    sent = true;
  }
  return sent;
}

/** An empty append at a point that is known to match: it cannot fail, whatever is still on its way. */
export function sendHeartbeat(state: RaftState, progress: FollowerProgress): void {
  // A follower that is storing a snapshot vouches for nothing else meanwhile.
  const term = progress.state === "snapshot" ? undefined : state.log.termAt(progress.matchIndex);
  if (term === undefined) send(state, progress, 0, 0, NO_ENTRIES);
  else send(state, progress, progress.matchIndex, term, NO_ENTRIES);
}

function send(
  state: RaftState,
  progress: FollowerProgress,
  prevLogIndex: number,
  prevLogTerm: number,
  entries: readonly Entry[],
): number {
  const seq = state.nextSeq();
  state.send(progress.id, {
    type: "appendEntries",
    term: state.term,
    leader: state.me,
    seq,
    prevLogIndex,
    prevLogTerm,
    leaderCommit: state.commitIndex,
    readContext: state.reads.context,
    entries,
  });
  return seq;
}

function bytesOf(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const entry of entries) bytes += entry.data.length + ENTRY_OVERHEAD_BYTES;
  return bytes;
}

export function handleAppendEntriesReply(state: RaftState, from: number, message: AppendEntriesReply): void {
  const progress = state.acceptAnswer(from, message.term, message.seq);
  if (progress === undefined) return;
  if (message.readContext > progress.readContext) progress.readContext = message.readContext;
  if (message.success) onMatch(state, progress, message.index);
  else onMismatch(state, progress, message);
  sendAppends(state, progress);
}

/** The follower's log equals ours up to `index`. */
function onMatch(state: RaftState, progress: FollowerProgress, index: number): void {
  if (index > state.log.lastIndex) return; // Nobody can match what does not exist: not a message of this protocol.
  const isNews = progress.acknowledge(index);
  if (isNews) progress.matchSeq = state.seq;
  if (progress.state === "probe" && index >= progress.nextIndex - 1) progress.becomeReplicate();
  // One more copy of a committed entry changes nothing.
  if (isNews && index > state.commitIndex) maybeCommit(state);
}

/** §5.3: step back over everything that cannot match. Answers that are out of date must not move anything. */
function onMismatch(state: RaftState, progress: FollowerProgress, message: AppendEntriesReply): void {
  if (progress.state === "snapshot") return;
  if (message.index <= progress.matchIndex) {
    // Within a term nobody cuts off what it has acknowledged.
    if (!state.noteAmnesia(progress, message.seq)) {
      // It overtook the append before it, which has arrived since. All that was sent after it is refused too.
      if (progress.isInflight(message.seq)) progress.retreat();
      return;
    }
    progress.becomeProbe(message.index + 1);
  }
  // These entries were sent again since. A further copy for each late refusal would fill a slow link.
  const isRepeated = progress.state === "replicate" && !progress.isInflight(message.seq);
  if (isRepeated && progress.inflightBytes > CHEAP_COPY_BYTES) return;
  if (progress.state === "probe" && message.index !== progress.nextIndex - 1) return;
  const match = state.log.lastIndexWithTermAtMost(message.hintIndex, message.hintTerm);
  // Where that is in our snapshot the terms are unknown. Going below its end makes sendAppends turn to the snapshot.
  progress.becomeProbe(Math.min(match, message.hintIndex, message.index - 1) + 1);
}

/** §5.3, §5.4.2: commit what a majority has stored, but count only entries of the current term (figure 8). */
export function maybeCommit(state: RaftState): void {
  const index = state.members.majority(state.durableIndex, state.followers, matchIndex);
  if (index <= state.commitIndex || state.log.termAt(index) !== state.term) return;
  state.advanceCommit(index);
}

/** Figure 13, leader's side, but several chunks are under way at a time. False where all of them are. */
function sendSnapshotChunk(state: RaftState, progress: FollowerProgress): boolean {
  const { me, now, term } = state;
  // A follower that has nothing of it yet gets the newest, and so does one whose snapshot is gone meanwhile.
  if ((progress.offset === 0 && progress.snapshot !== state.snapshot) || progress.snapshot?.data.isGone) {
    progress.becomeSnapshot(state.snapshot as Snapshot);
  }
  const { nextOffset: offset, snapshot } = progress;
  assert(snapshot !== null, "state snapshot without a snapshot");
  const { index: lastIncludedIndex, term: lastIncludedTerm, members } = snapshot;
  const size = snapshot.data.length;
  if (offset === size && progress.inflightMessages > 0) return false;
  const { data, slice, length } = chunkAt(snapshot.data, offset, state.config.snapshotChunkBytes);
  const seq = state.nextSeq();
  const chunk = { lastIncludedIndex, lastIncludedTerm, members, size, offset, data };
  state.send(progress.id, { type: "installSnapshot", term, leader: me, seq, ...chunk }, 0, slice);
  progress.sentChunk(seq, length, now);
  return true;
}

export function handleInstallSnapshotReply(state: RaftState, from: number, message: InstallSnapshotReply): void {
  const progress = state.acceptAnswer(from, message.term, message.seq);
  if (progress === undefined) return;
  if (message.done) onMatch(state, progress, message.lastIncludedIndex);
  const snapshot = progress.snapshot;
  if (snapshot !== null && snapshot.index === message.lastIncludedIndex) {
    if (message.done) progress.becomeReplicate();
    else if (message.offset <= snapshot.data.length) progress.acknowledgeChunk(message.seq, message.offset);
  }
  sendAppends(state, progress);
}

/** §3.10: once the target has the whole log it can win, and may stand for election at once. */
export function handOver(state: RaftState, target: number): Request | null {
  if (state.progressOf(target)?.matchIndex !== state.log.lastIndex) return null;
  return { type: "timeoutNow", term: state.term, leader: state.me, seq: state.nextSeq() };
}
