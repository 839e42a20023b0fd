// The client's half of exactly-once commands (Raft dissertation §6.3). The client opens a session on the servers, and
// gives each command the session's next sequence number.
//
// A client cannot tell a lost request from a lost reply. So a command is numbered once, and every retry has the same
// session and number, by which the servers recognize it (service/server/sessions/dedup.ts). For the same reason, a
// command that was sent never moves to a new session. If its session has expired, the command fails with an unknown
// outcome.
//
// Example: session 7 sends two appends as numbers 4 and 5, and the leader commits them and dies. The retry brings 4 and
// 5 to the next leader, which applies neither again, and returns their cached results.

import { NotLeaderReplyAt, OkReplyAt, Status } from "../messages.js";
import type { BatcherOptions } from "./batcher-options.js";
import type { Request } from "./request.js";
import type { RpcSender } from "./rpc-sender.js";

/**
 * An idle session may have been evicted, and a command sent in it could only fail. So after this fraction of the
 * session's idle timeout, the next command opens a new session.
 */
const IDLE_FRACTION = 1 / 3;

/** The session of one batcher. After a session has ended, the same object opens the next one. */
export class Session {
  /** 0 means that no session is open. */
  id = 0;
  /** The session's random secret, which each request must present. */
  token = "";
  /** Whether the leader that opened the session takes pipelined requests. */
  mayPipeline = false;
  /** Whether the leader has asked this client to end its session, because other clients are waiting for one. */
  shouldLeave = false;
  /**
   * Whether the servers have answered the request with the highest sequence numbers. If so, they treat any delayed copy
   * of a request as a duplicate.
   */
  isAcknowledged = true;

  readonly #rpc: RpcSender;
  readonly #options: BatcherOptions;
  #nextSeq = 1;
  /** The token of the session being opened. Retries reuse it, so that the server sees one registration. */
  #nextToken = "";
  #usedAt = 0;
  #idleTimeoutMs = 0;

  constructor(rpc: RpcSender, options: BatcherOptions) {
    this.#rpc = rpc;
    this.#options = options;
  }

  get isOpen(): boolean {
    return this.id !== 0;
  }

  get mayHaveExpired(): boolean {
    return this.#options.clock.now() - this.#usedAt > this.#idleTimeoutMs * IDLE_FRACTION;
  }

  get needsRenewal(): boolean {
    return !this.isOpen || this.mayHaveExpired;
  }

  markUsed(): void {
    this.#usedAt = this.#options.clock.now();
  }

  assignNumbers(request: Request): void {
    request.firstSeq = this.#nextSeq;
    this.#nextSeq += request.calls.length;
  }

  hasHighestNumbers({ firstSeq, calls }: Request): boolean {
    return firstSeq + calls.length === this.#nextSeq;
  }

  /** Makes one attempt to open a new session. Returns false if another server must be tried. */
  async renew(): Promise<boolean> {
    const { clock, methods, newToken, window } = this.#options;

    // Read the clock before the RPCs below. An early time errs on the safe side: the session is replaced sooner.
    const startedAt = clock.now();
    if (this.mayHaveExpired) {
      const isDropped = await this.#dropIdle();
      if (!isDropped) return false;
    }
    this.#usedAt = startedAt;

    this.#nextToken ||= newToken();
    const token = this.#nextToken;
    const sentAt = clock.now();
    const reply = await this.#rpc.send(methods.register, [token], token);
    if (reply?.[0] !== Status.ok) return false;
    window.sample(0, clock.now() - sentAt);

    const [id, idleTimeoutMs, mayPipeline] = reply[OkReplyAt.answers] as [number, number, boolean?];
    this.id = id;
    this.token = token;
    this.mayPipeline = mayPipeline === true;
    this.#idleTimeoutMs = idleTimeoutMs;
    this.#nextToken = "";
    this.#nextSeq = 1;
    return true;
  }

  /**
   * Drops a session that has been idle long enough to have expired. If its last request got no reply, the session is
   * ended first, or a delayed copy could be applied after later commands. Returns false if no server confirmed the end.
   */
  async #dropIdle(): Promise<boolean> {
    if (this.isOpen && !this.isAcknowledged) {
      const reply = await this.#rpc.send(this.#options.methods.endSession, [this.id, this.token]);
      if (reply?.[0] !== Status.ok && reply?.[0] !== Status.expired) return false;
    }
    this.id = 0;
    return true;
  }

  /**
   * Ends the session now, and waits for the reply, because other clients may be waiting for a session. It follows
   * leader hints, but gives up if a server is silent or knows no leader.
   */
  async leave(): Promise<void> {
    this.shouldLeave = false;
    if (!this.isOpen) return;
    const args = [this.id, this.token];
    this.id = 0;

    const { ends } = this.#options.servers;
    for (let attempt = 0; attempt < ends.length; attempt++) {
      const reply = await this.#rpc.send(this.#options.methods.endSession, args);
      if (reply?.[0] !== Status.notLeader || reply[NotLeaderReplyAt.leader] === null) return;
      this.#rpc.switchServer(/* isRequestLarge */ false);
    }
  }

  /**
   * Treats the session as expired, so that the next request opens a new one. The request in flight stays in the old
   * session, because it may have been applied.
   */
  retire(): void {
    this.#usedAt = -Infinity;
  }

  /**
   * Gives up the session, because other clients are waiting for one. A busy batcher does so after its current
   * request. An idle batcher does so at once, unless a request may still be in the network.
   */
  release(isBatcherIdle: boolean): void {
    if (!isBatcherIdle) {
      this.shouldLeave = true;
      return;
    }
    if (!this.isOpen || !this.isAcknowledged) return;

    // Unlike `leave`, this bypasses `send`, which the next request may need at any moment. If it fails, the session
    // expires.
    const { servers, methods } = this.#options;
    servers.ends[servers.route.target]?.call(methods.endSession, [this.id, this.token]).catch(() => {});
    this.id = 0;
  }
}
