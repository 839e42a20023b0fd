// A versioned key/value store on single-decree Paxos, without a leader or a log. Each version of a key is a register,
// whose value is decided by its own run of Paxos. This file is the client, which runs the proposers (proposer.ts). The
// servers are only acceptors (service.ts).

import {
  CALL_OPTIONS,
  checkOptions,
  forkRandom,
  InvalidArgumentError,
  type CallOptions,
  type Random,
  type Runtime,
} from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { Acceptors } from "./acceptors.js";
import { TrimmedError } from "./errors.js";
import { quorumRead, type QuorumRead } from "./look.js";
import { METHODS, type Method, type VersionsReply } from "./messages.js";
import { Proposer, type Outcome } from "./proposer.js";
import {
  checkKey,
  checkProposerId,
  checkRegister,
  checkVersion,
  copyOf,
  randomProposerId,
  encodeValue,
} from "./settings.js";
import { proposerBackoff, runWithDeadline } from "./waiting.js";

/** The options of `makePaxosKV`. */
export interface PaxosKVOptions {
  readonly runtime: Runtime;
  /**
   * The id in this store's ballots: at least 1, random by default. Sharing an id is safe, but causes more conflicts.
   */
  readonly proposerId?: number;
  /** Default: a majority of the acceptors. */
  readonly quorum?: number;
}

/** One version of a key in a `PaxosKV`, with the value that was chosen for it. */
export interface Versioned {
  readonly version: number;
  readonly value: unknown;
}

/**
 * A store of write-once registers: each version of a key keeps the first value that is chosen for it. Values are plain
 * data (see `encode`), including null but not undefined.
 *
 * All calls retry until a quorum of acceptors replies; `signal` and `timeoutMs` end them sooner, with AbortError or
 * TimeoutError. They throw InvalidArgumentError if the key is not a string or the version is not a non-negative integer
 * (with negative ones there would be no first version), EncodeError for values that cannot be encoded,
 * QuorumFailedError if acceptors return errors, and TrimmedError for dropped versions.
 */
export interface PaxosKV {
  /**
   * Sets a version's value unless it has one. Returns the chosen `value`, and in `ours` whether this call proposed it.
   */
  set(key: string, version: number, value: unknown, options?: CallOptions): Promise<Outcome>;
  /**
   * Reads a version, or returns null if it has no value. It is linearizable, and completes another client's unfinished
   * write.
   */
  get(key: string, version: number, options?: CallOptions): Promise<Versioned | null>;
  /**
   * Writes the version after the latest, or version 0, and returns its number. That is higher than every version that
   * had a value when the call began, and no two puts get the same. A TrimmedError means that others wrote and dropped
   * the version during phase 2, so this value may have been the one dropped.
   */
  put(key: string, value: unknown, options?: CallOptions): Promise<number>;
  /** Returns the highest version that has a value, or null if there is none. It is linearizable. */
  latest(key: string, options?: CallOptions): Promise<Versioned | null>;
  /**
   * Lists the versions that have values, in ascending order. It includes all that had one when the call began, and none
   * that has none when it ends.
   */
  versions(key: string, options?: CallOptions): Promise<number[]>;
  /**
   * Permanently drops all versions lower than `below`. Reading or writing one afterwards throws TrimmedError.
   * @throws InvalidArgumentError if that would drop the latest version, or the key has none.
   */
  trim(key: string, below: number, options?: CallOptions): Promise<void>;
}

/**
 * Creates a client of the given acceptors. @throws InvalidArgumentError for no acceptors, or an invalid quorum or id.
 */
export function makePaxosKV(acceptors: readonly ClientEnd[], options: PaxosKVOptions): PaxosKV {
  checkOptions("makePaxosKV", options, ["runtime", "proposerId", "quorum"]);
  return new Store(acceptors, options);
}

class Store implements PaxosKV {
  readonly #ends: readonly ClientEnd[];
  readonly #acceptors: Acceptors;
  readonly #runtime: Runtime;
  readonly #random: Random;
  readonly #proposerId: number;

