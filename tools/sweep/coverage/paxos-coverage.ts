// Detects the marks of Paxos, such as dueling proposers, in the events of one simulated run. ../marks.ts describes each
// mark.
//
// An instance is a log index. A server's `term` is its ballot, and an entry's `term` is the ballot that first
// proposed it. A probe is a pre-vote. A new leader finds the instances up to `chosenBefore` already chosen, and
// proposes those up to `recoveredTo` again.

import {
  votesIn,
  type InstanceVote,
  type PaxosReply,
  type PaxosRequest,
  type PaxosState,
  type Vote,
} from "../../../paxos/internal.js";
import { EntryType, type StorageWrite } from "../../../consensus/index.js";
import { Coverage } from "./coverage.js";
import type { ClusterEventOf } from "../observer.js";
import type { Plan } from "../plan/plan.js";

type Stepped = ClusterEventOf<"paxosStepped">;

/** What coverage remembers of one acceptor. */
interface Acceptor {
  commitIndex: number;
  /** The ballot that was last handed to the storage. */
  promised: number;
  /** Whether that ballot is not durable yet. */
  promiseInFlight: boolean;
  /** Its votes as they were handed to the storage, by instance. */
  readonly votes: Map<number, Vote>;
  /** Its own votes up to here are durable. */
  durableTo: number;
  /** The server from which it fetches chosen values, or null. */
  learnFrom: number | null;
  /** The snapshot that is arriving. */
  incoming: object | null;
}

const newAcceptor = (): Acceptor => ({
  commitIndex: 0,
  promised: 0,
  promiseInFlight: false,
  votes: new Map<number, Vote>(),
  durableTo: 0,
  learnFrom: null,
  incoming: null,
});

/** Returns the promised ballot that a write stores, or 0. */
const promiseIn = ({ hardState }: StorageWrite): number => (hardState?.[0] as number | undefined) ?? 0;

/** Counts the rare states of Paxos too. */
export class PaxosCoverage extends Coverage {
  readonly #acceptors: Acceptor[];

  constructor(plan: Plan) {
    super(plan);
    this.#acceptors = Array.from({ length: plan.servers }, newAcceptor);
  }

  override started(event: ClusterEventOf<"started">): void {
    super.started(event);
    const { server, stored } = event;
    const acceptor = { ...newAcceptor(), promised: (stored.hardState?.[0] as number | undefined) ?? 0 };
    const first = (stored.snapshot?.index ?? 0) + 1;
    for (const { instance, ...vote } of votesIn(first, stored.entries)) acceptor.votes.set(instance, vote);
    this.#acceptors[server] = acceptor;
  }

  override crashed(event: ClusterEventOf<"crashed">): void {
    super.crashed(event);
    if (this.#at(event.server).promiseInFlight) this.mark("promiseLost");
  }

  override writing(event: ClusterEventOf<"writing">): void {
    super.writing(event);
    const { server, write } = event;
    const acceptor = this.#at(server);
    if (promiseIn(write) > acceptor.promised) acceptor.promiseInFlight = true;
    acceptor.promised = Math.max(acceptor.promised, promiseIn(write));
    const { led } = this.seenOf(server);
    for (const vote of votesIn(write.firstIndex, write.entries)) this.#voteMarks(acceptor, led, vote);
  }

  override durable(event: ClusterEventOf<"durable">): void {
    super.durable(event);
    const { server, write } = event;
    const acceptor = this.#at(server);
    if (promiseIn(write) === acceptor.promised) acceptor.promiseInFlight = false;
    if (write.entries.length > 0) {
      acceptor.durableTo = Math.max(acceptor.durableTo, write.firstIndex + write.entries.length - 1);
    }
  }

  /** `led` is the last ballot in which this server has led. */
  #voteMarks({ votes }: Acceptor, led: number, { ballot, entry, instance }: InstanceVote): void {
    const before = votes.get(instance);
    votes.set(instance, { ballot, entry });
    if (before === undefined || before.ballot === ballot) return;
    const isSame = before.entry.term === entry.term;
    this.mark(isSame ? "voteRepeated" : "voteOverwritten");
    if (!isSame && before.ballot === led) this.mark("leaderLostWrites");
  }

  // ---- steps --------------------------------------------------------------------------------------------------------------

  paxosStepped(event: Stepped): void {
    const { server, input, state } = event;
    const acceptor = this.#at(server);
    const { role, term } = this.seenOf(server);
    if (state.role !== role || state.term !== term) this.#roleMarks(acceptor, event);
    this.markSuspicion(server, state.earlyElection !== null);
    if (input.type === "request") {
      this.#requestMarks(input.message, event);
    } else if (input.type === "reply") {
      this.#replyMarks(acceptor, input.from, input.message, event);
    } else if (input.type === "read" && state.commitIndex < state.recoveredTo) {
      this.mark("readWaitedForPhase1");
    }
    if (event.effects.length > 0) this.#logMarks(acceptor, event);
    if (state.learnFrom !== acceptor.learnFrom) {
      if (input.type === "unanswered" || (input.type === "reply" && input.message.type === "learnReply")) {
        this.mark("learnedElsewhere");
      }
      acceptor.learnFrom = state.learnFrom;
    }
    acceptor.incoming = state.incomingSnapshot;
    acceptor.commitIndex = state.commitIndex;
  }

