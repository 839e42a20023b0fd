import type { LastReply } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/index.js";
import { Status, type Reply } from "../messages.js";

/** After this time without an answer a server counts as silent. */
const LATE_MS = 1000;

/** What the servers of a client said last, for the error of a call that they did not carry out in time. */
export class LastReplies {
  readonly #ends: readonly ClientEnd[];
  /** By end: a refusal, or null for no answer. Undefined: it never ended a request, or served the last one well. */
  readonly #last: (Reply | null | undefined)[] = [];
  /** By end: since when an answer is waited for; undefined where none is. */
  readonly #askedAt: (number | undefined)[] = [];

  constructor(ends: readonly ClientEnd[]) {
    this.#ends = ends;
  }

  asked(end: number, nowMs: number): void {
    this.#askedAt[end] ??= nowMs;
  }

  answered(end: number, reply: Reply | null): void {
    this.#askedAt[end] = undefined;
    this.#last[end] = reply?.[0] === Status.ok ? undefined : reply;
  }

  describe(nowMs: number): LastReply[] {
    return this.#ends.flatMap((end, i) => {
      const last = this.#last[i];
      const waitedMs = nowMs - (this.#askedAt[i] ?? nowMs);
      if (last === undefined && this.#askedAt[i] === undefined) return [];
      const { name, trouble } = end.about?.() ?? { name: `server ${i}`, trouble: null };
      // What it said before is news for as long as the present answer is not late.
      if (last && waitedMs < LATE_MS) return [{ server: name, said: wordsOf(last) }];
      const silence =
        last === null && waitedMs < LATE_MS ? "gave no answer" : `no answer for ${Math.round(waitedMs)} ms`;
      return [{ server: name, said: trouble ?? silence }];
    });
  }
}

function wordsOf(reply: Reply): string {
  if (reply[0] === Status.notLeader)
    return reply[2] === null ? "knows no leader" : `says that server ${reply[2]} leads`;
  return reply[0] === Status.stopped ? `has stopped: ${reply[2]}` : "could not finish it";
}
