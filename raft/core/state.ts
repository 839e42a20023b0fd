import { assert } from "../../runtime/index.js";
import { entryOf, ServerState, type CoreOptions } from "../../consensus/core/index.js";
import { RaftLog } from "./log.js";
import { FollowerProgress } from "./progress.js";
import type { Reply, Request, Snapshot } from "./messages.js";

/** The state of a Raft server: the fields of `ServerState` with a Raft log. raft/README.md maps them to Figure 2. */
export class RaftState extends ServerState<Request, Reply, FollowerProgress, RaftLog> {
  /** True if the leader requested this server's current campaign (dissertation §3.10). */
  campaignIsTransfer = false;

  constructor(options: CoreOptions) {
    const { entries } = options.stored;
    // The base class decodes the stored snapshot, and then asks for the log that follows it. Storage returns the log's
    // entries as plain "rows", which `entryOf` decodes.
    const makeLog = (snapshot: Snapshot | null): RaftLog =>
      new RaftLog(snapshot?.index, snapshot?.term, entries.map(entryOf));
    super(options, makeLog);
    assert(this.log.lastTerm <= this.term, () => `stored term ${this.term} is behind the log's ${this.log.lastTerm}`);
  }

  /**
   * A leader may not know the latest commit index until it commits an entry of its own term (§8, dissertation §6.4).
   */
  hasCommittedInTerm(): boolean {
    return this.log.termAt(this.commitIndex) === this.term;
  }

  /** Whether this leader is catching a follower up: sending a snapshot to a follower that still answers. */
  isCatchingUp(): boolean {
    return this.followers.some((follower) => follower.state === "snapshot" && this.isActive(follower));
  }

  /** After each election, nextIndex starts just past the end of the log and matchIndex at 0 (§5.3). */
  protected newProgress(id: number): FollowerProgress {
    return new FollowerProgress(id, this.log.lastIndex + 1, this.now);
  }

  nextTerm(): number {
    return this.term + 1;
  }
}