  constructor(ends: readonly ClientEnd[], { runtime, proposerId, quorum }: PaxosKVOptions) {
    this.#acceptors = new Acceptors(ends, runtime.clock, quorum);
    this.#ends = [...ends];
    this.#random = forkRandom(runtime.random, "paxos-kv");
    this.#runtime = { clock: runtime.clock, random: this.#random };
    this.#proposerId = checkProposerId(proposerId ?? randomProposerId(this.#random));
  }

  async set(key: string, version: number, value: unknown, options: CallOptions = {}): Promise<Outcome> {
    checkOptions("set", options, CALL_OPTIONS);
    // Encode only to validate: this throws for a value that cannot be stored.
    encodeValue(value);
    return this.#proposer(key, version).runPaxos(value, options);
  }

  async get(key: string, version: number, options: CallOptions = {}): Promise<Versioned | null> {
    checkOptions("get", options, CALL_OPTIONS);
    const outcome = await this.#proposer(key, version).runPaxos(undefined, options);
    return outcome && { version, value: outcome.value };
  }

  async put(key: string, value: unknown, options: CallOptions = {}): Promise<number> {
    checkOptions("put", options, CALL_OPTIONS);
    checkKey(key);
    const copy = copyOf(value);

    let proposer: Proposer | null = null;
    const work = async (signal: AbortSignal): Promise<number> => {
      for (;;) {
        // Decide the latest version first. Then `put` leaves no gaps, and the next version is higher than all others.
        const top = await this.#findHighestVote(key, signal);

        // If the latest version has a vote, complete its write. Start over if it was trimmed meanwhile.
        if (top.proposal !== null) {
          const repaired = await this.#repair(key, top, signal);
          if (repaired === null) continue;
        }

        const version = top.version + 1;
        if (!Number.isSafeInteger(version)) {
          throw new InvalidArgumentError(`${JSON.stringify(key)} has reached the maximum version; use another key`);
        }
        proposer = this.#proposer(key, version);
        const outcome = await nullIfTrimmed(proposer.runPaxos(copy, { signal }));
        if (outcome?.ours) return version;
        proposer = null;
      }
    };

    // If the call times out or is aborted, the last argument tells its error whether the put may still take effect.
    return this.#withDeadline(`putting ${JSON.stringify(key)}`, options, work, () => proposer?.hasProposed ?? false);
  }

  async latest(key: string, options: CallOptions = {}): Promise<Versioned | null> {
    checkOptions("latest", options, CALL_OPTIONS);
    checkKey(key);
    return this.#withDeadline(`reading ${JSON.stringify(key)}`, options, (signal) => this.#latest(key, signal));
  }

  async versions(key: string, options: CallOptions = {}): Promise<number[]> {
    checkOptions("versions", options, CALL_OPTIONS);
    checkKey(key);
    const what = `listing the versions of ${JSON.stringify(key)}`;
    return this.#withDeadline(what, options, (signal) => this.#versions(key, signal));
  }

  async trim(key: string, below: number, options: CallOptions = {}): Promise<void> {
    checkOptions("trim", options, CALL_OPTIONS);
    checkKey(key);
    checkVersion(below, "below");

    let isSent = false;
    const what = `trimming ${JSON.stringify(key)}`;
    const work = async (signal: AbortSignal): Promise<void> => {
      const latest = await this.#latest(key, signal);
      if (latest === null || latest.version < below) {
        const kept = latest === null ? "it has none" : `its latest is ${latest.version}`;
        throw new InvalidArgumentError(`${what} below ${below} would leave no version of it: ${kept}`);
      }
      isSent = true;
      await this.#callQuorum(METHODS.trim, { key, below }, signal);
    };
    return this.#withDeadline(what, options, work, () => isSent);
  }

