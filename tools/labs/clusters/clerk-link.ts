// The lab tester's proxy between one clerk and the simulated network. It counts the clerk's requests, and lets a test
// lose messages or deliver them again. Only its report looks at a message's name or content, so it works with any RPCs.

import type { ClientEnd } from "../../../labrpc/internal.js";
import { decode, encode, type Clock } from "../../../runtime/index.js";
import { describeData } from "../../../sim/describe.js";
import { namedReply, shownArgs } from "../reports/named-fields.js";

/** What becomes of a call. */
export type Fate = "deliver" | "loseRequest" | "loseReply";

/** The caller of a lost call gets null after this long. */
const TIMEOUT_MS = 50;
const MOST_LINES = 8;
const LONGEST_MESSAGE = 70;

interface Request {
  readonly at: number;
  readonly method: string;
  readonly args: Uint8Array;
  outcome: string;
}

export class ClerkLink {
  /** The number of requests that the clerk has sent. */
  sent = 0;
  readonly #clock: Clock;
  #ends: readonly ClientEnd[] = [];
  #fate: Fate | null = null;
  /** The requests since the first call of `setFate`. */
  readonly #requests: Request[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the endpoints that the clerk must use. */
  wrap(ends: readonly ClientEnd[]): ClientEnd[] {
    this.#ends = ends;
    return ends.map((end) => ({
      call: <Reply>(method: string, args: unknown): Promise<Reply | null> => {
        this.sent++;
        return this.#fate === null ? end.call(method, args) : (this.#call(end, method, args) as Promise<Reply | null>);
      },
    }));
  }

  /** Sets the fate of the calls from now on, and records them. */
  setFate(fate: Fate): void {
    this.#fate = fate;
  }

  /**
   * Returns a function that delivers a late copy of each request recorded so far to every server, without waiting for
   * replies.
   */
  prepareCopies(): () => void {
    const distinct = new Map(this.#requests.map((each) => [`${each.method} ${each.args.join()}`, each]));
    return () => {
      for (const { method, args } of distinct.values()) {
        this.#requests.push({ at: this.#clock.now(), method, args, outcome: "(a late copy, to every server)" });
        for (const end of this.#ends) void end.call(method, decode(args));
      }
    };
  }

  /** Returns the last recorded requests for a report. Requests with the same content and outcome share one line. */
  describe(): string[] {
    const lines = new Map<string, { at: number; count: number }>();
    for (const { at, method, args, outcome } of this.#requests) {
      const text = `${method} ${describeData(shownArgs({ method, request: args }), LONGEST_MESSAGE)}  ${outcome}`;
      lines.set(text, { at: lines.get(text)?.at ?? at, count: (lines.get(text)?.count ?? 0) + 1 });
    }
    const shown = [...lines].slice(-MOST_LINES).map(([text, { at, count }]) => {
      return `  ${(at / 1000).toFixed(3).padStart(7)} s  ${text}${count > 1 ? `  (${count} times)` : ""}`;
    });
    return shown.length === 0 ? [] : ["The requests of the scripted clerk:", ...shown];
  }

  async #call(end: ClientEnd, method: string, args: unknown): Promise<unknown> {
    const fate = this.#fate;
    const request = { at: this.#clock.now(), method, args: encode(args, "args"), outcome: "⇒ no answer yet" };
    this.#requests.push(request);
    const reply = fate === "loseRequest" ? null : await end.call(method, args);
    const isLost = fate !== "deliver" && reply !== null;
    const shown = namedReply({ method, request: request.args }, reply);
    request.outcome =
      reply === null ? "⇒ lost" : `⇒ ${describeData(shown, LONGEST_MESSAGE)}${isLost ? ", which was lost" : ""}`;
    if (fate === "deliver") return reply;
    await this.#clock.sleep(TIMEOUT_MS);
    return null;
  }
}
