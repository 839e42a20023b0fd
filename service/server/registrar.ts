import type { Clock } from "../../runtime/index.js";
import { EntryKind } from "../entries.js";
import { LEAVE, OkReplyAt, Status, type Reply } from "../messages.js";
import type { Proposer } from "./proposer.js";
import { SessionQueue } from "./session-queue.js";
import type { Sessions } from "./sessions.js";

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
  readonly #proposer: Proposer<C, R>;
  readonly #state: Sessions<C, R>;
  readonly #maxSessions: number;
  readonly #idleMs: number;
  /** The registrations in progress, by token. */
  readonly #registrations = new Map<string, Promise<Reply>>();

  constructor({ proposer, state, clock, maxSessions, idleMs }: RegistrarOptions<C, R>) {
    this.queue = new SessionQueue(clock);
    this.#proposer = proposer;
    this.#state = state;
    this.#maxSessions = maxSessions;
    this.#idleMs = idleMs;
  }

  /** Opens a session. If all sessions are in use, clients queue for one in FIFO order. Retries share one registration. */
  register(token: string): Promise<Reply> {
    const known = this.#registrations.get(token);
    if (known !== undefined) return known;
    const registration = this.#openSession(token).finally(() => this.#registrations.delete(token));
    this.#registrations.set(token, registration);
    return registration;
  }

  async #openSession(token: string): Promise<Reply> {
    let isNext = false;
    for (;;) {
      const refusal = this.#proposer.refuseUnlessLeader();
      if (refusal !== null) return refusal;
      if ((isNext || this.queue.isEmpty) && this.#state.hasRoom(this.#maxSessions, this.#proposer.logTime())) {
        const reply = await this.#proposer.propose([EntryKind.open, token, this.#maxSessions], this.#proposer.replyTo);
        // Wake the next waiting client too, because many sessions may have become idle together.
        if (this.#state.hasRoom(this.#maxSessions, this.#proposer.logTime())) this.queue.callNext();
        if (reply[0] === Status.ok) {
          const [status, server, [session]] = reply;
          return [status, server, [session, this.#idleMs]];
        }
        // "expired" means that another client took the free session first, so queue again.
        if (reply[0] !== Status.expired) return reply;
      }
      await this.queue.wait(isNext);
      isNext = true;
    }
  }

  /** Marks a successful reply to ask the client to end its session, if other clients are waiting for one. */
  withReleaseRequest(reply: Reply): Reply {
    if (reply[0] !== Status.ok || !this.queue.takeReleaseRequest()) return reply;
    return [reply[0], reply[OkReplyAt.server], reply[OkReplyAt.answers], LEAVE];
  }
}
