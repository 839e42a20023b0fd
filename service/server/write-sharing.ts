// A client that writes alone lets its requests grow (service/client/send-window.ts). It cannot see the clients of other
// processes, whose writes would wait behind those requests, so the leader tells it about them.

import type { Clock } from "../../runtime/index.js";
import { sizeOf } from "../../storage/index.js";
import { OkReplyAt, OTHERS_WRITE, Status, type Reply } from "../messages.js";

/** After a write of one session has followed that of another, the leader counts as shared for this long. */
const SHARED_MS = 1000;
/** A client lets its next request grow only after one that was larger than this, so other replies need no mark. */
const GROWING_BYTES = 16 << 10;

export class WriteSharing {
  readonly #clock: Clock;
  #lastSession: number | undefined;
  #sessionChangedAtMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records that a write request of this session is being proposed. */
  onWrite(session: number): void {
    if (this.#lastSession !== undefined && session !== this.#lastSession) this.#sessionChangedAtMs = this.#clock.now();
    this.#lastSession = session;
  }

  /** Marks the successful reply to a large request with `OTHERS_WRITE`, if several sessions have written recently. */
  mark(reply: Reply, commands: readonly unknown[]): Reply {
    if (reply[0] !== Status.ok) return reply;

    const isShared = this.#clock.now() - this.#sessionChangedAtMs < SHARED_MS;
    if (!isShared || sizeOf(commands) <= GROWING_BYTES) return reply;
    return [reply[0], reply[OkReplyAt.server], reply[OkReplyAt.answers], OTHERS_WRITE];
  }
}
