// The Paxos oracle: it observes every event of a simulated run, and reports each violated invariant.
//
// An instance is a log index. A stop sign is an entry that changes the members, after which its ballot may propose
// nothing. A probe is a pre-vote, which promises nothing. Paxos shares its state and storage with Raft, so some fields
// have Raft's names:
//
//   state.term, disk.term   the ballot that the server has promised
//   disk.termAt(instance)   the ballot of the server's vote in that instance
//   entry.term              the entry's "author": the ballot that first proposed it
//   disk.base               the instance up to which the disk has only a snapshot

import {
  decodeMembers,
  EntryType,
  HardStateAt,
  isSameList,
  type Entry,
  type MemberList,
} from "../../../consensus/index.js";
import { proposerOf, votesIn, type InstanceVote, type PaxosEffect, type PaxosReply } from "../../../paxos/internal.js";
import type { PaxosRequest, PaxosState, Vote } from "../../../paxos/internal.js";
import { LogOracle } from "./log-oracle.js";
import { haveSameData } from "./logs.js";
import { describeMembers } from "./members.js";
import type { ClusterEventOf } from "../observer.js";
import type { Invariant } from "../invariant-list.js";

/**
 * The value proposed for one instance in one ballot, and a bit mask of the acceptors that ever durably voted for it.
 */
interface Proposal {
  readonly entry: Entry;
  voters: number;
}

/** A ballot in which a server has led. It has one list of members, so it ends at the next stop sign. */
interface Ballot {
  /** The commit index of its leader when phase 1 ended, and the members as of that index. */
  readonly from: number;
  readonly members: MemberList;
  /** The lowest instance for which it has proposed members, and the highest for which it has proposed anything. */
  stopAt: number;
  last: number;
}

/** What is remembered of one server's current boot. */
interface Boot {
  readonly number: number;
  term: number;
  commitIndex: number;
  /** The ballot in which it leads; 0 while it does not. */
  leads: number;
}

/**
 * Checks Paxos's safety properties after each event: "Paxos Made Simple" §2, and that promises, votes and learned
 * values are backed by durable state. It judges by what is on each disk, including those of acceptors that are down. A
 * value is chosen once a majority of the instance's members has ever had durable votes for it in one ballot of those
 * members, whatever they voted later. Each check is incremental: it examines only what the event changed.
 */
export class PaxosOracle extends LogOracle {
  readonly #boots: Boot[];
  /** By instance, then by ballot. */
  readonly #proposals: Map<number, Proposal>[] = [];
  /** By instance: the value, and the lowest ballot in which it was chosen. */
  readonly chosen: (Vote | undefined)[] = [];
  /** For each ballot, a bit mask of the acceptors that ever durably promised it. */
  readonly #promises = new Map<number, number>();
  readonly #ballots = new Map<number, Ballot>();
  /** The instances in which members are chosen, in ascending order. */
  readonly #stops: number[] = [];
  /** For each ballot, the server boot that proposed in it. */
  readonly #ballotUsers = new Map<number, string>();
  /** For each server, the requests for which it has voted but not yet sent a reply. */
  readonly #accepted: readonly Set<number>[];

  constructor(servers: number, fail: (rule: Invariant, message: string) => void, initialMembers = servers) {
    super(servers, fail, initialMembers);
    this.#boots = Array.from({ length: servers }, () => ({ number: 0, term: 0, commitIndex: 0, leads: 0 }));
    this.#accepted = Array.from({ length: servers }, () => new Set());
  }

  protected override committedAt(instance: number): Entry | undefined {
    return this.chosen[instance]?.entry;
  }

  // ---- boots and disks ----------------------------------------------------------------------------------------------

  started({ server, boot, stored }: ClusterEventOf<"started">): void {
    const snapshot = this.recover(server, stored, "promisesGrow");
    const { hardState, term } = this.disk(server);
    const first = (snapshot?.index ?? 0) + 1;
    const commitIndex = Math.max(first - 1, (hardState?.[HardStateAt.chosen] as number | undefined) ?? 0);
    this.#boots[server] = { number: boot, term, commitIndex, leads: 0 };
    this.#accepted[server]?.clear();

    this.#promise(server, term);
    const votes = votesIn(first, stored.entries);
    for (const vote of votes) this.#vote(server, vote);
    for (let i = first; i <= commitIndex; i++) {
      this.#checkChosen(server, i, votes.find(({ instance }) => instance === i)?.entry, "restarts with");
    }
    this.beginService(server, snapshot);
  }