  /** Runs `work` under the call's signal and timeout. `maybeApplied` supplies the field of that name in the error. */
  #withDeadline<T>(
    what: string,
    options: CallOptions,
    work: (signal: AbortSignal) => Promise<T>,
    maybeApplied = (): boolean => false,
  ): Promise<T> {
    return runWithDeadline(this.#runtime.clock, what, options, maybeApplied, work);
  }

  /** Retries with backoff until an attempt returns a result other than null. */
  async #retryUntilResult<T>(signal: AbortSignal, attempt: () => Promise<T | null>): Promise<T> {
    const backoff = proposerBackoff(this.#random);
    for (;;) {
      signal.throwIfAborted();
      const result = await attempt();
      if (result !== null) return result;
      await this.#runtime.clock.sleep(backoff.next(), signal);
    }
  }

  #proposer(key: string, version: number): Proposer {
    const register = { key, version };
    checkRegister(register);
    const { quorum } = this.#acceptors;
    const ballot = { proposerId: this.#proposerId };
    return new Proposer({ register, acceptors: this.#ends, runtime: this.#runtime, ballot, quorum });
  }

  /**
   * Returns the latest version, linearizably. It alternates two steps:
   *
   * 1. A quorum read finds the highest version with a vote.
   * 2. If that version is above `settled`, read repair decides it, and it becomes `settled`.
   *
   * It ends when a read finds nothing above `settled`. That version was decided before the read began, and the read
   * would have found any higher one that was chosen by then. So it was the latest at that moment.
   *
   * One read is not enough. Suppose that it finds a vote for version 5, and misses version 6, which is chosen while the
   * read is in flight. If version 5 is chosen only after that, it was never the latest.
   */
  async #latest(key: string, signal: AbortSignal): Promise<Versioned | null> {
    let settled: Versioned | null = null;
    for (;;) {
      const top = await this.#findHighestVote(key, signal);
      if (top.proposal === null || (settled !== null && top.version <= settled.version)) return settled;
      settled = (await this.#repair(key, top, signal)) ?? settled;
    }
  }

  /**
   * Read repair: completes a proposal that is not known to be chosen. Returns null if the version was trimmed
   * meanwhile.
   */
  async #repair(
    key: string,
    { version, proposal, isDecided }: QuorumRead,
    signal: AbortSignal,
  ): Promise<Versioned | null> {
    if (isDecided) return { version, value: proposal?.value };
    const outcome = await nullIfTrimmed(this.#proposer(key, version).finish(proposal, { signal }));
    return outcome && { version, value: outcome.value };
  }

  #findHighestVote(key: string, signal: AbortSignal): Promise<QuorumRead> {
    return this.#retryUntilResult(signal, () => quorumRead(this.#acceptors, { key }));
  }

  async #versions(key: string, signal: AbortSignal): Promise<number[]> {
    const replies = await this.#callQuorum<VersionsReply>(METHODS.versions, { key }, signal);
    const floor = Math.max(...replies.map((reply) => reply.floor));
    const isChosenByVersion = new Map<number, boolean>();
    for (const { version, isChosen } of replies.flatMap(({ versions }) => versions)) {
      if (version >= floor) isChosenByVersion.set(version, isChosen || (isChosenByVersion.get(version) ?? false));
    }

    const found: number[] = [];
    for (const [version, isChosen] of [...isChosenByVersion].sort(([a], [b]) => a - b)) {
      // If no acceptor knows the version to be chosen, a Paxos read decides. It returns null if there is no value.
      const hasValue = isChosen || (await nullIfTrimmed(this.#proposer(key, version).runPaxos(undefined, { signal })));
      if (hasValue) found.push(version);
    }
    return found;
  }

  #callQuorum<R>(method: Method, args: { key: string; below?: number }, signal: AbortSignal): Promise<readonly R[]> {
    return this.#retryUntilResult(signal, async () => {
      const responses = await this.#acceptors.callQuorum<R>(method, args);
      // `untrimmed` extracts the replies, and throws for a permanent failure. It uses the key only in its errors.
      const replies = this.#acceptors.untrimmed<R>(JSON.stringify(args.key), responses, /* maybeApplied */ false);
      return replies.length >= this.#acceptors.quorum ? replies : null;
    });
  }
}

/** Converts a TrimmedError to null if this call's value cannot have been chosen. */
function nullIfTrimmed(outcome: Promise<Outcome | null>): Promise<Outcome | null> {
  return outcome.catch((error: unknown) => {
    if (error instanceof TrimmedError && !error.maybeApplied) return null;
    throw error;
  });
}
