import { Progress } from "../../consensus/core/index.js";

/**
 * The leader's replication progress for one acceptor. `PaxosState.acks` records the instances in which it has voted.
 */
export class AcceptorProgress extends Progress {
  /** The bit that represents this acceptor in `acks`. */
  readonly bit: number;
  /** Whether the acceptor has durably learned that the member list under which this leader was elected is chosen. */
  knowsMembers = false;
  /** The last instance that the leader did not send because it was already chosen. The acceptor has to fetch it. */
  skippedTo = 0;
  #hasVoted = false;

  constructor(id: number, bit: number, nextIndex: number, now: number) {
    super(id, nextIndex, now);
    this.bit = bit;
  }

  get state(): "probe" | "replicate" {
    return this.failures > 0 ? "probe" : "replicate";
  }

  /** A vote counts although the acceptor may lack earlier instances. */
  override get hasStored(): boolean {
    return this.#hasVoted || super.hasStored;
  }

  answered(seq: number): void {
    const at = [...this.inflight].findIndex((request) => request.seq === seq);
    if (at >= 0) this.remove(at);
  }

  /** Records votes for this leader in instances `first` to `last`. `seq` is the number of the latest request sent. */
  voted(first: number, last: number, seq: number): void {
    this.#hasVoted = true;
    // Votes advance `matchIndex` only if they leave no gap. A leader proposes only after the entry that set its
    // members, so `matchIndex` passes that entry only once the acceptor has learned that it is chosen.
    if (first <= this.matchIndex + 1) this.learned(last, seq);
  }

  /** Records that the acceptor has the chosen value of every instance up to `index`. */
  learned(index: number, seq: number): void {
    if (index <= this.matchIndex) return;
    this.matchIndex = index;
    this.matchSeq = seq;
  }

  retreat(): void {
    for (const { firstIndex } of this.inflight) if (firstIndex < this.nextIndex) this.nextIndex = firstIndex;
    this.removeAll();
  }
}