  /** A new incarnation cannot know the ballots that the old one tried in vain, and may try them again. */
  override wiped(event: ClusterEventOf<"wiped">): void {
    super.wiped(event);
    for (const ballot of this.#ballotUsers.keys()) {
      if (proposerOf(ballot) === event.server && !this.#ballots.has(ballot)) this.#ballotUsers.delete(ballot);
    }
  }

  writing({ server, write }: ClusterEventOf<"writing">): void {
    this.disk(server).pending.push(write);
    for (const vote of votesIn(write.firstIndex, write.entries)) this.#propose(vote, `server ${server} votes for`);
  }

  durable({ server, write }: ClusterEventOf<"durable">): void {
    const disk = this.disk(server);
    const promised = disk.term;
    const votes = votesIn(write.firstIndex, write.entries);
    for (const { ballot, instance } of votes) {
      const before = disk.termAt(instance) ?? 0;
      if (instance <= disk.base || before <= ballot) continue;
      this.fail("votesStay", `server ${server} replaces its vote of ballot ${before} by one of ballot ${ballot}`);
    }

    if (!disk.acknowledge(write)) {
      return this.fail("diskOrder", `server ${server}: a write became durable before an earlier one`);
    }
    if (disk.term < promised) {
      this.fail("promisesGrow", `server ${server} goes from promise ${promised} to ${disk.term}`);
    }
    this.#promise(server, disk.term);

    for (const vote of votes) {
      const { ballot, entry, instance } = vote;
      // A vote implies a promise of its ballot, so that promise must be on the disk too.
      if (ballot > disk.term) this.fail("promiseKept", `server ${server} votes in ${ballot}, promised is ${disk.term}`);
      // A vote below the earlier promise breaks it. Only a value that is already chosen may be stored in any ballot.
      if (ballot < promised && !isSame(this.chosen[instance]?.entry, entry)) {
        this.fail(
          "promiseKept",
          `server ${server} votes in ballot ${ballot} of instance ${instance}, promised is ${promised}`,
        );
      }
      this.#vote(server, vote);
    }
  }

  #promise(server: number, ballot: number): void {
    this.#promises.set(ballot, (this.#promises.get(ballot) ?? 0) | this.members.bit(server));
  }

  /**
   * Records a proposal. Once a value is chosen, no higher ballot may propose another one (P2 in "Paxos Made Simple").
   */
  #propose({ ballot, entry, instance }: InstanceVote, who: string): Proposal {
    const proposals = (this.#proposals[instance] ??= new Map());
    let proposal = proposals.get(ballot);
    if (proposal === undefined) {
      proposal = { entry, voters: 0 };
      proposals.set(ballot, proposal);
      this.#onFirstProposal({ ballot, entry, instance });
    } else if (!isSame(proposal.entry, entry)) {
      this.fail("oneProposal", `${who} another value in ballot ${ballot} of instance ${instance} than others know`);
    }
    const chosen = this.chosen[instance];
    if (chosen !== undefined && chosen.ballot <= ballot && !isSame(chosen.entry, entry)) {
      this.fail(
        "chosenProposed",
        `${who} another value in ballot ${ballot} of instance ${instance} than was chosen in ballot ${chosen.ballot}`,
      );
    }
    return proposal;
  }

  /**
   * Records a ballot's first proposal for an instance. It must not follow a stop sign. If it is one, it must be a legal
   * change of the members.
   */
  #onFirstProposal({ ballot, entry, instance }: InstanceVote): void {
    const led = this.#ballots.get(ballot);
    if (led === undefined) return;
    led.last = Math.max(led.last, instance);
    if (entry.type === EntryType.members) led.stopAt = Math.min(led.stopAt, instance);
    if (led.last > led.stopAt) {
      this.fail("stopSign", `ballot ${ballot} proposes members in instance ${led.stopAt}, and a value in ${led.last}`);
    }
    if (entry.type !== EntryType.members) return;
    for (let i = led.from + 1; i < instance; i++) {
      if (this.chosen[i] !== undefined) continue;
      this.fail("stopSign", `ballot ${ballot} proposes members in instance ${instance} before ${i} is chosen`);
    }

