// Detects the marks of Raft, such as a split vote, in the events of one simulated run.

import { entryOf, HardStateAt, type Entry } from "../../../consensus/index.js";
import type { RaftEffect, RaftRequest, RaftState } from "../../../raft/internal.js";
import { Coverage } from "./coverage.js";
import type { ClusterEventOf } from "../observer.js";
import type { Plan } from "../plan/plan.js";

/** What coverage remembers of one server's log. */
interface Log {
  /** Whether a vote is being written to the disk. */
  voteInFlight: boolean;
  /** The term of each entry written to storage, by index. */
  terms: number[];
  /** How much of an incoming snapshot has been received. */
  received: number;
  /** The last term in which this server committed an entry as leader. */
  committedIn: number;
  commitIndex: number;
  hasLed: boolean;
}

const newLog = (): Log => ({
  voteInFlight: false,
  terms: [],
  received: 0,
  committedIn: 0,
  commitIndex: 0,
  hasLed: false,
});

/** Counts the rare states of Raft too. */
export class RaftCoverage extends Coverage {
  readonly #logs: Log[];
  /** The latest candidate of each term. */
  readonly #candidates = new Map<number, number>();

  constructor(plan: Plan) {
    super(plan);
    this.#logs = Array.from({ length: plan.servers }, newLog);
  }

  override started(event: ClusterEventOf<"started">): void {
    super.started(event);
    const { server, stored } = event;
    const log = newLog();
    log.commitIndex = stored.snapshot?.index ?? 0;
    for (const [i, row] of stored.entries.entries()) log.terms[log.commitIndex + 1 + i] = row?.[0] as number;
    this.#logs[server] = log;
  }

  override crashed(event: ClusterEventOf<"crashed">): void {
    super.crashed(event);
    if (this.#at(event.server).voteInFlight) this.mark("voteLost");
  }

  override writing(event: ClusterEventOf<"writing">): void {
    super.writing(event);
    const { hardState } = event.write;
    if (hardState !== null && hardState[HardStateAt.votedFor] !== null) this.#at(event.server).voteInFlight = true;
  }

  override durable(event: ClusterEventOf<"durable">): void {
    super.durable(event);
    if (event.write.hardState !== null) this.#at(event.server).voteInFlight = false;
  }

  stepped(event: ClusterEventOf<"stepped">): void {
    const { server, input, effects, state } = event;
    const log = this.#at(server);
    const { role, term } = this.seenOf(server);
    if (state.role !== role || state.term !== term) this.#roleMarks(log, event);
    this.markSuspicion(server, state.earlyElection !== null);
    if (input.type === "request") {
      this.#requestMarks(server, input.message, effects, state);
    } else if (input.type === "reply") {
      this.#replyMarks(event);
    } else if (input.type === "read" && state.log.termAt(state.commitIndex) !== state.term) {
      this.mark("readWaitedForNoop");
    }
    if (effects.length > 0) this.#logMarks(log, event);
  }

  #roleMarks(log: Log, { server, input, state }: ClusterEventOf<"stepped">): void {
    const { role, term } = state;
    const before = this.changeRole(server, role, term, input);
    if (role === "candidate" && term > before.term) {
      if ((this.#candidates.get(term) ?? server) !== server) this.mark("splitVote");
      this.#candidates.set(term, server);
      if (state.campaignIsTransfer) this.mark("transferCampaign");
    }
    if (role === "leader" && before.role !== "leader") {
      this.mark("electionWon");
      log.hasLed = true;
    }
    if (before.role === "leader" && role !== "leader" && term > before.term) this.mark("deposedByTerm");
    if (before.role === "precandidate" && role === "follower") this.mark("preVoteLost");
    if (before.role === "candidate" && role === "follower") {
      this.mark(term === before.term && state.leader !== null ? "candidateFollowed" : "electionLost");
    }
  }

  #requestMarks(server: number, message: RaftRequest, effects: readonly RaftEffect[], state: RaftState): void {
    if (message.type === "requestVote") return this.#voteMarks(message, effects, state);
    if (message.term < state.term) {
      this.mark("oldAppend");
    } else if (message.type === "installSnapshot") {
      this.#chunkMarks(this.#at(server), message, effects);
    } else if (message.type === "appendEntries" && message.entries.length > 0) {
      if (!effects.some((effect) => effect.type === "persist")) this.mark("repeatedAppend");
    }
  }

  #voteMarks(
    message: RaftRequest & { type: "requestVote" },
    effects: readonly RaftEffect[],
    { log, term }: RaftState,
  ): void {
    for (const effect of effects) {
      if (effect.type !== "reply" || effect.message.type !== "requestVoteReply" || effect.message.granted) continue;
      if (!log.isUpToDate(message.lastLogIndex, message.lastLogTerm)) {
        this.mark("voteRefusedLog");
      } else if (message.term > term) {
        this.mark("voteRefusedSticky");
      }
    }
  }

