// The lab tester's safety monitor. It checks Raft's safety rules on one group after each event of a run, as far as they
// can be observed from outside.
//
// A violation fails the student's test, so every check is conservative: it relies on getState(), on the messages that
// were delivered and on what was applied, and it accuses only if no correct Raft could have behaved in that way.
import { lostEntryHint, undecided } from "./reports/causes.js";
import { ballotsOf, Elections } from "./journal/elections.js";
import { pathOf, type Fact, type FactOf } from "./journal/facts.js";
import { LabError } from "./lab-error.js";

interface Member {
  term: number;
  isLeader: boolean;
  isUp: boolean;
  /** The highest term in which the server has led or delivered a reply. It must have persisted that term. */
  durableTerm: number;
  /** How often the server has been started. */
  boots: number;
}

/** A vote, or a victory that implies votes. */
interface Choice {
  readonly candidate: number;
  /** Each voter's `boots` at the time. If two choices differ in it, the voter has restarted between them. */
  readonly voters: ReadonlyMap<number, number>;
}

interface Committed {
  readonly msg: Extract<FactOf<"applied">["msg"], { type: "command" }>;
  /** The first server that applied the entry, and its term then. The entry was committed in that term or before. */
  readonly server: number;
  readonly inTerm: number;
}

export class SafetyMonitor {
  readonly #elections: Elections;
  readonly #members = new Map<number, Member>();
  /** The winner of each term. */
  readonly #leaders = new Map<number, Choice>();
  /** By voter and term. */
  readonly #votes = new Map<string, Choice>();
  /** The first entry that any server applied at each log index. */
  readonly #committed = new Map<number, Committed>();

  constructor(members: readonly number[]) {
    this.#elections = new Elections(members);
    for (const server of members) {
      this.#members.set(server, { term: 0, isLeader: false, isUp: false, durableTerm: 0, boots: 0 });
    }
  }

