// The leader's handler of "Register", with which a client opens the session that deduplicates its writes. Sessions are
// limited, so a client may have to queue (session-queue.ts). A small reserve beyond the limit keeps one user from
// locking out the others (session-shares.ts).

import type { Clock } from "../../../runtime/index.js";
import { EntryKind } from "../../entries.js";
import { LEAVE, OkReplyAt, Status, type Reply } from "../../messages.js";
import type { Proposer } from "../proposer.js";
import { SessionQueue } from "./session-queue.js";
import { SessionShares } from "./session-shares.js";
import type { Sessions } from "./sessions.js";

/**
 * An entry that opens a session names the limit on sessions, which every replica enforces. A session from the reserve
 * exceeds `maxSessions`, so its entry names this many times that limit. The leader alone enforces the reserve's real
 * size, which is much smaller.
 */
const RESERVE_FACTOR = 2;

interface RegistrarOptions<C, R> {
  readonly proposer: Proposer<C, R>;
  readonly state: Sessions<C, R>;
  readonly clock: Clock;
  readonly maxSessions: number;
  /** The session idle timeout, which each new client is told. */
  readonly idleMs: number;
}

/** Opens client sessions on the leader, and shares them out while more clients want one than `maxSessions` allows. */
export class Registrar<C, R> {
  readonly queue: SessionQueue;
  /** Counts each user's sessions, to decide who may use the reserve. */
  readonly shares: SessionShares;
  readonly #options: RegistrarOptions<C, R>;
  /** The registrations in progress, by token. */
  readonly #registrations = new Map<string, Promise<Reply>>();

  constructor(options: RegistrarOptions<C, R>) {
    this.#options = options;
    this.queue = new SessionQueue(options.clock);
    this.shares = new SessionShares(options.state, options.clock, options.maxSessions);
  }

  /**
   * Opens a session. If all sessions are in use, a user that has few gets one from the reserve, and other clients queue
   * in FIFO order. Retries share one registration.
   */
  register(token: string, user: string): Promise<Reply> {
    const known = this.#registrations.get(token);
    if (known !== undefined) return known;
    const registration = this.#openSession(token, user).finally(() => this.#registrations.delete(token));
    this.#registrations.set(token, registration);
    return registration;
  }

  async #openSession(token: string, user: string): Promise<Reply> {
    const { idleMs, maxSessions, proposer, state } = this.#options;
    // True once this client has been woken from the queue, so that it goes before those that still wait.
    let hasQueued = false;
    for (;;) {
      const refusal = proposer.refuseUnlessLeader();
      if (refusal !== null) return refusal;

      const isFirstInLine = hasQueued || this.queue.isEmpty;
      const getsFreeSession = isFirstInLine && state.hasRoom(maxSessions, proposer.logTime());
      if (getsFreeSession || this.shares.mayUseReserve(user)) {
        const open = (max: number): Promise<Reply> => proposer.propose([EntryKind.open, token, max], proposer.replyTo);
        const opening = getsFreeSession
          ? open(maxSessions)
          : this.shares.countWhileOpening(user, open(RESERVE_FACTOR * maxSessions));
        const reply = await opening;

        // Wake the next waiting client too, because many sessions may have become idle together.
        if (state.hasRoom(maxSessions, proposer.logTime())) this.queue.wakeNext();
        if (reply[0] === Status.ok) {
          const [status, server, [session]] = reply;
          this.shares.note(session as number, token, user);
          return [status, server, [session, idleMs, /* mayPipeline */ true]];
        }
        // Here the status "expired" means that the entry found no room (see `Proposer.replyTo`). Another client took
        // the free session first, so queue again.
        if (reply[0] !== Status.expired) return reply;
      }

      await this.queue.wait(hasQueued);
      hasQueued = true;
    }
  }

  /** Marks a successful reply to ask the client to release its session, if other clients are waiting for one. */
  withReleaseRequest(reply: Reply): Reply {
    if (reply[0] !== Status.ok || !this.queue.takeReleaseRequest()) return reply;
    // On the wire, the release request is called `LEAVE`.
    return [Status.ok, reply[OkReplyAt.server], reply[OkReplyAt.answers], LEAVE];
  }
}
