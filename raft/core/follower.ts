// Log replication on a follower (§5.3, §7).
//
// A follower takes entries only if its log matches the leader's just before them. By induction, two logs that share an
// entry's index and term are then equal up to it: the Log Matching Property. It acknowledges only what is durable,
// because the leader counts that reply toward a commit.
//
// Example: the log has the terms 1 1 2 2, and the leader sends an entry of term 3 after index 2 of term 1. That
// matches, and index 3 conflicts, so the log becomes 1 1 3. The dropped entries cannot have been committed, or this
// leader would have them (§5.4).
//
// A handler's `requestId` identifies the incoming RPC. The reply goes to `handleAppendEntriesReply` in leader.ts.

import { RefusedMessageError } from "../../consensus/core/index.js";
import type { RaftLog } from "./log.js";
import type { RaftState } from "./state.js";
import type { AppendEntries, AppendEntriesReply, Entry, InstallSnapshot, Snapshot } from "./messages.js";

/**
 * The AppendEntries receiver, with the steps of Figure 2. A rejection carries a hint for skipping whole terms (§5.3).
 */
export function handleAppendEntries(state: RaftState, requestId: number, message: AppendEntries): void {
  const { log } = state;
  const { prevLogIndex, prevLogTerm } = message;

  // Step 1: reject a stale term. Otherwise the sender is the leader: become its follower and reset the election timer.
  const isCurrent = state.followLeader(message.term, message.leader);
  if (!isCurrent) return replyMismatch(state, requestId, message, /* hintIndex */ 0, /* hintTerm */ 0);
  // Unlike commitIndex, `knownCommit` may be beyond the end of this log. Raft uses it only to report this server's lag.
  state.knownCommit = Math.max(state.knownCommit, message.leaderCommit);

  // Step 2: reject if the log has no entry at prevLogIndex with prevLogTerm. An index inside the snapshot needs no
  // check: those entries are committed, and the leader has every committed entry (§5.4.3), so they match.
  if (prevLogIndex >= log.lastIncludedIndex && log.termAt(prevLogIndex) !== prevLogTerm) {
    const hintIndex = log.lastIndexWithTermAtMost(Math.min(prevLogIndex, log.lastIndex), prevLogTerm);
    return replyMismatch(state, requestId, message, hintIndex, log.termAt(hintIndex) as number);
  }

  // Figure 2's "index of last new entry": the logs will match up to here. They always match up to the snapshot's end.
  const lastNew = Math.max(prevLogIndex + message.entries.length, log.lastIncludedIndex);

  // Steps 3 and 4: delete conflicting entries, and append the new ones.
  storeEntries(state, prevLogIndex, message.entries);

  // Step 5: follow leaderCommit, but only up to the last new entry. Later ones may come from another leader.
  state.advanceCommit(Math.min(message.leaderCommit, lastNew));

  replyMatch(state, requestId, message, lastNew);
}

/**
 * Accepts an AppendEntries. The reply normally waits until all of this server's writes are durable. A heartbeat's reply
 * skips that wait if the index that it acknowledges is durable already, so that a busy disk does not look like a dead
 * server.
 */
function replyMatch(state: RaftState, requestId: number, message: AppendEntries, lastNew: number): void {
  const isHeartbeat = message.entries.length === 0;

  // A heartbeat's `lastNew` is above its prevLogIndex only if the snapshot reaches further. If that snapshot is still
  // being written, acknowledge just prevLogIndex, so that the reply need not wait for the snapshot.
  const isLastNewDurable = lastNew <= state.durableIndex;
  const index = isHeartbeat && !isLastNewDurable ? message.prevLogIndex : lastNew;
  const reply: AppendEntriesReply = {
    type: "appendEntriesReply",
    term: state.term,
    seq: message.seq,
    readContext: message.readContext,
    success: true,
    index,
    hintIndex: 0,
    hintTerm: 0,
  };

  if (isHeartbeat && index <= state.durableIndex) {
    state.replyAfterHardState(requestId, reply);
  } else {
    state.reply(requestId, reply);
  }
}

/** Rejects an AppendEntries. The hint is this log's last entry that could match, or 0 and 0 if the term was stale. */
function replyMismatch(
  state: RaftState,
  requestId: number,
  message: AppendEntries,
  hintIndex: number,
  hintTerm: number,
): void {
  state.reply(requestId, {
    type: "appendEntriesReply",
    term: state.term,
    seq: message.seq,
    // A log mismatch still confirms the sender's leadership for reads. A rejection of a stale term does not.
    readContext: message.term === state.term ? message.readContext : 0,
    success: false,
    index: message.prevLogIndex,
    hintIndex,
    hintTerm,
  });
}

/**
 * Steps 3 and 4 of AppendEntries: skips matching entries, truncates at the first conflict, and appends the rest. A
 * message that merely ends early truncates nothing, because it may be a delayed one.
 */
