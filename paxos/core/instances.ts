// The in-memory log of a Multi-Paxos server. An instance is one position in the log, whose value is decided by its own
// run of Paxos. Unlike in Raft, a server may vote in an instance while it lacks earlier ones.

import { assert, ChunkedArray } from "../../runtime/index.js";
import { lengthOf, pagedOut, type Entry, type EntryType, type ServerLog } from "../../consensus/core/index.js";
import type { InstanceVote, Vote } from "./messages.js";

/** The approximate bytes that a vote adds to a message, apart from its value. */
export const VOTE_OVERHEAD_BYTES = 16;

/** An acceptor's log: its votes by instance, starting after the snapshot. It may have holes. */
export class Instances implements ServerLog {
  readonly #votes: ChunkedArray<InstanceVote>;
  #lastIncludedTerm: number;
  #lastIncludedBallot: number;
  #lastIndex: number;
  /** The last result of `wholeTo`, from which its next search continues. */
  #wholeTo = 0;

  constructor(lastIncludedIndex: number, lastIncludedTerm: number, lastIncludedBallot: number) {
    this.#votes = new ChunkedArray(lastIncludedIndex);
    this.#lastIncludedTerm = lastIncludedTerm;
    this.#lastIncludedBallot = lastIncludedBallot;
    this.#lastIndex = lastIncludedIndex;
  }

  /** The last instance in the snapshot. All instances up to it are chosen. */
  get lastIncludedIndex(): number {
    return this.#votes.base;
  }

  get lastIncludedTerm(): number {
    return this.#lastIncludedTerm;
  }

  /** The highest ballot of the votes that went into the snapshot. */
  get lastIncludedBallot(): number {
    return this.#lastIncludedBallot;
  }

  /** The highest instance that this server knows to be in use. */
  get lastIndex(): number {
    return this.#lastIndex;
  }

  /** The highest instance up to which the log has no holes. */
  get wholeTo(): number {
    let index = Math.max(this.#wholeTo, this.lastIncludedIndex);
    while (this.#votes.at(index + 1) !== undefined) index++;
    this.#wholeTo = index;
    return index;
  }

  get lastTerm(): number {
    return this.voteAt(this.#lastIndex)?.entry.term ?? this.#lastIncludedTerm;
  }

  /**
   * Returns the ballot in which the value of `instance` was first proposed. The instance must have a vote or be the
   * snapshot's last instance.
   */
  termAt(instance: number): number {
    return instance === this.lastIncludedIndex ? this.#lastIncludedTerm : this.entryAt(instance).term;
  }

  voteAt(instance: number): Vote | undefined {
    return this.#votes.at(instance);
  }

  typeAt(instance: number): EntryType | undefined {
    return this.voteAt(instance)?.entry.type;
  }

  sizeAt(instance: number): number {
    const vote = this.voteAt(instance);
    return vote === undefined ? 0 : lengthOf(vote.entry);
  }

  /** @internal */
  pageOut(instance: number): void {
    const { ballot, entry } = this.#votes.at(instance) as InstanceVote;
    this.#votes.set(instance, { instance, ballot, entry: pagedOut(entry) });
  }

  entryAt(instance: number): Entry {
    const vote = this.voteAt(instance);
    assert(vote !== undefined, () => `no value in instance ${instance}`);
    return vote.entry;
  }

  /** Records a vote. Its ballot must be higher than that of any earlier vote in the same instance. */
  set(vote: InstanceVote): void {
    const { ballot, instance } = vote;
    const before = this.#votes.at(instance);
    assert(before === undefined || before.ballot < ballot, () => `a second vote in instance ${instance}`);
    this.#votes.set(instance, vote);
    this.extendTo(instance);
  }

  /** Records that the instances up to `instance` are in use, even if this server has no votes for them. */
  extendTo(instance: number): void {
    if (instance > this.#lastIndex) this.#lastIndex = instance;
  }

  /** Drops the votes up to `instance`, which a snapshot covers. `ballot` is the highest ballot in that snapshot. */
  compactTo(instance: number, term: number, ballot: number): void {
    this.#votes.drop(instance);
    this.#lastIncludedTerm = term;
    this.#lastIncludedBallot = Math.max(this.#lastIncludedBallot, ballot);
    this.extendTo(instance);
  }

  /**
   * Returns the votes in instances `from` to `to`, in order, up to about `maxBytes` but at least one if there is any.
   */
  votesFrom(from: number, to: number, maxBytes: number): InstanceVote[] {
    const votes: InstanceVote[] = [];
    let bytes = 0;
    for (let instance = Math.max(from, this.lastIncludedIndex + 1); instance <= to; instance++) {
      const vote = this.#votes.at(instance);
      if (vote === undefined) continue;
      bytes += lengthOf(vote.entry) + VOTE_OVERHEAD_BYTES;
      if (bytes > maxBytes && votes.length > 0) break;
      votes.push(vote);
    }
    return votes;
  }
}
