// How the processes that share a periodic job (`Clerk.every`) compare their clocks, through keys under the job's
// prefix.
//
// The process that runs the job writes a new poll id to `.poll`. The others watch that key, and reply in `.clock.ID`.
// The poll's result goes to `.poll` again, so that the next process to run the job knows the time too. Replies and
// results also carry the job's age (creation.ts), if their sender knows it. All these keys expire.
//
// Polls run beside the job, which never waits for one. A poll that lasts over three seconds, for example on slow disks,
// is too inexact and is repeated, twice at most.

import { isInQueue } from "../../commands.js";
import type { Entry } from "../../entry.js";
import { agree, type JobClock, type Reading } from "./clock.js";
import type { JobCreation } from "./creation.js";
import { codeOf } from "./reporter.js";
import { fieldsOf, isTime, type JobStore } from "./store.js";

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
const MAX_POLL_MS = 3000;
const MAX_ATTEMPTS = 3;
const KEY_TTL_MS = 10_000;
/** A watch for polls that has only fallen behind compaction starts again after this short pause. */
const REWATCH_MS = 100;

export class ClockPoll {
  readonly #store: JobStore;
  readonly #clock: JobClock;
  readonly #creation: JobCreation;
  readonly #key: string;
  /** The job's processes at the last look, as their keys in the wait queue of the job's lock. */
  #members = new Set<string>();
  #nextPollAt = -Infinity;
  #seenJumps = 0;
  #pollsStarted = 0;
  /** The last poll that this process has replied to, and when it did so, by `JobClock.elapsed`. */
  #replied: { readonly pollId: string; readonly at: number } | undefined;

  constructor(store: JobStore, clock: JobClock, creation: JobCreation) {
    this.#store = store;
    this.#clock = clock;
    this.#creation = creation;
    this.#key = `${store.prefix}.poll`;
  }

  /** Polls at once, and then whenever that is due, until `signal` is aborted. The holder of the job's lock calls it. */
  async lead(signal: AbortSignal): Promise<void> {
    this.#nextPollAt = -Infinity;
    while (!signal.aborted) {
      // A job can do without polls, as in a full store. If another error persists, the job's own calls report it.
      await this.#pollIfDue(signal).catch(() => {});
      await this.#store.runtime.clock.sleep(CHECK_INTERVAL_MS, signal).catch(() => {});
    }
  }

  /** Polls if a clock has jumped, a process has joined, or the last poll is old. */
  async #pollIfDue(signal: AbortSignal): Promise<void> {
    const { clerk, prefix } = this.#store;
    const clock = this.#clock;

    // List the keys in the wait queue of the job's lock, of which each process has one. The listing must skip the job's
    // other keys, which begin with a dot. In ASCII, "/" is the next character after the dot, so the order is:
    //
    //   PREFIX.last  <  PREFIX.poll  <  PREFIX/  <  PREFIX + a process's random id
    const { entries, more } = await clerk.list(prefix, { after: `${prefix}/`, limit: MAX_VOTERS, signal });
    const members = entries.map(({ key }) => key).filter((key) => isInQueue(prefix, key));

    const hasNewMember = members.some((key) => !this.#members.has(key));
    this.#members = new Set(members);

    clock.check();
    const at = clock.elapsed();
    if (!hasNewMember && clock.jumps === this.#seenJumps && at < this.#nextPollAt) return;
    this.#seenJumps = clock.jumps;
    this.#nextPollAt = at + DISPUTED_POLL_INTERVAL_MS;

    // The page may be filled with the keys of nested jobs ("a/b" under "a"). If it is cut off, assume another process.
    const expected = Math.max(members.length - 1, more ? 1 : 0);
    const others = expected > 0 ? await this.#runPoll(expected, signal) : [];
    const agrees = ({ steady, wall }: Reading): boolean => agree(steady, clock.offset) && agree(wall, clock.offset);
    if (others.length > 0 && [clock.reading, ...others].every(agrees)) this.#nextPollAt = at + POLL_INTERVAL_MS;
  }

  /**
   * Asks the other processes for their clocks, waits for `expected` replies, and publishes the time that wins. Resolves
   * to the readings that were counted.
   */
  async #runPoll(expected: number, signal: AbortSignal): Promise<Reading[]> {
    const { clerk, id } = this.#store;
    const clock = this.#clock;
    const options = { ttlMs: KEY_TTL_MS, signal };
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const pollId = `${id}.${this.#pollsStarted}`;
      this.#pollsStarted++;

      const beganAt = clock.elapsed();
      await clerk.put(this.#key, JSON.stringify({ poll: pollId }), options);
      const replies = await this.#collect(pollId, beganAt, expected, signal);
      if (clock.elapsed() - beganAt > MAX_POLL_MS) continue;
      if (replies.size === 0) break;

      // The replies are taken to date from the middle of the poll, which turns their times of day into offsets.
      const at = (beganAt + clock.elapsed()) / 2;
      const readings = [...replies.values()].map(({ steady, wall }) => ({ steady: steady - at, wall: wall - at }));
      clock.check();
      clock.decide(readings);
      const timeMs = Math.round(at + clock.offset);
      const result = { poll: pollId, timeMs, voters: [...replies.keys()], ...this.#originFields(at) };
      await clerk.put(this.#key, JSON.stringify(result), options);
      return readings;
    }
    return [];
  }

  /** Returns the times of day that the other processes have sent, by their ids. */
  async #collect(
    pollId: string,
    beganAt: number,
    expected: number,
    signal: AbortSignal,
  ): Promise<Map<string, Reading>> {
    const { clerk, prefix, runtime } = this.#store;
    const folder = `${prefix}.clock.`;
    const replies = new Map<string, Reading>();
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
    if (isTime(timeMs)) return this.#adoptResult(entry, pollId, timeMs);

    const at = this.#clock.elapsed();
    this.#replied = { pollId, at };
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

  /** Returns the reply to a poll, with this process's clocks at the moment `at`, as times of day. */
  #encodeReply(pollId: string, at: number): string {
    const { steady, wall } = this.#clock.reading;
    return JSON.stringify({
      poll: pollId,
      steady: Math.round(at + steady),
      wall: Math.round(at + wall),
      ...this.#originFields(at),
    });
  }

  /**
   * Returns the job's age at the moment `at`, and its recorded start. An age means the same on every machine,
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
