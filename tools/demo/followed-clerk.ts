// Narrates the calls of one Clerk (a key/value client) in the demo, with their retries and the duplicates that the
// servers detect. It only observes: attempts and answers come from the messages on the network, and duplicates from the
// results that the servers compute.

import { counted, seconds } from "../../runtime/index.js";
import { BatchAt, batchesIn, EntryKind, Method, OkReplyAt, RequestArgsAt, Status } from "../../service/internal.js";
import type { Reply } from "../../service/internal.js";
import type { NetMessage } from "../../sim/internal.js";
import type { ClusterEventOf, ClusterObserver } from "../sweep/index.js";

/** The key of the followed Clerk. No other client uses it. */
export const CLERK_KEY = "x";

/** The methods that carry a call. The Clerk's other RPCs are probes for a leader. */
const CALL_METHODS: readonly string[] = [Method.register, Method.request, Method.ask];

const ANSWERS: Readonly<Record<Reply[0], string>> = {
  [Status.ok]: "ok",
  [Status.notLeader]: "not leader",
  [Status.expired]: "session expired",
  [Status.retry]: "try again",
  [Status.stopped]: "stopped",
  [Status.refused]: "refused",
  [Status.denied]: "denied",
};
const NO_REPLY = "no reply";
const REPLY_LOST = "reply lost";

/** The room for an event's text in 80 columns. */
const TEXT_WIDTH = 71;

/** One RPC of a call. */
interface Attempt {
  readonly server: string;
  readonly opensSession: boolean;
  answer: string;
}

interface Call {
  /** The call with its arguments, such as `append x "b"`. */
  readonly text: string;
  readonly atMs: number;
  /** The attempts in the order in which they were sent, by the id of the request. */
  readonly attempts: Map<number, Attempt>;
  isAnnounced: boolean;
  /** Undefined while the call is in flight. */
  outcome?: string;
}

/** A Put or an Append, which keeps its session and sequence number when it is resent. */
interface Write {
  readonly text: string;
  /** The store's revision after the write. If the write were applied again, it would get a later one. */
  revision?: unknown;
  /** The numbers of log entries and of replies that have carried this revision. */
  readonly copies: { entries: number; replies: number };
}

/** Gets a line, and the number of the call during which it was written. */
type LineListener = (atMs: number, text: string, call: number) => void;

export class FollowedClerk implements ClusterObserver {
  /** The copies of the Clerk's writes that a server recognized, and did not apply. */
  duplicates = 0;
  readonly #client: number;
  readonly #onLine: LineListener;
  readonly #calls: Call[] = [];
  /** The writes by session and sequence number, and by the id of each request that carried them. */
  readonly #writes = new Map<string, Write>();
  readonly #writesByRequest = new Map<number, Write>();
  #appliedIndex = 0;

  /** `client` is the Clerk's number in the plan. */
  constructor(client: number, onLine: LineListener) {
    this.#client = client;
    this.#onLine = onLine;
  }

