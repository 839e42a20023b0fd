import { Window } from "./window.js";

export type Duty = "reads" | "everything";

/**
 * A leader's view of one other server: how far its log has come, whether it answers, and how much is on its way to it.
 * Each engine adds how it continues from there.
 */
export abstract class Progress extends Window {
  readonly id: number;
  /**
   * - probe: the leader does not know where to continue, or has had no answer for a while; one message at a time.
   * - replicate: messages are sent ahead of their answers, within the limits of the window.
   * - snapshot: the entries it needs are gone; it gets the leader's snapshot, in chunks.
   */
  abstract readonly state: "probe" | "replicate" | "snapshot";
  /** It stores everything up to here. Falls only where it turns out to have lost data. */
  matchIndex = 0;
  /** Requests beyond this one were sent after it had acknowledged `matchIndex`. */
  matchSeq = 0;
  /** The next entry to send. */
  nextIndex: number;
  /** When its last answer came. Check-quorum counts on it (dissertation §6.2). */
  lastAnswerAt: number;
  /** The newest read round that it has confirmed. */
  readContext = 0;
  /** Requests without an answer since its last answer. After the first, repeats wait for the heartbeat: no storms. */
  failures = 0;
  /** One of the requests in flight will never be answered. */
  hasLost = false;
  /** The others are enough for now, so it is left out of read rounds, or gets its entries later too: see rest.ts. */
  restsFrom: Duty | null = null;
  /** The shortest time that it has taken to acknowledge entries. */
  quickestMs = Infinity;

  constructor(id: number, nextIndex: number, now: number) {
    super();
    this.id = id;
    this.nextIndex = nextIndex;
    this.lastAnswerAt = now;
  }

  /** Whether it has acknowledged anything to this leader. */
  get hasStored(): boolean {
    return this.matchIndex > 0;
  }

  protected override get isOpen(): boolean {
    return this.state === "replicate" || (this.state === "snapshot" && super.isOpen);
  }

  /** Gives up on everything unanswered and continues behind what is known to have arrived. Late answers still count. */
  abstract retreat(): void;

  protected override removeAll(): void {
    super.removeAll();
    this.hasLost = false;
  }
}
