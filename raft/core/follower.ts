import { SnapshotBlob } from "../../runtime/index.js";
import { RefusedMessageError } from "../../consensus/core/index.js";
import type { RaftState } from "./state.js";
import type { AppendEntries, AppendEntriesReply, Entry, InstallSnapshot, Snapshot, TimeoutNow } from "./messages.js";

export function handleAppendEntries(state: RaftState, request: number, message: AppendEntries): void {
  const { log } = state;
  const isCurrent = state.followLeader(message.term, message.leader);
  const { prevLogIndex, prevLogTerm } = message;
  if (!isCurrent) return replyMismatch(state, request, message, 0, 0);
  state.knownCommit = Math.max(state.knownCommit, message.leaderCommit);
  if (prevLogIndex >= log.lastIncludedIndex && log.termAt(prevLogIndex) !== prevLogTerm) {
    const hintIndex = log.lastIndexWithTermAtMost(Math.min(prevLogIndex, log.lastIndex), prevLogTerm);
    return replyMismatch(state, request, message, hintIndex, log.termAt(hintIndex) as number);
  }
  // The prefix up to our snapshot is committed, and the leader has every committed entry (§5.4.3): it matches.
  const lastNew = Math.max(prevLogIndex + message.entries.length, log.lastIncludedIndex);
  storeEntries(state, prevLogIndex, message.entries);
  // Only up to the last entry that this message vouches for: what lies beyond may be another leader's.
  state.advanceCommit(Math.min(message.leaderCommit, lastNew));
  // Where a snapshot is on its way to the disk, the point up to which the leader knows of may be there all the same.
  const index = lastNew > state.durableIndex && message.entries.length === 0 ? prevLogIndex : lastNew;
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
  if (message.entries.length === 0 && index <= state.durableIndex) state.replyToHeartbeat(request, reply);
  else state.reply(request, reply);
}

function replyMismatch(
  state: RaftState,
  request: number,
  message: AppendEntries,
  hintIndex: number,
  hintTerm: number,
): void {
  state.reply(request, {
    type: "appendEntriesReply",
    term: state.term,
    seq: message.seq,
    // A mismatch still confirms that its sender leads; an answer from a later term confirms nothing.
    readContext: message.term === state.term ? message.readContext : 0,
    success: false,
    index: message.prevLogIndex,
    hintIndex,
    hintTerm,
  });
}

/**
 * §5.3: what is there already stays; from the first entry that differs, ours go. Never cut off because a message ends
 * early: it may be an old one.
 */
function storeEntries(state: RaftState, prevLogIndex: number, entries: readonly Entry[]): void {
  const { log } = state;
  let skip = Math.min(entries.length, Math.max(0, log.lastIncludedIndex - prevLogIndex));
  while (skip < entries.length && log.termAt(prevLogIndex + 1 + skip) === (entries[skip] as Entry).term) skip++;
  if (skip === entries.length) return;
  const firstIndex = prevLogIndex + 1 + skip;
  // Where the message reaches back into our snapshot, its entries were not compared with what is in there.
  if ((entries[skip] as Entry).term < (log.termAt(firstIndex - 1) as number)) {
    throw new RefusedMessageError(`entry ${firstIndex} has a term before that of the entry in front of it`);
  }
  const isCut = firstIndex <= log.lastIndex;
  if (isCut) {
    if (firstIndex <= state.commitIndex) {
      throw new RefusedMessageError(
        `entry ${firstIndex} differs from the one committed here (commit ${state.commitIndex})`,
      );
    }
    log.truncateFrom(firstIndex);
  }
  const fresh = skip === 0 ? entries : entries.slice(skip);
  log.append(fresh);
  state.persistEntries(firstIndex, fresh, isCut);
}

/** Figure 13, follower's side. Never goes back: a snapshot of what is committed here already is not needed. */
export function handleInstallSnapshot(state: RaftState, request: number, message: InstallSnapshot): void {
  const { lastIncludedIndex } = message;
  if (!state.followLeader(message.term, message.leader)) return replySnapshot(state, request, message, 0, false);
  state.knownCommit = Math.max(state.knownCommit, lastIncludedIndex);
  if (lastIncludedIndex <= state.commitIndex) {
    state.incomingSnapshot = null;
    return replySnapshot(state, request, message, 0, true);
  }
  const { lastIncludedTerm, members, offset, data, size, term } = message;
  // Chunks of two leaders are never mixed.
  const incoming = state.incomingFrom(term, lastIncludedIndex, size);
  incoming.add(offset, data, state.config.maxInflightBytes);
  const { isWhole, parts, received } = incoming;
  if (isWhole) {
    state.incomingSnapshot = null;
    install(state, { index: lastIncludedIndex, term: lastIncludedTerm, data: new SnapshotBlob(parts), members });
  }
  replySnapshot(state, request, message, received, isWhole);
}

function install(state: RaftState, snapshot: Snapshot): void {
  const { log } = state;
  // §7: if the log goes on beyond the snapshot with the same history, the rest stays; otherwise all of it goes.
  const extendsSnapshot = log.termAt(snapshot.index) === snapshot.term;
  if (extendsSnapshot) log.compactTo(snapshot.index);
  else log.reset(snapshot.index, snapshot.term);
  state.persistSnapshot(snapshot, !extendsSnapshot, !extendsSnapshot);
  state.effects.push({ type: "restore", after: state.lastWrite, snapshot });
  state.advanceCommit(snapshot.index);
}

function replySnapshot(
  state: RaftState,
  request: number,
  message: InstallSnapshot,
  offset: number,
  done: boolean,
): void {
  state.reply(request, {
    type: "installSnapshotReply",
    term: state.term,
    seq: message.seq,
    lastIncludedIndex: message.lastIncludedIndex,
    offset,
    done,
  });
}

/** The leader asks this server to take over: it stands for election at once (dissertation §3.10). */
export function handleTimeoutNow(state: RaftState, request: number, message: TimeoutNow): void {
  const isCurrent = state.followLeader(message.term, message.leader);
  state.reply(request, { type: "timeoutNowReply", term: state.term });
  if (!isCurrent) return;
  state.campaign();
  state.campaignIsTransfer = true;
}
