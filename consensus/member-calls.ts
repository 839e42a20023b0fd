// The driver's side of membership changes: `members()`, `changeMembers()` and `onMembers()` of a `ReplicatedLog`. The
// core decides on a change. This file keeps the caller's promise until the change commits or leadership is lost, and
// notifies the listeners.

import { CALL_OPTIONS, checkOptions, type CallOptions, type Clock } from "../runtime/index.js";
import { isSameList, type MemberList, type MembersView, type ReplicaState } from "./core/index.js";
import { Pending } from "./pending.js";

interface ChangeInProgress {
  /** The id of the call that waits for the change. */
  readonly id: number;
  readonly next: MemberList;
  /** The term in which the change began. */
  readonly term: number;
}

/** The calls of a replicated log that read, change and follow its members. */
export class MemberCalls {
  readonly #state: ReplicaState;
  readonly #notLeader: () => Error;
  readonly #calls: Pending<void>;
  readonly #listeners = new Set<() => void>();
  #change: ChangeInProgress | null = null;
  /** The latest report from another server that proved that this server was removed (removal.ts). */
  #removalProof: { readonly list: MemberList; readonly index: number } | null = null;
  #seenMembersVersion: number;
  #publishedView: MembersView;

  constructor(state: ReplicaState, clock: Clock, notLeader: () => Error) {
    this.#state = state;
    this.#notLeader = notLeader;
    this.#calls = new Pending(clock, "change of members", { mayStillHappen: true });
    this.#seenMembersVersion = state.membersVersion;
    this.#publishedView = this.view();
  }

  view(): MembersView {
    const { commitIndex, memberHistory: history } = this.#state;
    const removal = this.#removalProof;
    return {
      latest: history.at(Infinity),
      committed: history.at(commitIndex),
      // The list by which votes are counted: `latest` in Raft, and `committed` in Paxos.
      inEffect: this.#state.members.list,
      isChanging: this.#state.isChangingMembers(),
      // Check the proof again, because a leader may have added this server back since the report.
      isRemoved: removal !== null && history.provesRemoval(removal.list, removal.index, commitIndex),
    };
  }

  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /**
   * Changes the members to `next`, and resolves once that is committed. The driver supplies the two steps that touch
   * the core. `propose` appends the change, and returns false if this server does not lead. `flush` sends it.
   */
  async change(next: MemberList, options: CallOptions, propose: () => boolean, flush: () => void): Promise<void> {
    checkOptions("changeMembers", options, CALL_OPTIONS);
    const { id, promise } = this.#calls.open(options);
    // The call is already rejected if, for example, its signal was aborted before it began.
    if (!this.#calls.has(id)) return promise;

    try {
      const { term } = this.#state;
      if (!propose()) throw this.#notLeader();
      const copy = { generation: next.generation, members: next.members.map((member) => ({ ...member })) };

      // The core accepts a change only if the previous one is committed. That change is still recorded here if `update`
      // has not run since its commit, so resolve its call now.
      if (this.#change !== null) this.#calls.resolve(this.#change.id, undefined);
      this.#change = { id, next: copy, term };
      flush();
    } catch (error) {
      this.#calls.reject(id, error as Error);
    }
    return promise;
  }

  /**
   * Handles another server's report that `list` is in effect at its commit index `index`. The report may prove that
   * this server was removed (removal.ts).
   */
  onMembersReport(list: MemberList, index: number): void {
    const { commitIndex, memberHistory } = this.#state;
    if (!memberHistory.provesRemoval(list, index, commitIndex)) return;
    this.#removalProof = { list, index };
    this.#notifyIfChanged();
  }

  /**
   * Settles the change in progress if it is decided, and calls the listeners if the members have changed. The driver
   * calls this whenever the core's effects have run.
   */
  update(): void {
    if (this.#change !== null) this.#settleIfDecided(this.#change);
    if (this.#seenMembersVersion === this.#state.membersVersion) return;
    this.#seenMembersVersion = this.#state.membersVersion;
    this.#notifyIfChanged();
  }

  /** Resolves the call if its change is committed, and rejects it if this server no longer leads in the same term. */
  #settleIfDecided({ id, next, term }: ChangeInProgress): void {
    const state = this.#state;
    if (isSameList(state.memberHistory.at(state.commitIndex), next)) {
      this.#calls.resolve(id, undefined);
    } else if (state.isLeader() && state.term === term) {
      return;
    } else {
      this.#calls.reject(id, this.#notLeader());
    }
    this.#change = null;
  }

  #notifyIfChanged(): void {
    const before = this.#publishedView;
    const now = this.view();
    this.#publishedView = now;

    const hasSameLists = isSameList(before.latest, now.latest) && isSameList(before.committed, now.committed);
    if (hasSameLists && before.isChanging === now.isChanging && before.isRemoved === now.isRemoved) return;
    for (const listener of [...this.#listeners]) listener();
  }

  close(): void {
    this.#change = null;
    this.#calls.rejectAll(this.#notLeader);
    this.#listeners.clear();
  }
}
