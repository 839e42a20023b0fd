import type { LastReply } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { NotLeaderReplyAt, Status, StoppedReplyAt, type Reply } from "../messages.js";

/** A server counts as unresponsive after this time without a reply. */
const LATE_MS = 1000;

/** Servers may answer queries while they cannot commit commands, so each kind can stall alone. */
export type RequestKind = "command" | "query";

/** Records each server's last reply, so that a timeout error can say why the call did not finish. */
export class LastReplies {
  readonly #ends: readonly ClientEnd[];
  /**
   * For each endpoint: its last refusal, null if the last RPC got no reply, or undefined if it succeeded or none has
   * ended.
   */
  readonly #last: (Reply | null | undefined)[] = [];
  /** For each endpoint: when the client began to wait for a reply, or undefined if it is not waiting. */
  readonly #sentAt: (number | undefined)[] = [];
  /** For each kind of request: since when a result has been due (Infinity if none is), and the endpoint last tried. */
  readonly #due = {
    command: { sinceMs: Infinity, end: 0, isGivenUp: false },
    query: { sinceMs: Infinity, end: 0, isGivenUp: false },
  };

  constructor(ends: readonly ClientEnd[]) {
    this.#ends = ends;
  }

  /** @deprecated Use `onSent`. */
  readonly asked = this.onSent;
  /** @deprecated Use `onReply`. */
  readonly answered = this.onReply;

  onSent(end: number, nowMs: number): void {
    this.#sentAt[end] ??= nowMs;
  }

  onReply(end: number, reply: Reply | null): void {
    this.#sentAt[end] = undefined;
    this.#last[end] = reply?.[0] === Status.ok ? undefined : reply;
  }

  /** @internal Notes that a healthy service would now return a result without delay. */
  onResultDue(kind: RequestKind, end: number, nowMs: number): void {
    const due = this.#due[kind];
    due.sinceMs = Math.min(due.sinceMs, nowMs);
    due.end = end;
    due.isGivenUp = false;
  }

  /**
   * @internal Notes that a request is no longer retried. No result of its kind may ever come, so a result of the other
   * kind then also shows that the service is not stalled.
   */
  onGivenUp(kind: RequestKind): void {
    this.#due[kind].isGivenUp = true;
  }

  /** @internal */
  onResult(kind: RequestKind): void {
    this.#due[kind].sinceMs = Infinity;
    const other = this.#due[kind === "command" ? "query" : "command"];
    if (other.isGivenUp) other.sinceMs = Infinity;
  }

  /** @internal Whether a result has been due for half of a call's timeout, or for `LATE_MS` if that is less. */
  hasStalled(nowMs: number, timeoutMs: number): boolean {
    const { command, query } = this.#due;
    return nowMs - Math.min(command.sinceMs, query.sinceMs) >= Math.min(LATE_MS, timeoutMs / 2);
  }

  describe(nowMs: number): LastReply[] {
    return this.#ends.flatMap((end, i) => {
      const last = this.#last[i];
      // A server that has just answered a query may still owe the result of a command, or the reverse.
      const sentAt = this.#sentAt[i] ?? (last === undefined ? this.#dueSinceMs(i) : undefined);
      const waitedMs = nowMs - (sentAt ?? nowMs);
      if (last === undefined && sentAt === undefined) return [];
      const { name, trouble } = end.about?.() ?? { name: `server ${i}`, trouble: null };
      // Report the server's last refusal, unless a newer request has gone unanswered for LATE_MS.
      if (last && waitedMs < LATE_MS) return [{ server: name, said: describeRefusal(last) }];
      const silence =
        last === null && waitedMs < LATE_MS ? "gave no answer" : `no answer for ${Math.round(waitedMs)} ms`;
      return [{ server: name, said: trouble ?? silence }];
    });
  }

  #dueSinceMs(end: number): number | undefined {
    return Object.values(this.#due).find((due) => due.end === end && due.sinceMs < Infinity)?.sinceMs;
  }
}

function describeRefusal(reply: Reply): string {
  if (reply[0] === Status.notLeader) {
    return reply[NotLeaderReplyAt.leader] === null
      ? (reply[NotLeaderReplyAt.why] ?? "knows no leader")
      : `says that the leader is server ${reply[NotLeaderReplyAt.leader]}`;
  }
  return reply[0] === Status.stopped ? `has stopped: ${reply[StoppedReplyAt.why]}` : "could not complete the request";
}
