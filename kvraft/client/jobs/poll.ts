// How the processes that share a periodic job (`Clerk.every`) compare their clocks, through keys under the job's
// prefix.
//
// The process that runs the job writes a new poll id to `.poll`. The others watch that key, and reply in `.clock.ID`.
// The poll's result goes to `.poll` again, so that the next process to run the job knows the time too. Replies and
// results also carry the job's age (creation.ts), if their sender knows it. All these keys expire. Clients of earlier
// releases do not reply, and have no vote.
//
// A poll that lasts over three seconds, for example on slow disks, is too inexact and is repeated. After three such
// attempts the job goes on without a result.

import { isInQueue } from "../../commands.js";
import type { Entry } from "../../entry.js";
import type { JobClock } from "./clock.js";
import type { JobCreation } from "./creation.js";
import { codeOf } from "./reporter.js";
import { fieldsOf, ignoreStoreFull, isTime, type JobStore } from "./store.js";

/**
 * The interval at which a process checks its wall clock, and the lock holder looks for processes that have joined the
 * job.
 */
export const CHECK_INTERVAL_MS = 10_000;
/** The time between two polls. It is shorter while a clock is wrong, so that the job soon learns of its correction. */
const POLL_INTERVAL_MS = 600_000;
const DISPUTED_POLL_INTERVAL_MS = 60_000;
const MAX_VOTERS = 64;
const REPLY_WAIT_MS = 1500;
/**
 * Asking the other processes for their time is retried if it takes longer than this: the delay makes their answers
 * inexact.
 */
const MAX_POLL_MS = 3000;
const MAX_ATTEMPTS = 3;
const KEY_TTL_MS = 10_000;
/** A watch for polls that has only fallen behind compaction starts again after this short pause. */
const REWATCH_MS = 100;

/** A process's clocks (clock.ts), as times of day in milliseconds since the Unix epoch. */
interface Reply {
  /** The filtered clock, which is the wall clock without its recent jumps. */
  readonly steady: number;
  readonly wall: number;
}

export class ClockPoll {
  readonly #store: JobStore;
  readonly #clock: JobClock;
  readonly #creation: JobCreation;
  readonly #key: string;
  /** The job's processes at the last look, as their keys in the wait queue of the job's lock. */
  #members = new Set<string>();
  #listedAt = -Infinity;
  #polledAt = -Infinity;
  #seenDisruptions = 0;
  #pollsStarted = 0;
  /**
   * The last poll that this process has replied to, the monotonic time of that reply, and the total of the machine's
   * suspends at that time.
   */
  #replied: { readonly pollId: string; readonly at: number; readonly suspendedMs: number } | undefined;

  constructor(store: JobStore, clock: JobClock, creation: JobCreation) {
    this.#store = store;
    this.#clock = clock;
    this.#creation = creation;
    this.#key = `${store.prefix}.poll`;
  }

  /** Makes the next `update` poll the other processes' clocks, even if the last poll is recent. */
  reset(): void {
    this.#listedAt = this.#polledAt = -Infinity;
  }