  /** Takes the next fact (event) of the run's journal, and returns the violation that it shows, or null. */
  check(fact: Fact): LabError | null {
    if (!this.#elections.concerns(fact)) return null;
    this.#elections.add(fact);
    if (fact.type === "state") return this.#checkState(fact);
    if (fact.type === "sent") return this.#checkRestored(pathOf(fact.call).from);
    if (fact.type === "arrived") return this.#checkRestored(pathOf(fact.call).to);
    if (fact.type === "answered") return this.#checkReply(fact);
    if (fact.type === "accepted") return this.#checkAccepted(fact);
    if (fact.type === "applied") return this.#checkApplied(fact);
    if (fact.type === "started") this.#member(fact.server).boots++;
    if (fact.type === "started" || fact.type === "crashed") {
      Object.assign(this.#member(fact.server), { term: 0, isLeader: false, isUp: fact.type === "started" });
    }
    return null;
  }

  #member(server: number): Member {
    return this.#members.get(server) as Member;
  }

  #choice(candidate: number, voters: readonly number[]): Choice {
    return { candidate, voters: new Map(voters.map((voter) => [voter, this.#member(voter).boots])) };
  }

  #checkState({ server, term, isLeader }: FactOf<"state">): LabError | null {
    const member = this.#member(server);
    const before = { ...member };
    Object.assign(member, { term, isLeader });
    if (term < before.term) {
      return new LabError(`S${server} went back from term ${before.term} to term ${term}`, "termsGrow", {
        hint: "Adopt a message's term only if it is higher than currentTerm, and reject a request with a lower one (§5.1).",
      });
    }
    if (!isLeader || this.#leaders.get(term)?.candidate === server) return null;
    member.durableTerm = Math.max(member.durableTerm, term);
    if (before.isLeader && this.#elections.campaigns.every((each) => each.candidate !== server || each.term !== term)) {
      return new LabError(`S${server} leads term ${term}, in which it was never a candidate`, "needsMajority", {
        hint: `S${server} led term ${before.term} and adopted term ${term}, but did not step down. A server that sees a higher term becomes a follower (§5.1).`,
      });
    }
    return this.#checkVictory(server, term);
  }

  #checkVictory(server: number, term: number): LabError | null {
    const voters = [server, ...this.#elections.possibleVoters(server, term)];
    if (voters.length < this.#elections.quorum) {
      const message = `S${server} leads term ${term} with at most ${voters.length} of ${this.#members.size} votes`;
      return new LabError(message, "needsMajority", { hint: this.#explainMinority(server, term, voters) });
    }
    const second = this.#choice(server, voters);
    const first = this.#leaders.get(term);
    this.#leaders.set(term, second);
    if (first === undefined) return this.#checkVote(server, term, server);
    const message = `term ${term} has two leaders: S${first.candidate} and S${server}`;
    // Two majorities always share a server.
    const voter = voters.findLast((each) => first.voters.has(each)) as number;
    // `undecided` makes a hint that lists possible causes, and leaves out those that are false.
    const hint = undecided("", ["Count only the replies that grant a vote.", ...rulesOfVotes(voter, first, second)]);
    return new LabError(message, "oneLeader", { hint });
  }

  #explainMinority(server: number, term: number, voters: readonly number[]): string {
    const { campaigns, quorum } = this.#elections;
    const previous = campaigns.findLast((each) => each.candidate === server && each.term < term);
    const ballots = previous === undefined || previous.isWon ? [] : ballotsOf(previous);
    const stale = ballots.find(({ voter, isGranted }) => isGranted !== false && !voters.includes(voter));
    const majority = `A majority of ${this.#members.size} servers is ${quorum}: require more than peers.length / 2 votes, and count each voter once.`;
    if (stale === undefined) return majority;
    return undecided(`S${stale.voter} has replied to S${server} only in the earlier term ${stale.term}.`, [
      "Count no stale vote: after each await, check that the term is still that of the request, and count each election afresh.",
      majority,
    ]);
  }

  /** A server may load its state asynchronously, so its term is checked only when it takes part in a call. */
  #checkRestored(server: number): LabError | null {
    const { term, durableTerm, isUp } = this.#member(server);
    if (!isUp || term >= durableTerm) return null;
    // The comparison also fails for a value such as undefined or NaN, which says nothing about a restart.
    if (!Number.isInteger(term)) {
      return new LabError(`the term of S${server} is not an integer`, undefined, {
        hint: "Check what getState() returns, and each assignment to currentTerm.",
      });
    }
    return new LabError(`S${server} was in term ${durableTerm}, and restarted in term ${term}`, "termsGrow", {
      hint: "Persist currentTerm whenever it changes, before you reply or request votes, and restore it in makeRaft.",
    });
  }

  #checkReply({ call }: FactOf<"answered">): LabError | null {
    const member = this.#member(pathOf(call).to);
    member.durableTerm = Math.max(member.durableTerm, this.#elections.termOf(call) ?? 0);
    const campaign = this.#elections.campaignOf(call);
    const ballot = campaign?.requests.get(call);
    // A ballot is the reply to a vote request. `isCertain` means that `isGranted` was read from a field with a known
    // name, and is no guess.
    if (!campaign || !ballot?.isCertain || !ballot.isGranted || ballot.term !== campaign.term) return null;
    return this.#checkVote(ballot.voter, campaign.term, campaign.candidate);
  }

  #checkVote(voter: number, term: number, candidate: number): LabError | null {
    const second = this.#choice(candidate, [voter]);
    const first = this.#votes.get(`${voter} ${term}`) ?? second;
    this.#votes.set(`${voter} ${term}`, first);
    if (first.candidate === candidate) return null;
    const message = `S${voter} voted for S${first.candidate} and for S${candidate} in term ${term}`;
    return new LabError(message, "oneVote", { hint: undecided("", rulesOfVotes(voter, first, second)) });
  }

  #checkAccepted({ server, index }: FactOf<"accepted">): LabError | null {
    const { term, isLeader } = this.#member(server);
    if (!isLeader) {
      return new LabError(`S${server} accepted a command although it does not lead`, "needsMajority", {
        hint: "On a follower or candidate, start() must leave the log alone and return isLeader: false.",
      });
    }
    const committed = this.#committed.get(index);
    // A deposed leader may reuse an index that its successor has committed.
    if (committed === undefined || committed.inTerm > term) return null;
    const message = `a committed entry is lost: S${committed.server} applied index ${index}, but S${server}, the leader of term ${term}, puts a new command there`;
    const appends = "A leader only appends to its log, and start() returns the index of the new entry.";
    return new LabError(message, "keepsCommitted", {
      hint: committed.msg.term === term ? appends : this.#explainLoss(),
    });
  }

  #explainLoss(): string {
    return lostEntryHint([...this.#members.values()].some(({ boots }) => boots > 1));
  }

  #checkApplied({ server, msg }: FactOf<"applied">): LabError | null {
    if (msg.type !== "command") return null;
    const first = this.#committed.get(msg.index) ?? { msg, server, inTerm: this.#member(server).term };
    this.#committed.set(msg.index, first);
    // Log Matching makes an entry's term its identity. Commands are not compared, because a service may modify its own.
    if (first.msg.term === msg.term) return null;
    const message = `at index ${msg.index}, S${first.server} applied an entry of term ${first.msg.term} and S${server} one of term ${msg.term}`;
    const isMislabeled = first.msg.command === msg.command && msg.term === this.#member(server).term;
    if (isMislabeled) {
      return new LabError(message, "sameLogs", {
        hint: `Both applied the same command, and ${msg.term} is the current term of S${server}. Send the entry's own term to applyCh.`,
      });
    }
    if (!this.#member(server).isLeader) return new LabError(message, "sameLogs");
    return new LabError(message, "keepsCommitted", { hint: this.#explainLoss() });
  }
}

/** Returns the rules that should have kept `voter` from making both choices. */
function rulesOfVotes(voter: number, first: Choice, second: Choice): (string | false)[] {
  const hasRestarted = first.voters.get(voter) !== second.voters.get(voter);
  return [
    hasRestarted &&
      `Persist votedFor before you grant a vote, and restore it in makeRaft. S${voter} restarted in that term.`,
    "Grant a vote only if votedFor is null or that candidate.",
    "Set votedFor when you vote, and clear it only when the term rises.",
    first.candidate === voter && `A candidate, as S${voter} was, must set votedFor to itself.`,
    first.candidate === 0 && "A vote for S0 is a vote, although `!votedFor` is true for it.",
  ];
}