  #tell(atMs: number, text: string): void {
    this.#onLine(atMs, text, this.#calls.length);
  }

  get #call(): Call | undefined {
    return this.#calls.at(-1);
  }

  /** The number of retries of each call so far. */
  get retries(): number[] {
    return this.#calls.map(retriesOf);
  }

  /** The latest call, with its outcome or its latest attempt. */
  get latest(): string {
    if (this.#call === undefined) return "no call yet";
    const { text, outcome, attempts } = this.#call;
    if (outcome !== undefined) return `${text} → ${outcome}`;
    const last = [...attempts.values()].at(-1);
    if (last === undefined) return `${text} ...`;
    // The latest attempt may still be in flight, so it is too early to say that it got no reply.
    const state = last.answer === NO_REPLY ? `sent to ${last.server}` : `${last.server}: ${last.answer}`;
    return `${text} ... attempt ${retriesOf(this.#call) + 1}, ${state}`;
  }

  /**
   * Reports the start of the call in flight, once. A call needs that line only if another event comes before its
   * outcome.
   */
  announce(): void {
    const call = this.#call;
    if (call === undefined || call.isAnnounced || call.outcome !== undefined) return;
    call.isAnnounced = true;
    this.#tell(call.atMs, `Clerk: ${call.text} ...`);
  }

  invoked({ atMs, client, operation: { kind, key, value } }: ClusterEventOf<"invoked">): void {
    if (client !== this.#client) return;
    const text = kind === "get" ? `get ${key}` : `${kind} ${key} "${value}"`;
    this.#calls.push({ text, atMs, attempts: new Map(), isAnnounced: false });
  }

  sent({ atMs, message }: ClusterEventOf<"sent">): void {
    if (message.leg === "reply") return this.#onReplySent(atMs, message);
    const call = this.#call;
    if (call === undefined || message.from !== `c${this.#client}`) return;
    const method = message.method.slice(message.method.indexOf(".") + 1);
    if (!CALL_METHODS.includes(method)) return;
    const server = message.to.toUpperCase();
    call.attempts.set(message.id, { server, opensSession: method === Method.register, answer: NO_REPLY });
    if (method !== Method.request) return;
    const args = message.body() as readonly unknown[];
    const name = [args[RequestArgsAt.session], args[RequestArgsAt.firstSeq]].join();
    const write = this.#writes.get(name) ?? { text: call.text, copies: { entries: 0, replies: 0 } };
    this.#writes.set(name, write);
    this.#writesByRequest.set(message.id, write);
  }

  delivered({ message }: ClusterEventOf<"delivered">): void {
    const attempt = this.#unanswered(message);
    if (attempt !== undefined) attempt.answer = message.error ? "error" : ANSWERS[(message.body() as Reply)[0]];
  }

  dropped({ message }: ClusterEventOf<"dropped">): void {
    const attempt = this.#unanswered(message);
    if (attempt !== undefined) attempt.answer = REPLY_LOST;
  }

  /** Looks at each entry when the first server applies it. */
  applied({ atMs, server, index, entry, answers }: ClusterEventOf<"applied">): void {
    if (index <= this.#appliedIndex) return;
    this.#appliedIndex = index;
    for (const [i, batch] of batchesIn(entry).entries()) {
      const write = this.#writes.get([batch[BatchAt.session], batch[BatchAt.firstSeq]].join());
      // A bundle is an entry with several batches of commands, and has a list of results for each.
      const results = (entry[0] === EntryKind.bundle ? answers?.[i] : answers) as readonly unknown[] | null;
      if (write !== undefined && results) this.#onResult(atMs, `S${server}`, write, "entries", results[0]);
    }
  }

  returned({ atMs, client, end }: ClusterEventOf<"returned">): void {
    const call = this.#call;
    if (call === undefined || client !== this.#client) return;
    const result = end.type !== "ok" ? "failed" : end.f === "get" ? JSON.stringify(end.value ?? "") : "ok";
    const retries = retriesOf(call);
    const took = `${seconds(atMs - call.atMs, 2)} s`;
    call.outcome = retries === 0 ? result : `${result}, after ${took} and ${counted(retries, "retry", "retries")}`;
    this.#tell(atMs, `Clerk: ${this.latest}`);
    if (retries > 0) for (const line of describeAttempts(call)) this.#tell(atMs, line);
  }

  /** Returns the attempt that a reply belongs to, unless the Clerk already has an answer to it. */
  #unanswered({ leg, call }: NetMessage): Attempt | undefined {
    const attempt = leg === "reply" ? this.#call?.attempts.get(call) : undefined;
    return attempt?.answer === NO_REPLY || attempt?.answer === REPLY_LOST ? attempt : undefined;
  }

  #onReplySent(atMs: number, message: NetMessage): void {
    const write = this.#writesByRequest.get(message.call);
    if (write === undefined || message.error !== null) return;
    const reply = message.body() as Reply;
    if (reply[0] !== Status.ok) return;
    this.#onResult(atMs, message.from.toUpperCase(), write, "replies", reply[OkReplyAt.answers][0]);
  }

  /**
   * Reports a duplicate if a write gets its first result again, or null because that result is no longer cached. A
   * resent write shows as another log entry, or only as another reply if the leader recognizes it without the log.
   */
  #onResult(atMs: number, server: string, write: Write, seenIn: keyof Write["copies"], revision: unknown): void {
    write.revision ??= revision;
    if (revision !== write.revision && revision !== null) return;
    const known = Math.max(1, write.copies.entries, write.copies.replies);
    if (++write.copies[seenIn] <= known) return;
    this.duplicates++;
    this.announce();
    this.#tell(atMs, `${server} recognizes ${write.text} as a duplicate: not applied again`);
  }
}

/**
 * Returns a call's attempts without the one that opened a session, which is followed by a first attempt and not by a
 * retry.
 */
function attemptsOf({ attempts }: Call): Attempt[] {
  return [...attempts.values()].filter(({ opensSession, answer }) => !opensSession || answer !== ANSWERS[Status.ok]);
}

function retriesOf(call: Call): number {
  return Math.max(0, attemptsOf(call).length - 1);
}

/** Lists the servers by their answer, such as "tried S3: no reply; S4 S0: not leader; S1: ok". */
function describeAttempts(call: Call): string[] {
  const serversByAnswer = new Map<string, Set<string>>();
  for (const { server, answer } of attemptsOf(call)) {
    serversByAnswer.set(answer, (serversByAnswer.get(answer) ?? new Set<string>()).add(server));
  }
  const lines: string[] = [];
  let line = "  tried";
  for (const [answer, servers] of serversByAnswer) {
    const part = ` ${[...servers].join(" ")}: ${answer};`;
    if (line.length + part.length > TEXT_WIDTH) {
      lines.push(line);
      line = "       ";
    }
    line += part;
  }
  return [...lines, line.slice(0, -1)];
}
