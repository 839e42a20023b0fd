// The proposer of single-decree Paxos ("Paxos Made Simple"). It decides the value of one register, which is one version
// of one key. Phase 1 collects promises and finds any value that may be chosen, and phase 2 collects votes. If a phase
// fails, the proposer backs off and retries with a higher ballot.

import { assert, CALL_OPTIONS, checkOptions, forkRandom, InvalidArgumentError } from "../../runtime/index.js";
import type { CallOptions, Random, Runtime } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import type { AcceptorState } from "./acceptor.js";
import { Acceptors } from "./acceptors.js";
import { compareBallots, highestBallot, type Ballot } from "./ballot.js";
import { quorumRead } from "./look.js";
import { METHODS, nameOf, type Proposal, type Register } from "./messages.js";
import {
  checkProposerId,
  checkRegister,
  copyOf,
  randomProposerId,
  encodeValue,
  type ProposerOptions,
} from "./settings.js";
import { proposerBackoff, runWithDeadline } from "./waiting.js";

const OPTIONS = ["register", "acceptors", "runtime", "ballot", "quorum"];
const BALLOT_OPTIONS = ["n", "proposerId"];

/**
 * The result of a phase. `ok` means that a quorum agreed. A retry must exceed `highest`, the highest ballot reported.
 */
export interface Phase {
  readonly ok: boolean;
  readonly highest: Ballot;
}

/** `found` is the quorum's vote with the highest ballot. It may be chosen, so no other value may be proposed. */
export interface Phase1 extends Phase {
  readonly found: Proposal | null;
}

/** The result of running Paxos on one register: the chosen value, and whether the caller proposed it. */
export interface Outcome {
  /** The value that is permanently chosen for the register. */
  readonly value: unknown;
  /** Whether this call proposed the chosen value. It is false if another proposer's equal value was chosen. */
  readonly ours: boolean;
}

/**
 * The value that a call wants chosen, unless phase 1 finds another. `author` is the ballot in which the value was first
 * proposed, which tells equal values of two writers apart:
 *
 * - Null: the value is the caller's and is new. This proposer's ballot becomes its author.
 * - A ballot: the value is another proposer's, whose unfinished write the call completes.
 * @inline
 */
interface Own {
  readonly value: unknown;
  readonly author: Ballot | null;
}

/**
 * The proposer of one register, for one call at a time. `runPaxos` runs the protocol; `phase1` and `phase2` are its
 * steps.
 */
export class Proposer {
  readonly register: Register;
  readonly #acceptors: Acceptors;
  readonly #runtime: Runtime;
  readonly #random: Random;
  #ballot: Ballot;
  /**
   * The ballot that a quorum has promised, once phase 1 has succeeded. `value` is the only encoded value that phase 2
   * may propose in that ballot. `value` and `author` are null while any value is allowed.
   */
  #promised: { readonly ballot: Ballot; value: Uint8Array | null; author: Ballot | null } | null = null;
  #hasProposed = false;
  #isBusy = false;

