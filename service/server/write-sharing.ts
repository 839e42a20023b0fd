// Tells a client that other clients are writing too.
//
// A client that believes itself the only writer sends ever larger requests, for throughput
// (service/client/request-size.ts). But the writes of other clients would wait behind those requests, and a client
// cannot see the clients of other processes. So the leader marks its reply, and the client's next request does not
// grow.

import type { Clock } from "../../runtime/index.js";
import { sizeOf } from "../../storage/contract.js";
import { OkReplyAt, OTHERS_WRITE, Status, type Reply } from "../messages.js";

/** A session counts as writing for this long after its last write. */
const RECENT_MS = 1000;
/**
 * A client lets its next request grow only after one of more than 16 KiB, so other replies need no mark. But `sizeOf`
 * counts a text's characters, and each may take three bytes.
 */
const GROWING_SIZE = (16 << 10) / 3;

export class WriterTracker {
  readonly #clock: Clock;
  /** The session of the latest write, and the time of that write. */
  #lastSession = 0;
  #lastAtMs = -Infinity;
  /** The time of the latest write of any other session than `#lastSession`. */
  #otherAtMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records that a write request of this session is being proposed. */
  onWrite(session: number): void {
    if (session !== this.#lastSession) this.#otherAtMs = this.#lastAtMs;
    this.#lastSession = session;
    this.#lastAtMs = this.#clock.now();
  }

  /** Marks the successful reply to a large request with `OTHERS_WRITE`, if another session has written recently. */
  withOthersWriteHint(reply: Reply, session: number, commands: readonly unknown[]): Reply {
    if (reply[0] !== Status.ok) return reply;

    const otherAtMs = session === this.#lastSession ? this.#otherAtMs : this.#lastAtMs;
    if (this.#clock.now() - otherAtMs >= RECENT_MS || sizeOf(commands) <= GROWING_SIZE) return reply;
    return [reply[0], reply[OkReplyAt.server], reply[OkReplyAt.answers], OTHERS_WRITE];
  }
}