    // A change that an earlier ballot has authored was checked then.
    if (entry.term !== ballot) return;
    // Raft's rule that a change waits for the previous one is met by the checks above.
    const isSettled = true;
    this.members.checkChange(proposerOf(ballot), led.members, decodeMembers(entry.data), isSettled);
  }

  /** Returns the members whose votes count in an instance: those of the last stop sign that is chosen before it. */
  #acceptorsOf(instance: number): MemberList {
    return this.members.committedAt(instance - 1);
  }

  /** Whether a stop sign is chosen in an instance after `from` and before `to`. */
  #hasStopBetween(from: number, to: number): boolean {
    return (this.#stops.findLast((stop) => stop < to) ?? 0) > from;
  }

  /** Records a durable vote, and the value as chosen if the vote completes a majority. */
  #vote(server: number, vote: InstanceVote): void {
    const { ballot, entry, instance } = vote;
    const proposal = this.#propose(vote, `server ${server} has voted for`);
    proposal.voters |= this.members.bit(server);
    if (!this.members.isQuorum(this.#acceptorsOf(instance), proposal.voters)) return;
    // A ballot chooses nothing beyond a stop sign, because the later instances belong to other members. Only a
    // ballot with a known leader has members of its own, so no other is checked.
    const led = this.#ballots.get(ballot);
    if (led !== undefined && this.#hasStopBetween(led.from, instance)) return;

    const known = this.chosen[instance];
    if (known !== undefined && !isSame(known.entry, entry)) {
      return this.fail(
        "oneValue",
        `instance ${instance}: author ${known.entry.term}'s value was chosen in ballot ${known.ballot}, ` +
          `author ${entry.term}'s in ballot ${ballot}`,
      );
    }
    if (known !== undefined && known.ballot <= ballot) return;
    this.chosen[instance] = { ballot, entry };
    if (known === undefined && entry.type === EntryType.members) this.#onStopSignChosen(instance, entry);

    for (const [other, { entry: value }] of this.#proposals[instance] as Map<number, Proposal>) {
      if (other > ballot && !isSame(value, entry)) {
        this.fail(
          "chosenProposed",
          `instance ${instance}: ballot ${other} has another value than ballot ${ballot}, in which one is chosen`,
        );
      }
    }
  }

  /**
   * Hands all later instances to the new members. A value that the old members seemed to have chosen there is dropped.
   * No server can have committed it, because servers commit in order, and this instance was not chosen yet.
   */
  #onStopSignChosen(instance: number, entry: Entry): void {
    this.#stops.push(instance);
    this.members.commit(instance, decodeMembers(entry.data));
    this.chosen.length = instance + 1;
  }

  /**
   * Any server may win a ballot, so each majority must include a disk from which phase 1 would learn each chosen value.
   */
  override checkPossibleElections(): void {
    for (let instance = 1; instance < this.chosen.length; instance++) {
      const chosen = this.chosen[instance];
      if (chosen === undefined) continue;
      let unaware = 0;
      for (const [slot, disk] of this.disks.entries()) {
        if (instance > disk.base && (disk.termAt(instance) ?? 0) < chosen.ballot) unaware |= 1 << slot;
      }
      if (!this.members.isQuorum(this.#acceptorsOf(instance), unaware)) continue;
      this.fail("chosenProposed", `a server could win an election without the value chosen in instance ${instance}`);
    }
  }

  #hasVoted(server: number, instance: number, ballot: number): boolean {
    const voters = this.#proposals[instance]?.get(ballot)?.voters ?? 0;
    return (voters & this.members.bit(server)) !== 0;
  }

  // ---- steps --------------------------------------------------------------------------------------------------------

  paxosStepped({ seq, server, input, effects, state }: ClusterEventOf<"paxosStepped">): void {
    const boot = this.#boot(server);
    const { term, commitIndex, role } = state;
    if (term < boot.term) this.fail("promisesGrow", `server ${server} goes from promise ${boot.term} to ${term}`);
    boot.term = term;
    this.checkNoDataLossAlarm(server, effects);
    if (input.type === "request") this.#checkReplyEffects(server, input.request, input.message, effects);

    if (role !== "leader") {
      boot.leads = 0;
    } else if (boot.leads !== term) {
      boot.leads = term;
      this.#checkNewLeader(server, state);
    }
    if (commitIndex !== boot.commitIndex) this.#checkCommit(server, boot, state, effects);

    if (role === "follower") return;
    // Before it has committed any change, a founder knows the initial members, and any other server knows none.
    const initialMembers = this.members.firstOf(server);
    const knownMembers = this.members.committedAt(commitIndex, initialMembers);
    this.members.checkCampaign(server, knownMembers);

    if (role !== "leader") return;
    if (this.#hasStopBetween((this.#ballots.get(term) as Ballot).from, commitIndex + 1)) {
      this.fail("ballotMembers", `leader ${server} keeps ballot ${term} after it has learned new members`);
    }
    if (!state.config.leaseReads) this.members.checkReads(server, seq, input, effects, knownMembers);
  }

  #checkReplyEffects(server: number, request: number, message: PaxosRequest, effects: readonly PaxosEffect[]): void {
    if (message.type !== "accept" && message.type !== "prepare") return;
    for (const effect of effects) {
      if (effect.type !== "reply" || effect.request !== request) continue;
      const answer = effect.message;
      if (answer.type === "acceptReply" && message.type === "accept" && answer.ballot === message.ballot) {
        this.#accepted[server]?.add(request);
      } else if (answer.type === "prepareReply" && message.type === "prepare" && answer.granted && !answer.probe) {
        this.#checkPromisedVotes(server, message, answer);
      }
    }
  }

  /**
   * A promise (phase 1b) must report all the acceptor's votes in lower ballots, beyond its commit index. If `next` is
   * not 0, the votes from that instance on come in a later reply.
   */
  #checkPromisedVotes(
    server: number,
    { ballot, from: firstInstance }: PaxosRequest & { type: "prepare" },
    { commitIndex, next, votes }: PaxosReply & { type: "prepareReply" },
  ): void {
    const told = new Map(votes.map((vote) => [vote.instance, vote.ballot]));
    const disk = this.disk(server);
    const end = next === 0 ? disk.lastIndex + 1 : next;
    for (let instance = Math.max(firstInstance, commitIndex + 1); instance < end; instance++) {
      const voted = disk.termAt(instance) ?? 0;
      if (voted < ballot && (told.get(instance) ?? 0) < voted) {
        this.fail(
          "votesTold",
          `server ${server} promises ballot ${ballot} without its vote of ballot ${voted} in instance ${instance}`,
        );
      }
    }
  }

  #checkNewLeader(server: number, state: PaxosState): void {
    // The leader believes that earlier leaders have had all instances chosen up to `lastChosen`, inclusive.
    const { chosenBefore: lastChosen, commitIndex, log, term } = state;
    this.#checkBallotOwner(server, term);
    const members = this.members.committedAt(commitIndex);
    this.#ballots.set(term, { from: commitIndex, members, stopAt: Infinity, last: 0 });
    if (!this.members.isQuorum(members, this.#promises.get(term) ?? 0)) {
      const majority = `a majority of ${describeMembers(members)}`;
      this.fail("promisedQuorum", `server ${server} leads in ballot ${term} without durable promises of ${majority}`);
    }
    if (!isSameList(members, state.members.list)) {
      this.fail("membersKnown", `leader ${server} uses ${describeMembers(state.members.list)}, which are not chosen`);
    }
    if (this.#hasStopBetween(commitIndex, lastChosen + 1)) {
      this.fail("ballotMembers", `leader ${server} of ballot ${term} skips chosen members that it has not learned`);
    }

    for (let i = commitIndex + 1; i <= lastChosen; i++) {
      if (this.chosen[i] === undefined) {
        this.fail("committedChosen", `leader ${server} of ballot ${term} wrongly treats instance ${i} as chosen`);
      }
    }

    // Phase 1 must have found each later value that a lower ballot has chosen, up to the first stop sign.
    for (let i = Math.max(commitIndex, lastChosen) + 1; i < this.chosen.length; i++) {
      const chosen = this.chosen[i];
      if (chosen !== undefined && chosen.ballot < term && !isSame(log.voteAt(i)?.entry, chosen.entry)) {
        this.fail("chosenProposed", `leader ${server} of ballot ${term} lacks the value chosen in instance ${i}`);
      }
      if (log.typeAt(i) === EntryType.members) break;
    }
  }

  /** A ballot encodes its proposer's id, so only that server may use it, and never again after a restart. */
  #checkBallotOwner(server: number, ballot: number): void {
    const owner = proposerOf(ballot);
    const user = `server ${server} in its boot ${this.#boot(server).number}`;
    const known = this.#ballotUsers.get(ballot) ?? user;
    this.#ballotUsers.set(ballot, known);
    if (owner !== server) this.fail("ballotOwner", `server ${server} proposes in ballot ${ballot}, server ${owner}'s`);
    if (known !== user) this.fail("ballotOwner", `${user} uses ballot ${ballot} of ${known}`);
  }

  #checkCommit(server: number, boot: Boot, { commitIndex, log }: PaxosState, effects: readonly PaxosEffect[]): void {
    const before = boot.commitIndex;
    boot.commitIndex = commitIndex;
    if (!this.checkCommitGrows(server, before, commitIndex, effects)) return;
    this.maxCommitted = Math.max(this.maxCommitted, commitIndex);
    for (let index = before + 1; index <= commitIndex; index++) {
      if (index > log.lastIncludedIndex) this.#checkChosen(server, index, log.entryAt(index), "commits");
    }
    if (this.chosen[commitIndex] === undefined) {
      this.fail("committedChosen", `server ${server} commits instance ${commitIndex}, where nothing is chosen`);
    }
  }

  #checkChosen(server: number, instance: number, own: Entry | undefined, does: string): void {
    const chosen = this.chosen[instance]?.entry;
    if (chosen !== undefined && isSame(own, chosen)) return;
    const what = chosen === undefined ? "nothing is chosen" : `author ${chosen.term}'s is chosen`;
    this.fail(
      "committedChosen",
      `server ${server} ${does} author ${own?.term ?? 0}'s value in instance ${instance}, where ${what}`,
    );
  }

  // ---- outgoing messages --------------------------------------------------------------------------------------------

  paxosReleased({ server, effect }: ClusterEventOf<"paxosReleased">): void {
    if (effect.type === "send") {
      this.#checkRequest(server, effect.message);
    } else if (effect.type === "reply") {
      this.#checkReply(server, effect.request, effect.message);
    }
  }

  #checkRequest(server: number, message: PaxosRequest): void {
    const { type } = message;
    if (type === "prepare" && message.probe) return;
    if (type !== "prepare" && type !== "accept") return;
    const { ballot } = message;
    this.checkSaid(server, type, ballot);
    this.#checkBallotOwner(server, ballot);
    if (type === "prepare") return;
    this.#checkAnnouncedCommit(server, message.commitIndex);
    for (const [i, entry] of message.entries.entries()) {
      this.#propose({ ballot, entry, instance: message.first + i }, `leader ${server} proposes`);
    }
  }

  /** A server must not announce a commit index beyond the chosen prefix. */
  #checkAnnouncedCommit(server: number, commitIndex: number): void {
    if (commitIndex <= this.maxCommitted) return;
    this.fail(
      "committedChosen",
      `server ${server} reports commit index ${commitIndex}, but the highest committed is ${this.maxCommitted}`,
    );
  }

  #checkReply(server: number, request: number, message: PaxosReply): void {
    if (message.type === "learnReply") {
      for (const { entry, instance } of message.chosen) {
        if (isSame(this.chosen[instance]?.entry, entry)) continue;
        this.fail("committedChosen", `server ${server} reports a value in instance ${instance} that is not chosen`);
      }
      return;
    }
    const isPromise = message.type === "prepareReply" && message.granted && !message.probe;
    // Every reply carries the server's promised ballot, and a new promise also binds it to the request's ballot.
    const promised = isPromise ? Math.max(message.ballot, message.requestBallot) : message.ballot;
    this.checkSaid(server, message.type, promised);
    if ("commitIndex" in message) this.#checkAnnouncedCommit(server, message.commitIndex);

    if (message.type !== "acceptReply") return;
    const wasAccepted = this.#accepted[server]?.delete(request) === true;
    if (!wasAccepted) return;
    for (let i = message.first; i < message.first + message.count; i++) {
      // A server that knows what is chosen need not vote for it once more.
      if (this.chosen[i] !== undefined || this.#hasVoted(server, i, message.ballot)) continue;
      this.fail(
        "saidDurable",
        `server ${server} reports a vote in ballot ${message.ballot} of instance ${i}; that is not durable`,
      );
    }
  }

  #boot(server: number): Boot {
    return this.#boots[server] as Boot;
  }
}

/**
 * An entry's `term` is the ballot that first proposed it, its "author". That identifies a command within an instance,
 * and comparing the bytes confirms it.
 */
function isSame(a: Entry | undefined, b: Entry): boolean {
  if (a === b) return true;
  return a !== undefined && a.term === b.term && a.type === b.type && haveSameData(a, b);
}