  /** @throws InvalidArgumentError for an invalid register, quorum or ballot, or if there are no acceptors. */
  constructor(options: ProposerOptions) {
    checkOptions("Proposer", options, OPTIONS);
    const { register, acceptors, runtime, ballot = {}, quorum } = options;
    checkOptions("the ballot of Proposer", ballot, BALLOT_OPTIONS);
    checkRegister(register);
    this.register = { key: register.key, version: register.version };
    this.#acceptors = new Acceptors(acceptors, runtime.clock, quorum);
    this.#runtime = runtime;
    this.#random = forkRandom(runtime.random, "proposer");
    const { n = 0, proposerId = randomProposerId(this.#random) } = ballot;
    if (!Number.isSafeInteger(n)) throw new InvalidArgumentError(`n must be an integer, got ${String(n)}`);
    this.#ballot = { n, proposerId: checkProposerId(proposerId) };
  }

  get ballot(): Ballot {
    return this.#ballot;
  }

  /** Whether this proposer's own value may have reached an acceptor. */
  get hasProposed(): boolean {
    return this.#hasProposed;
  }

  /** Moves to this proposer's ballot in the round after both `seen` and its current ballot. */
  outbid(seen: Ballot): void {
    const { n } = highestBallot([seen, this.#ballot]);
    assert(Number.isSafeInteger(n + 1), () => `the ballots of ${nameOf(this.register)} are used up`);
    this.#ballot = { ...this.#ballot, n: n + 1 };
  }

  /**
   * Phase 1: asks for promises, and learns what may have been chosen. `ends` are the acceptors to ask, by default all.
   */
  async phase1(ends?: readonly ClientEnd[]): Promise<Phase1> {
    const ballot = this.#ballot;

    // A reply's `lastBallot` is the highest ballot that the acceptor had promised or voted in before the request.
    const isPromise = ({ lastBallot }: AcceptorState): boolean => compareBallots(ballot, lastBallot) > 0;
    const replies = await this.#acceptors.seekQuorum(
      METHODS.prepare,
      { ...this.register, ballot },
      isPromise,
      /* maybeApplied, for the error if this fails */ this.#hasProposed,
      ends,
    );

    const promises = replies.filter(isPromise);
    const highest = highestBallot(replies.map(({ lastBallot }) => lastBallot));
    if (promises.length < this.#acceptors.quorum) return { ok: false, highest, found: null };

    const last = promises.reduce((a, b) => (compareBallots(b.votedBallot, a.votedBallot) > 0 ? b : a));
    // Proposer ids start at 1, so a ballot with the id 0 means that there is no vote.
    const found = last.votedBallot.proposerId === 0 ? null : { value: last.votedValue, author: last.author };
    this.#promised = { ballot, value: found && encodeValue(found.value), author: found && found.author };
    return { ok: true, highest, found };
  }

  /**
   * Phase 2: requests votes. The value is chosen once a quorum has voted.
   * @throws InvalidArgumentError if no quorum has promised this ballot to this proposer, or if the ballot is bound to
   * another value, which phase 1 found or an earlier call proposed. A ballot can be reused only for the same value.
   */
  async phase2(value: unknown, ends?: readonly ClientEnd[], author = this.#ballot): Promise<Phase> {
    const promised = this.#promised;
    const ballot = this.#ballot;
    if (promised?.ballot !== ballot) throw new InvalidArgumentError("phase 2 needs a phase 1 that reached a quorum");

    const bytes = encodeValue(value);
    promised.value ??= bytes;
    promised.author ??= author;
    if (Buffer.compare(promised.value, bytes) !== 0) {
      throw new InvalidArgumentError("this ballot is for another value: propose what phase 1 found, or outbid it");
    }

    // Unlike a promise, a vote allows an equal `lastBallot`: the acceptor has usually promised this very ballot.
    const isVote = ({ lastBallot }: Pick<AcceptorState, "lastBallot">): boolean =>
      compareBallots(ballot, lastBallot) >= 0;
    const request = { ...this.register, ballot, value, author: promised.author };
    const replies = await this.#acceptors.seekQuorum(METHODS.accept, request, isVote, this.#hasProposed, ends);
    const ok = replies.filter(isVote).length >= this.#acceptors.quorum;
    return { ok, highest: highestBallot(replies.map(({ lastBallot }) => lastBallot)) };
  }

  /**
   * Given a value, proposes it unless another may already be chosen, and returns the chosen one. Without a value, reads
   * the register: it completes another proposer's unfinished write, and returns null if nothing was chosen when it
   * began. It retries until it succeeds, times out or is aborted.
   * @throws TimeoutError, AbortError (whose `maybeApplied` says whether the value may be chosen, now or later),
   * TrimmedError, QuorumFailedError, EncodeError.
   */
  runPaxos(value: unknown, options?: CallOptions): Promise<Outcome>;
  runPaxos(value?: undefined, options?: CallOptions): Promise<Outcome | null>;
  runPaxos(value?: unknown, options: CallOptions = {}): Promise<Outcome | null> {
    return this.#decide("runPaxos", value === undefined ? null : { value, author: null }, options);
  }

  /** Finishes another proposer's write. It is like `runPaxos`, but the value keeps its original author. */
  finish(own: Own | null, options: CallOptions = {}): Promise<Outcome | null> {
    return this.#decide("finish", own, options);
  }

  async #decide(call: string, own: Own | null, options: CallOptions): Promise<Outcome | null> {
    checkOptions(call, options, CALL_OPTIONS);
    // Copy the value, so that the caller's later mutations do not change the proposal.
    const copy = own && { value: copyOf(own.value), author: own.author };
    if (this.#isBusy) {
      throw new InvalidArgumentError("a proposer handles one call at a time; create one for each concurrent call");
    }

    this.#hasProposed = false;
    const what = `${own === null ? "reading" : "writing"} ${nameOf(this.register)}`;
    const maybeApplied = (): boolean => this.#hasProposed;
    return runWithDeadline(this.#runtime.clock, what, options, maybeApplied, (signal) => {
      this.#isBusy = true;
      return this.#run(copy, signal).finally(() => (this.#isBusy = false));
    });
  }

  /** Runs rounds of Paxos until the register is decided. If `own` is null, the call is a read. */
  async #run(own: Own | null, signal: AbortSignal): Promise<Outcome | null> {
    const backoff = proposerBackoff(this.#random);
    /** Ballots under which the value was proposed as this call's own. */
    const authored: Ballot[] = [];

    for (let attempt = 0; ; attempt++) {
      if (attempt > 0) await this.#runtime.clock.sleep(backoff.next(), signal);
      signal.throwIfAborted();

      // A read first tries to do without Paxos.
      if (own === null) {
        const read = await quorumRead(this.#acceptors, this.register);
        // A decided read without a proposal means that the register has no value.
        if (read?.isDecided) return read.proposal && { value: read.proposal.value, ours: false };
        // No quorum has replied.
        if (read === null) continue;
        signal.throwIfAborted();
      }

      const promises = await this.phase1();
      signal.throwIfAborted();
      if (!promises.ok) {
        this.outbid(promises.highest);
        continue;
      }

      // If no acceptor of the quorum has voted, nothing is chosen. A read ends here, and a write may use its value.
      const isFree = promises.found === null;
      if (isFree && own === null) return null;
      const isNewValue = isFree && own?.author === null;
      if (isNewValue) {
        authored.push(this.#ballot);
        this.#hasProposed = true;
      }

      // A value that phase 1 found takes precedence, because it may already be chosen. Only a new value lacks an
      // author.
      const proposal = promises.found ?? (own as Own);
      const author = proposal.author ?? this.#ballot;

      const votes = await this.phase2(proposal.value, undefined, author);
      if (votes.ok) {
        this.#acceptors.notify(METHODS.learn, { ...this.register, ballot: this.#ballot });
        // The value is the caller's also if an earlier round proposed it, and this round has found it.
        const ours = authored.some((ballot) => compareBallots(ballot, author) === 0);
        return { value: proposal.value, ours };
      }
      this.outbid(votes.highest);
    }
  }
}