  #chunkMarks(log: Log, message: RaftRequest & { type: "installSnapshot" }, effects: readonly RaftEffect[]): void {
    const isInstalled = effects.some((effect) => effect.type === "restore");
    if (isInstalled) this.mark("snapshotInstalled");
    if (isInstalled && message.offset > 0) this.mark("snapshotChunked");
    if (message.offset === 0 && log.received > 0 && message.data.length < message.size) this.mark("snapshotRestart");
    log.received = isInstalled ? 0 : message.offset + message.data.length;
    for (const effect of effects) {
      if (effect.type !== "reply" || effect.message.type !== "installSnapshotReply") continue;
      if (effect.message.done && !isInstalled) this.mark("snapshotStale");
    }
  }

  #replyMarks({ server, input, state }: ClusterEventOf<"stepped">): void {
    if (input.type !== "reply") return;
    const { message } = input;
    if (message.term < state.term) this.mark("oldReply");
    if (message.type === "appendEntriesReply" && !message.success && this.seenOf(server).role === "leader") {
      this.mark("mismatch");
    }
    const progress = state.progressOf(input.from);
    if (progress === undefined || message.type !== "appendEntriesReply") return;
    if (progress.state === "replicate" && progress.inflightMessages >= state.config.maxInflightMessages) {
      this.mark("windowFull");
    }
    if (progress.state === "snapshot" && progress.matchIndex === 0 && !message.success) this.mark("behindCompaction");
  }

  #logMarks(log: Log, { input, effects, state }: ClusterEventOf<"stepped">): void {
    this.markEffects(effects, input, state.config.leaseReads);
    for (const effect of effects) {
      if (effect.type === "persist") {
        // `isInstalled` means that the snapshot came from another server.
        if (effect.snapshot !== null) this.mark(effect.isInstalled ? "snapshotReplacedLog" : "snapshotTaken");
        if (effect.firstIndex > 0) this.#truncationMarks(log, effect.firstIndex, effect.entries.map(entryOf));
      } else if (effect.type === "commit") {
        if (state.role === "leader") this.#commitMarks(log, effect.index, state);
        log.commitIndex = effect.index;
      }
    }
    if (input.type === "unanswered") this.mark("retreat");
  }

  #truncationMarks(log: Log, firstIndex: number, entries: readonly Entry[]): void {
    const { terms, hasLed } = log;
    if (firstIndex < terms.length) {
      this.mark("conflictTruncation");
      if (hasLed) this.mark("leaderLostWrites");
      if (terms[firstIndex] !== terms.at(-1)) this.mark("truncationOverTerms");
      terms.length = firstIndex;
    }
    for (let i = 0; i < entries.length; i++) terms[firstIndex + i] = (entries[i] as Entry).term;
  }

  #commitMarks(log: Log, index: number, { term, durableIndex }: RaftState): void {
    if (index > durableIndex) this.mark("commitWithoutLeaderDisk");
    if (log.committedIn === term) return;
    log.committedIn = term;
    const first = log.terms[log.commitIndex + 1];
    // If earlier terms left nothing to commit, the first newly committed entry is this term's no-op.
    if (first !== undefined && first !== term) this.mark("commitOfOldTerm");
  }

  #at(server: number): Log {
    return this.#logs[server] as Log;
  }
}
