/**
 * Deprecated member names of `ServerState`, which programs that observe a server reach through `RaftState` and
 * `PaxosState`. `A` is the type of the engine's replies, and `P` of a follower's progress.
 */
export abstract class DeprecatedStateNames<A, P> {
  // These are the current names, which `ServerState` implements. The deprecated names below forward to them.
  abstract nextBatchAt: number;
  abstract voteRetryAt: number;
  abstract voteBackoffMs: number;
  abstract votersToRequest: Set<number>;
  abstract hasCommittedInTerm(): boolean;
  abstract startElection(role: "precandidate" | "candidate"): void;
  abstract becomeCandidate(): void;
  abstract becomeLeader(): void;
  abstract isCampaigning(term: number, preVote: boolean): boolean;
  abstract acceptReply(from: number, term: number, seq: number): P | undefined;
  abstract detectDataLoss(progress: P, seq: number): boolean;
  abstract replyAfterHardState(request: number, message: A): void;

  // This field has no current name to forward to, so `ServerState.becomeLeader` assigns it.
  /** @deprecated Use `seqBeforeTracking` of a follower's progress. */
  seqBeforeLeading = 0;

  /** @deprecated Use `nextBatchAt`. */
  get wakeAt(): number {
    return this.nextBatchAt;
  }

  /** @deprecated Use `voteRetryAt`. */
  get askAgainAt(): number {
    return this.voteRetryAt;
  }

  /** @deprecated Use `voteBackoffMs`. */
  get askPauseMs(): number {
    return this.voteBackoffMs;
  }

  /** @deprecated Use `votersToRequest`. */
  get unasked(): Set<number> {
    return this.votersToRequest;
  }

  /** @deprecated Use `hasCommittedInTerm`. */
  isSettled(): boolean {
    return this.hasCommittedInTerm();
  }

  /** @deprecated Use `startElection`. */
  askForVotes(role: "precandidate" | "candidate"): void {
    this.startElection(role);
  }

  /** @deprecated Use `becomeCandidate`. */
  campaign(): void {
    this.becomeCandidate();
  }

  /** @deprecated Use `becomeLeader`. */
  lead(): void {
    this.becomeLeader();
  }

  /** @deprecated Use `isCampaigning`. */
  isAsking(term: number, preVote: boolean): boolean {
    return this.isCampaigning(term, preVote);
  }

  /** @deprecated Use `acceptReply`. */
  acceptAnswer(from: number, term: number, seq: number): P | undefined {
    return this.acceptReply(from, term, seq);
  }

  /** @deprecated Use `replyAfterHardState`. */
  replyToHeartbeat(request: number, message: A): void {
    this.replyAfterHardState(request, message);
  }

  /** @deprecated Use `detectDataLoss`. */
  noteAmnesia(progress: P, seq: number): boolean {
    return this.detectDataLoss(progress, seq);
  }
}