function storeEntries(state: RaftState, prevLogIndex: number, entries: readonly Entry[]): void {
  const { log } = state;

  const skip = countEntriesAlreadyStored(log, prevLogIndex, entries);
  if (skip === entries.length) return;

  const firstIndex = prevLogIndex + 1 + skip;
  // Entries that overlap the snapshot were skipped unchecked, so verify that terms do not decrease.
  if ((entries[skip] as Entry).term < (log.termAt(firstIndex - 1) as number)) {
    throw new RefusedMessageError(`entry ${firstIndex} has a lower term than the entry before it`);
  }

  const truncates = firstIndex <= log.lastIndex;
  if (truncates) {
    if (firstIndex <= state.commitIndex) {
      throw new RefusedMessageError(
        `entry ${firstIndex} conflicts with a committed entry (commit index ${state.commitIndex})`,
      );
    }
    log.truncateFrom(firstIndex);
  }

  const fresh = skip === 0 ? entries : entries.slice(skip);
  log.append(fresh);
  state.persistEntries(firstIndex, fresh, truncates);
}

/** Returns how many of the leading `entries` this server already has, in its snapshot or its log. */
function countEntriesAlreadyStored(log: RaftLog, prevLogIndex: number, entries: readonly Entry[]): number {
  let count = 0;
  for (const entry of entries) {
    const index = prevLogIndex + 1 + count;
    const isStored = index <= log.lastIncludedIndex || log.termAt(index) === entry.term;
    if (!isStored) break;
    count++;
  }
  return count;
}

/**
 * The InstallSnapshot receiver (Figure 13). It acknowledges, but ignores, a snapshot that is not beyond the commit
 * index.
 */
export function handleInstallSnapshot(state: RaftState, requestId: number, message: InstallSnapshot): void {
  const { lastIncludedIndex } = message;
  if (!state.followLeader(message.term, message.leader)) {
    return replySnapshot(state, requestId, message, /* offset */ 0, /* done */ false);
  }

  state.knownCommit = Math.max(state.knownCommit, lastIncludedIndex);
  if (lastIncludedIndex <= state.commitIndex) {
    state.incomingSnapshot = null;
    return replySnapshot(state, requestId, message, /* offset */ 0, /* done */ true);
  }

  const { offset, data, size, term } = message;
  // Steps 2 to 4: find or create the buffer of this snapshot, store the chunk, and wait for more. Each term has its own
  // buffer, so chunks from two leaders are never mixed.
  const incoming = state.incomingFrom(term, lastIncludedIndex, size);
  state.addChunk(incoming, offset, data);
  // A large snapshot goes to disk chunk by chunk, and is complete only when those writes are durable.
  if (!incoming.isComplete(state.durableWrite)) {
    return replySnapshot(state, requestId, message, incoming.received, /* done */ false);
  }

  // `whole` is null if the snapshot's checksum is wrong.
  const whole = state.takeIncoming(message.leader, message.checksum);
  // Offset 0 makes the leader begin again, as it does after a restart of this server.
  if (whole === null) return replySnapshot(state, requestId, message, /* offset */ 0, /* done */ false);

  install(state, snapshotFrom(message, whole));
  replySnapshot(state, requestId, message, incoming.received, /* done */ true);
}

/** Combines the snapshot's reassembled bytes with its description, which every chunk carries. */
function snapshotFrom(message: InstallSnapshot, data: Snapshot["data"]): Snapshot {
  const { lastIncludedIndex, lastIncludedTerm, members, memberList } = message;
  const snapshot = { index: lastIncludedIndex, term: lastIncludedTerm, data, members };
  // `members` has only the voters' ids. After a membership change, `memberList` adds the learners and the addresses.
  return memberList ? { ...snapshot, memberList } : snapshot;
}

function install(state: RaftState, snapshot: Snapshot): void {
  const { log } = state;
  // Figure 13, steps 6 and 7: keep the entries after the snapshot if the log matches its last entry, else discard the
  // log.
  const extendsSnapshot = log.termAt(snapshot.index) === snapshot.term;
  if (extendsSnapshot) {
    log.compactTo(snapshot.index);
  } else {
    log.reset(snapshot.index, snapshot.term);
  }

  // If the log was kept, storage treats the snapshot like one that this server took itself. If it was discarded, the
  // snapshot is the only copy of its entries (`isInstalled`), and the stored entries after it must go (`truncates`).
  const replacesLog = !extendsSnapshot;
  state.persistSnapshot(snapshot, /* isInstalled */ replacesLog, /* truncates */ replacesLog);
  state.effects.push({ type: "restore", after: state.lastWrite, snapshot });
  state.advanceCommit(snapshot.index);
}

/** Replies to InstallSnapshot. `offset` is the first byte that is still needed, and `done` means that none is. */
function replySnapshot(
  state: RaftState,
  requestId: number,
  message: InstallSnapshot,
  offset: number,
  done: boolean,
): void {
  state.reply(requestId, {
    type: "installSnapshotReply",
    term: state.term,
    seq: message.seq,
    lastIncludedIndex: message.lastIncludedIndex,
    offset,
    done,
  });
}