  #roleMarks(acceptor: Acceptor, { server, input, state }: Stepped): void {
    const { role, term } = state;
    const before = this.changeRole(server, role, term, input);
    if (role === "candidate" && term > before.term) {
      if (this.hasOther(server, "candidate")) this.mark("duelingProposers");
      // `handover` is set while a leader transfers leadership to this server.
      if (state.handover !== 0) this.mark("takeOverAsked");
    }
    if (role === "leader" && before.role !== "leader") {
      this.mark("phase1Won");
      this.#takeOverMarks(acceptor, state);
    }
    if (before.role === "leader" && role !== "leader" && term > before.term) this.mark("deposedByBallot");
    if (before.role === "candidate" && role === "follower") this.mark("phase1Lost");
  }

  /** Records the marks for a new leader's first proposals. */
  #takeOverMarks({ votes }: Acceptor, { chosenBefore, commitIndex, log, recoveredTo, term }: PaxosState): void {
    if (commitIndex < chosenBefore) this.mark("leaderLearns");
    for (let i = chosenBefore + 1; i <= recoveredTo; i++) {
      const entry = log.voteAt(i)?.entry;
      if (entry === undefined) continue;
      if (entry.term === term && entry.type === EntryType.noop) {
        this.mark("holeFilled");
      } else if (entry.term < term) {
        this.mark("valueAdopted");
        if (entry.type === EntryType.members) this.mark("membersAdopted");
        if (votes.get(i)?.entry.term !== entry.term) this.mark("valueOfOthersAdopted");
      }
    }
  }

  #requestMarks(message: PaxosRequest, { server, effects, state }: Stepped): void {
    const { promised } = this.#at(server);
    const isWritten = effects.some((effect) => effect.type === "persist");
    if (message.type === "accept") {
      if (message.ballot < state.term) return this.mark("acceptRefused");
      if (message.entries.length > 0 && !isWritten) this.mark("acceptRepeated");
      if (effects.some((effect) => effect.type === "persist" && promiseIn(effect) > promised)) {
        this.mark("acceptUnprepared");
      }
      const next = state.log.voteAt(state.commitIndex + 1);
      if (message.commitIndex > state.commitIndex && next !== undefined) this.mark("oldVoteNotTaken");
    } else if (message.type === "prepare") {
      for (const effect of effects) {
        if (effect.type === "reply" && effect.message.type === "prepareReply") {
          this.#promiseMarks(message, effect.message, state, isWritten);
        }
      }
    }
  }

  #promiseMarks(
    { ballot, from, membersIndex: known = 0, probe }: PaxosRequest & { type: "prepare" },
    { granted, next }: PaxosReply & { type: "prepareReply" },
    { log, membersIndex, term }: PaxosState,
    isWritten: boolean,
  ): void {
    if (known < membersIndex) {
      this.mark("promiseRefusedMembers");
    } else if (!granted && probe) {
      this.mark(ballot > term && from <= log.lastIncludedIndex ? "probeRefusedGone" : "probeRefused");
    } else if (!granted) {
      this.mark(ballot < term ? "promiseRefusedOld" : "promiseRefusedSticky");
    } else if (!probe && !isWritten) {
      this.mark("promiseRepeated");
    }
    // `next` is the instance at which the votes continue in a further reply, or 0.
    if (next !== 0) this.mark("promiseInParts");
  }

  #replyMarks(acceptor: Acceptor, from: number, message: PaxosReply, { effects, state }: Stepped): void {
    if (message.type === "learnReply") {
      if (state.commitIndex > acceptor.commitIndex && message.snapshot === null) this.mark("learnedRange");
      if (message.snapshot?.offset === 0 && acceptor.incoming !== null) this.mark("snapshotRestart");
      if (effects.some((effect) => effect.type === "restore")) {
        this.mark("snapshotInstalled");
        if ((message.snapshot?.offset ?? 0) > 0) this.mark("snapshotChunked");
      }
      return;
    }
    if (message.ballot < state.term) this.mark("oldReply");
    if (message.type === "prepareReply") {
      const isOfUse = message.granted && !message.probe && state.role === "candidate";
      if (isOfUse && message.commitIndex > state.commitIndex) this.mark("candidateBehind");
    } else if (message.type === "acceptReply" && state.isLeader()) {
      const { inflightMessages = 0 } = state.progressOf(from) ?? {};
      if (inflightMessages >= state.config.maxInflightMessages) this.mark("windowFull");
      if (state.members.hasMajority(state.acks.get(state.commitIndex + 2) ?? 0)) this.mark("chosenOutOfOrder");
    }
  }

  #logMarks({ durableTo }: Acceptor, { input, effects, state }: Stepped): void {
    this.markEffects(effects, input, state.config.leaseReads);
    for (const effect of effects) {
      if (effect.type === "persist" && effect.snapshot !== null && input.type === "compact") {
        this.mark("snapshotTaken");
        if (state.log.lastIndex > state.log.lastIncludedIndex) this.mark("snapshotWithVotes");
      } else if (effect.type === "commit" && state.isLeader()) {
        if (effect.index > Math.max(durableTo, state.chosenBefore)) this.mark("commitWithoutLeaderDisk");
      }
    }
    if (input.type === "unanswered" && state.isLeader()) this.mark("retreat");
  }

  #at(server: number): Acceptor {
    return this.#acceptors[server] as Acceptor;
  }
}
