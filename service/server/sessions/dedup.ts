// Exactly-once commands: how the servers recognize a retry (§8 of the Raft paper, §6.3 of Ongaro's dissertation).
//
// A client that gets no reply cannot know whether its command was lost, or only the reply. It has to send the command
// again, so the log may hold it twice. Raft does not mind, but an Append that is applied twice corrupts its value.
//
// The cure is to give each command a name that a retry keeps:
// - The *session id* says which client sent it. A client opens a session before its first command.
// - The *sequence number*, `seq`, says which of that client's commands it is. The client counts 1, 2, 3 and so on.
//
// Each session remembers the highest number that it has reached, and the latest results. A `Result` is what the state
// machine returned for a command, or null for none. In this example, one client adds to a counter and gets the sum:
//
//     log entry                      verdict    counter  the session afterwards  reply
//     seq 1: add 5                   new        5        lastSeq 1, results [5]  5, which the network loses
//     seq 1: add 5 (the retry)       duplicate  5        unchanged               5 again
//     seq 2: add 3                   new        8        lastSeq 2, results [8]  8
//     seq 1: add 5 (a delayed copy)  forgotten  8        unchanged               null, which no client awaits
//
// A *request* holds one or more commands with consecutive numbers. batch-applier.ts takes it through three steps, of
// which session-table.ts runs the first and the last:
//
//     1. `isAdmitted` checks the request's session.
//     2. `dedup` gives a verdict on each command. The caller applies the "new" ones, and no others.
//     3. `Session.record` keeps the request's results for a retry.
//
// It would not do to check a request when it arrives at the leader, because its first copy may be in the log and not
// applied yet. So every server runs these steps as it applies the log, which has the copies in one order for all. That
// makes the sessions replicated state: nothing here may depend on a local clock, and every snapshot includes them.
//
// batch-applier.ts then passes each "new" command to the state machine, such as kvraft/store/kv-store.ts.

import type { Result } from "../../results.js";

// ---- step 1: which client? ------------------------------------------------------------------------------------------

/**
 * Decides whether a request may run in the session that it names. If it may not, none of its commands is applied.
 *
 * @param session The session with the request's id, or undefined if there is none.
 * @param token The secret that came with the request, or null if the leader checked it before it logged the request.
 */
export function isAdmitted(session: Session | undefined, token: string | null): boolean {
  // The session was closed, or evicted to save memory. Starting it afresh would be wrong: its numbers are gone, so a
  // retry would look new and be applied twice. The client is told instead that its command's outcome is unknown.
  if (session === undefined) return false;

  // Ids are easy to guess. A stranger who used up a session's numbers would turn the owner's commands into duplicates.
  return token === null || token === session.token;
}

// ---- step 2: which command? -----------------------------------------------------------------------------------------

export type Verdict =
  /** No earlier copy has used this number. Apply the command. */
  | "new"
  /** The client has cancelled the command in time. Its number is used up, so a late copy will not be applied either. */
  | "cancelled"
  /** An earlier copy has settled the command. Reply with `Session.resultOf`. */
  | "duplicate"
  /** The number is used up, and its result is no longer kept. Reply without a result. */
  | "forgotten";

/**
 * Decides what to do with the command numbered `seq`. It changes nothing.
 *
 * @param isCancelled Whether the client sent only the number, because its caller has stopped waiting for the command.
 */
export function dedup(session: Session, seq: number, isCancelled: boolean): Verdict {
  // A client's new commands reach the log in the order of their numbers, so `lastSeq` stands for all before it too.
  if (seq > session.lastSeq) return isCancelled ? "cancelled" : "new";

  // The copy that used the number decides. So a later cancellation is too late, and gets the command's result.
  return seq >= session.firstKeptSeq ? "duplicate" : "forgotten";
}

// ---- step 3: what a session remembers -------------------------------------------------------------------------------

/**
 * What the servers remember of one client.
 *
 *     seq   1 ................ | firstKeptSeq ...... lastSeq | lastSeq + 1 ...
 *                "forgotten"   |  "duplicate", in `results`  |  "new" or "cancelled"
 *
 * Two invariants make commands exactly-once:
 * - `lastSeq` never decreases, so a number is "new" at most once.
 * - A kept result never changes, so all copies of a command get the same result, or none.
 */
export class Session {
  /**
   * The index of the log entry that opened the session. An index is never used twice. So if the request to open a
   * session is itself retried, it opens a second, unused session, and cannot reset the first.
   */
  readonly id: number;
  /** A random secret that the client chose when it opened the session. */
  readonly token: string;
  #lastSeq: number;
  #results: readonly Result[];

  constructor(id: number, token: string, lastSeq: number, results: readonly Result[]) {
    this.id = id;
    this.token = token;
    this.#lastSeq = lastSeq;
    this.#results = results;
  }

  /** The highest number that is used up. */
  get lastSeq(): number {
    return this.#lastSeq;
  }

  /** The results of the numbers `firstKeptSeq` to `lastSeq`. The list is never edited, so a snapshot may share it. */
  get results(): readonly Result[] {
    return this.#results;
  }

  get firstKeptSeq(): number {
    return this.#lastSeq - this.#results.length + 1;
  }

  /** Returns the result of a "duplicate". It is null if the command has none, as when it was cancelled. */
  resultOf(seq: number): Result {
    return this.#results[seq - this.firstKeptSeq] ?? null;
  }

  /**
   * Uses up the numbers of a request, and keeps its results in place of the earlier ones. Returns whether it did.
   *
   * One request's results are enough, because a logged request begins at the oldest command whose reply the client
   * still awaits. If the client has several requests in flight, the leader pads each with placeholders, so that it
   * begins there (../sequencer.ts).
   */
  record(firstSeq: number, results: readonly Result[]): boolean {
    // A request without a new number is a late copy. It must neither lower `lastSeq` nor replace newer results.
    const lastSeq = firstSeq + results.length - 1;
    if (results.length === 0 || lastSeq <= this.#lastSeq) return false;

    this.#lastSeq = lastSeq;
    this.#results = results;
    return true;
  }

  /** Drops the results to save memory. That is safe, because `lastSeq` stays: a retry is "forgotten", never "new". */
  forgetResults(): void {
    this.#results = [];
  }
}
