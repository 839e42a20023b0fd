import { assert } from "../../runtime/index.js";
import { ServerState, Window, type CoreOptions, type Entry, type Snapshot } from "../../consensus/core/index.js";
import type { Row } from "../../storage/index.js";
import { AcceptorProgress } from "./acceptor-progress.js";
import { nextBallot, proposerOf } from "./ballots.js";
import { Instances } from "./instances.js";
import { rowsOf, votesIn } from "./rows.js";
import type { InstanceVote, Reply, Request, Vote } from "./messages.js";

/** So many election timeouts a campaign lasts at most. */
export const MAX_PATIENCE = 32;

/**
 * The state of a server that is acceptor, learner and, at times, proposer. One ballot serves all instances. In the words of
 * "Paxos Made Simple", and of the state that all engines share:
 *
 *     the highest ballot promised (last_rnd)     term
 *     votes by instance (vrnd, vval)             log
 *     promises for the own ballot (phase 1)      votes
 *     votes for the own ballot (phase 2)         acks, and durableIndex for this server's own
 */
export class PaxosState extends ServerState<Request, Reply, AcceptorProgress, Instances> {
  // Learners: the server that reported `knownCommit`.
  learnFrom: number | null = null;
  /** One for values, or several for chunks of a snapshot; and whom the last one went to. */
  readonly questions = new Window();
  learnAsked: number | null = null;
  /** Questions in a row that brought nothing. */
  learnFailures = 0;
  /** Of the next question: see `Learn`. */
  learnScale = 1;
  /** By learner: the snapshot of which it has a part, and when it last asked. There may be a newer one by now. */
  readonly served = new Map<number, { readonly snapshot: Snapshot; readonly at: number }>();

  // Proposers in phase 1.
  /** For each instance the vote of the highest ballot that the promises told of. */
  readonly adopted = new Map<number, Vote>();
  /** From which instance on the acceptor's votes are still to come. */
  readonly missingFrom = new Map<number, number>();
  /** Ballots in a row for which a majority was willing and not heard in time: the votes that it tells of may be large. */
  unheardBallots = 0;
  /** When it last began phase 1. */
  preparedAt = -Infinity;
  /** The ballot whose leader wishes this server to take over; 0: none. */
  handover = 0;

  // Leaders, in phase 2.
  /** By instance, for those not known to be chosen: which other servers have voted in this ballot, a bit each. */
  readonly acks = new Map<number, number>();
  /** Up to here instances were chosen under earlier leaders: the learner brings their values. */
  chosenBefore = 0;
  /** What phase 1 found reaches up to here. */
  recoveredTo = 0;

  /** The commit index that the last write brought along. */
  #storedCommit = 0;

  constructor(options: CoreOptions) {
    const { head, rows } = options.stored;
    super(options, (snapshot, promised) => {
      const log = new Instances(snapshot?.index ?? 0, snapshot?.term ?? 0, promised);
      for (const vote of votesIn(log.lastIncludedIndex + 1, rows)) {
        assert(vote.ballot <= promised, () => `stored promise ${promised} is behind a vote in ballot ${vote.ballot}`);
        log.set(vote);
      }
      return log;
    });
    const chosen = (head?.[2] as number | undefined) ?? 0;
    for (let instance = this.commitIndex + 1; instance <= chosen; instance++) this.log.entryAt(instance);
    if (chosen > this.commitIndex) this.commitIndex = chosen;
  }

  /**
   * A promise that tells of large votes may need several election timeouts. A new ballot would only ask for the same votes again.
   * `most`: so many timeouts are waited for.
   */
  waitForPromises(most: number): void {
    this.resetElectionTimer();
    this.electionDeadline += (Math.min(2 ** this.unheardBallots, most) - 1) * this.config.electionTimeoutMaxMs;
  }

  /** What phase 1 found may have been chosen and acknowledged under an earlier leader. */
  isSettled(): boolean {
    return this.commitIndex >= this.recoveredTo;
  }

  isCatchingUp(): boolean {
    const isRecent = ({ at }: { readonly at: number }): boolean => this.now - at < this.config.electionTimeoutMaxMs;
    return [...this.served.values()].some(isRecent);
  }

  protected newProgress(id: number): AcceptorProgress {
    return new AcceptorProgress(
      id,
      this.members.bitOf(id),
      Math.max(this.chosenBefore, this.commitIndex) + 1,
      this.now,
    );
  }

  /** Their bits are others now. They vote in a ballot again when they are asked again. */
  protected override meetFollowers(): void {
    this.acks.clear();
    super.meetFollowers();
  }

  /** The lowest ballot of this server's own above all that it has seen. */
  nextTerm(): number {
    return nextBallot(this.term, this.me);
  }

  /** A ballot belongs to one proposer: to promise it is to vote for that server. */
  override setTerm(ballot: number): void {
    super.setTerm(ballot, proposerOf(ballot));
  }

  override becomeFollower(ballot: number, leader: number | null): void {
    if (this.role !== "follower") {
      this.acks.clear();
      this.adopted.clear();
    }
    super.becomeFollower(ballot, leader);
  }

  override advanceCommit(index: number): void {
    assert(index > this.commitIndex, () => `commit going back from ${this.commitIndex} to ${index}`);
    super.advanceCommit(index);
    this.learnFailures = 0;
    if (this.incomingSnapshot !== null && this.incomingSnapshot.index <= index) this.incomingSnapshot = null;
  }

  persistVotes(votes: readonly InstanceVote[]): void {
    const [first] = votes;
    if (first === undefined) return;
    this.persist(null, false, 0, first.instance, rowsOf(votes));
    const entries: (Entry | undefined)[] = [];
    for (const { entry, instance } of votes) entries[instance - first.instance] = entry;
    this.logChanged(first.instance, entries);
  }

  /**
   * Also up to where the values are those that were chosen: a server that starts again need not learn them again. The news
   * comes along with other writes, for the values are in earlier ones.
   */
  protected override head(isChanged: boolean): Row | null {
    if (!isChanged && this.commitIndex === this.#storedCommit) return null;
    this.#storedCommit = this.commitIndex;
    return [this.term, this.votedFor, this.commitIndex];
  }
}