  /**
   * Polls if a clock has jumped, a process has joined, or the last poll is old. Only the holder of the job's lock calls
   * this.
   */
  async update(lastMs: number | undefined, signal: AbortSignal): Promise<void> {
    const { clerk, prefix, runtime } = this.#store;
    this.#clock.check();
    const { disruptions } = this.#clock;
    if (disruptions !== this.#seenDisruptions) this.reset();
    const now = runtime.clock.now();
    if (now - this.#listedAt < CHECK_INTERVAL_MS) return;

    // List the keys in the wait queue of the job's lock, of which each process has one. The listing must skip the job's
    // other keys, which begin with a dot. In ASCII, "/" is the next character after the dot, so the order is:
    //
    //   PREFIX.last  <  PREFIX.poll  <  PREFIX/  <  PREFIX + a process's random id
    const { entries, more } = await clerk.list(prefix, { after: `${prefix}/`, limit: MAX_VOTERS, signal });
    const members = entries.map(({ key }) => key).filter((key) => isInQueue(prefix, key));

    const isPollDue = now - this.#polledAt >= (this.#clock.isDisputed ? DISPUTED_POLL_INTERVAL_MS : POLL_INTERVAL_MS);
    const hasNewMember = members.some((key) => !this.#members.has(key));
    if (isPollDue || hasNewMember) {
      // The page may be filled with the keys of nested jobs ("a/b" under "a"). If it is cut off, assume another
      // process.
      const others = Math.max(members.length - 1, more ? 1 : 0);
      if (others > 0) await this.#runPoll(others, lastMs, signal).catch(ignoreStoreFull);
      this.#polledAt = now;
    }

    this.#members = new Set(members);
    this.#listedAt = now;
    this.#seenDisruptions = disruptions;
  }

  /** Asks the other processes for their clocks, waits for `expected` replies, and publishes the time that wins. */
  async #runPoll(expected: number, lastMs: number | undefined, signal: AbortSignal): Promise<void> {
    const { clerk, id, runtime } = this.#store;
    const options = { ttlMs: KEY_TTL_MS, signal };
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const pollId = `${id}.${this.#pollsStarted}`;
      this.#pollsStarted++;

      const beganAt = runtime.clock.now();
      const { suspendedMs } = this.#clock;
      await clerk.put(this.#key, JSON.stringify({ poll: pollId }), options);
      const replies = await this.#collect(pollId, beganAt, expected, signal);
      this.#clock.check();

      // After a slow poll or a suspend it is unknown from when the replies date.
      if (runtime.clock.now() - beganAt > MAX_POLL_MS || this.#clock.suspendedMs !== suspendedMs) continue;

      if (replies.size === 0) return;

      // The replies are taken to date from the middle of the poll, which turns their times of day into offsets.
      const at = (beganAt + runtime.clock.now()) / 2;
      const readings = [...replies.values()].map(({ steady, wall }) => ({ filtered: steady - at, wall: wall - at }));
      // Only processes of 0.13.0 read `isConfirmed`.
      const isConfirmed = this.#clock.decide(readings, lastMs);
      const timeMs = Math.round(at + this.#clock.offset);
      const result = { poll: pollId, timeMs, isConfirmed, voters: [...replies.keys()], ...this.#originFields(at) };
      return clerk.put(this.#key, JSON.stringify(result), options);
    }
  }

  /** Returns the times of day that the other processes have sent, by their ids. */
  async #collect(pollId: string, beganAt: number, expected: number, signal: AbortSignal): Promise<Map<string, Reply>> {
    const { clerk, prefix, runtime } = this.#store;
    const folder = `${prefix}.clock.`;
    const replies = new Map<string, Reply>();
    const until = runtime.clock.now() + REPLY_WAIT_MS;
    for (let backoffMs = 10; replies.size < expected && runtime.clock.now() < until; backoffMs *= 2) {
      await runtime.clock.sleep(Math.min(backoffMs, until - runtime.clock.now()), signal);
      for (const entry of (await clerk.list(folder, { limit: 2 * MAX_VOTERS, signal })).entries) {
        const { poll: repliedTo, steady, wall } = fieldsOf(entry);
        if (repliedTo !== pollId || !isTime(steady) || !isTime(wall)) continue;
        replies.set(entry.key.slice(folder.length), { steady, wall });
        // The middle of the poll is not known yet, so the job's age is taken to date from the poll's beginning.
        this.#learnOrigin(entry, beganAt);
      }
    }
    return replies;
  }

  /** Replies to the polls of other processes until `signal` is aborted. */
  async serve(signal: AbortSignal): Promise<void> {
    const { clerk, runtime } = this.#store;
    while (!signal.aborted) {
      try {
        // Handle the current poll, if there is one, and then watch for later ones from the revision after that read.
        let from = 0;
        const onRevision = (revision: number): void => {
          from = revision + 1;
        };
        const current = await clerk.entry(this.#key, { signal, onRevision });
        await this.#onPollEntry(current, signal);

        for await (const { changes } of clerk.watch(this.#key, { from, signal })) {
          for (const change of changes) if (change.type === "put") await this.#onPollEntry(change.entry, signal);
        }
      } catch (error) {
        // Retry the watch for clock polls without reporting the error. If it persists, the calls that run the job fail
        // and report it.
        const pauseMs = codeOf(error) === "COMPACTED" ? REWATCH_MS : CHECK_INTERVAL_MS;
        await runtime.clock.sleep(pauseMs, signal).catch(() => {});
      }
    }
  }

  /** Handles a value of the key `.poll`. It is the result of a poll if it has a time, and otherwise a request. */
  async #onPollEntry(entry: Entry | null, signal: AbortSignal): Promise<void> {
    const { clerk, id, prefix } = this.#store;
    const { poll: pollId, timeMs } = fieldsOf(entry);
    // Ignore a missing or malformed entry, and this process's own polls.
    if (typeof pollId !== "string" || pollId.startsWith(`${id}.`)) return;

    this.#clock.check();
    // A suspend since the reply has made its monotonic time meaningless.
    if (this.#replied?.suspendedMs !== this.#clock.suspendedMs) this.#replied = undefined;

    if (isTime(timeMs)) return this.#adoptResult(entry, pollId, timeMs);

    const at = this.#store.runtime.clock.now();
    this.#replied = { pollId, at, suspendedMs: this.#clock.suspendedMs };
    await clerk.put(`${prefix}.clock.${id}`, this.#encodeReply(pollId, at), { ttlMs: KEY_TTL_MS, signal });
  }

  /**
   * Adopts the time that a poll chose, if this process's reply was counted. Only then does it know when the poll was.
   */
  #adoptResult(entry: Entry | null, pollId: string, timeMs: number): void {
    const { voters } = fieldsOf(entry);
    const hasVoted = Array.isArray(voters) && voters.includes(this.#store.id);
    if (this.#replied?.pollId !== pollId || !hasVoted) return;

    this.#learnOrigin(entry, this.#replied.at);
    this.#clock.adopt(timeMs - this.#replied.at);
  }

  /** Returns the reply to a poll, with this process's clocks at the monotonic time `at`. */
  #encodeReply(pollId: string, at: number): string {
    const { filtered, wall } = this.#clock.reading;
    return JSON.stringify({
      poll: pollId,
      steady: Math.round(at + filtered),
      wall: Math.round(at + wall),
      ...this.#originFields(at),
    });
  }

  /**
   * Returns the job's age at the monotonic time `at`, and its recorded start. An age means the same on every machine,
   * whatever its wall clock says.
   */
  #originFields(at: number): { ageMs?: number; originMs?: number } {
    const { origin } = this.#creation;
    return origin === undefined ? {} : { ageMs: Math.round(at - origin.at), originMs: origin.timeMs };
  }

  #learnOrigin(entry: Entry | null, at: number): void {
    const { ageMs, originMs } = fieldsOf(entry);
    if (isTime(ageMs) && isTime(originMs)) this.#creation.learnOrigin({ at: at - ageMs, timeMs: originMs });
  }
}
