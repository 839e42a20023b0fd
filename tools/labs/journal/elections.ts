// Part of the lab tester. Reconstructs the elections of one Raft group from a run's journal (its event log), without
// knowing the names of its RPCs.
//
// Terms travel with messages, so a server whose term rises above every term that it has heard of has started an
// election. The calls that it makes at that instant are its vote requests; a pre-vote precedes the rise and is never
// among them. A peer can have voted for a server only if a message that it sent in that term or a later one has reached
// the server.
import type { ObservedCall } from "../../../labrpc/internal.js";
import { decode } from "../../../runtime/index.js";
import { pathOf, type Fact, type FactOf } from "./facts.js";

/** The reply to a vote request. */
export interface Ballot {
  readonly voter: number;
  /** The voter's term when it replied. */
  readonly term: number;
  /** Null if the reply cannot be interpreted. */
  readonly isGranted: boolean | null;
  /** True if a field's name says that it is a vote. Otherwise `isGranted` is a guess, which must not fail a run. */
  readonly isCertain: boolean;
  /** True once the reply has reached the candidate. */
  isDelivered: boolean;
  /** True if the reply arrived only after the campaign had ended. */
  isLate: boolean;
}

/** One server's attempt to be elected in one term. */
export interface Campaign {
  readonly candidate: number;
  readonly term: number;
  readonly at: number;
  /** The vote requests, each with its reply if there was one. */
  readonly requests: Map<ObservedCall, Ballot | null>;
  /** The peers that the candidate has called for any reason during this term. */
  readonly called: Set<number>;
  /** The time at which the candidate won, left the term or crashed. */
  endedAt: number | null;
  isWon: boolean;
}

interface Member {
  term: number;
  /** The highest term over all restarts. */
  highestTerm: number;
  /** By peer, the highest term in which that peer sent a message that has reached this server. */
  readonly heard: Map<number, number>;
  campaign: Campaign | null;
}

export class Elections {
  /** In the order in which they began. */
  readonly campaigns: Campaign[] = [];
  /** The number of votes that a leader needs, including its own. */
  readonly quorum: number;
  readonly #members = new Map<number, Member>();
  /** The sender's term for the latest message of each call: first the request, then the reply. */
  readonly #terms = new WeakMap<ObservedCall, number>();
  readonly #campaigns = new WeakMap<ObservedCall, Campaign>();

  constructor(members: readonly number[], facts: readonly Fact[] = []) {
    this.quorum = Math.floor(members.length / 2) + 1;
    for (const server of members) {
      this.#members.set(server, { term: 0, highestTerm: 0, heard: new Map(), campaign: null });
    }
    for (const fact of facts) if (this.concerns(fact)) this.add(fact);
  }

  /** Returns true for a fact about a member, or about a call between two members. */
  concerns(fact: Fact): boolean {
    if ("server" in fact) return this.#members.has(fact.server);
    if (!("call" in fact)) return false;
    const { from, to, isClient } = pathOf(fact.call);
    return !isClient && from !== to && this.#members.has(from) && this.#members.has(to);
  }

  /** Takes the next fact, which must concern this group. */
  add(fact: Fact): void {
    if (fact.type === "state") {
      this.#changeState(fact);
    } else if (fact.type === "crashed") {
      this.#changeState({ ...fact, type: "state", term: 0, isLeader: false });
    } else if (fact.type === "sent") {
      this.#send(fact);
    } else if (fact.type === "replied") {
      this.#reply(fact);
    } else if (fact.type === "arrived") {
      const { from, to } = pathOf(fact.call);
      this.#hear(to, from, fact.call);
    } else if (fact.type === "answered") {
      const { from, to } = pathOf(fact.call);
      this.#hear(from, to, fact.call);
      const campaign = this.campaignOf(fact.call);
      const ballot = campaign?.requests.get(fact.call);
      if (campaign && ballot) Object.assign(ballot, { isDelivered: true, isLate: campaign.endedAt !== null });
    }
  }

  /** Returns the campaign of a vote request, or undefined for any other call. */
  campaignOf(call: ObservedCall): Campaign | undefined {
    return this.#campaigns.get(call);
  }

  /** Returns the term that the sender of the call's latest message was in. */
  termOf(call: ObservedCall): number | undefined {
    return this.#terms.get(call);
  }

  /** Returns every peer that can have voted for `server` in `term`. Some of them may have refused. */
  possibleVoters(server: number, term: number): number[] {
    return [...this.#member(server).heard].filter(([, heard]) => heard >= term).map(([peer]) => peer);
  }

  #member(server: number): Member {
    return this.#members.get(server) as Member;
  }

  #changeState({ server, term, isLeader, at }: FactOf<"state">): void {
    const member = this.#member(server);
    const { campaign } = member;
    if (campaign !== null && campaign.endedAt === null) {
      campaign.endedAt = at;
      campaign.isWon = isLeader && term === campaign.term;
    }
    if (term !== member.term) member.campaign = null;
    if (term > member.highestTerm && this.possibleVoters(server, term).length === 0) {
      const outcome = { endedAt: isLeader ? at : null, isWon: isLeader };
      member.campaign = { candidate: server, term, at, requests: new Map(), called: new Set(), ...outcome };
      this.campaigns.push(member.campaign);
    }
    member.term = term;
    member.highestTerm = Math.max(member.highestTerm, term);
  }

  #send({ call, at }: FactOf<"sent">): void {
    const { from, to } = pathOf(call);
    const { term, campaign } = this.#member(from);
    this.#terms.set(call, term);
    if (campaign === null || campaign.endedAt !== null) return;
    campaign.called.add(to);
    const isRepeated = (first: ObservedCall): boolean =>
      first.method === call.method && Buffer.compare(first.request, call.request) === 0;
    // A call is a vote request if it is sent as the campaign begins, or repeats such a call.
    if (at !== campaign.at && ![...campaign.requests.keys()].some(isRepeated)) return;
    campaign.requests.set(call, null);
    this.#campaigns.set(call, campaign);
  }

  #reply({ call, reply }: FactOf<"replied">): void {
    const voter = pathOf(call).to;
    const { term } = this.#member(voter);
    this.#terms.set(call, term);
    if (!(reply instanceof Uint8Array)) return;
    this.campaignOf(call)?.requests.set(call, {
      voter,
      term,
      ...readVote(decode(reply)),
      isDelivered: false,
      isLate: false,
    });
  }

  #hear(server: number, peer: number, call: ObservedCall): void {
    const { heard } = this.#member(server);
    // A call that a server makes in its constructor precedes the journal, so its term is unknown.
    const term = this.#terms.get(call) ?? this.#member(peer).term;
    heard.set(peer, Math.max(heard.get(peer) ?? 0, term));
  }
}

/** Reads a reply by its one flag with a name like `voteGranted`, or else guesses from its only flag. */
function readVote(reply: unknown): Pick<Ballot, "isGranted" | "isCertain"> {
  const flags = flagsOf(reply, "");
  const named = flags.filter(([name]) => /^(is_?)?(vote_?)?granted$/i.test(name));
  const [only, ...others] = named.length > 0 ? named : flags;
  if (only === undefined || others.length > 0) return { isGranted: null, isCertain: false };
  const [, isGranted] = only;
  return { isGranted, isCertain: named.length > 0 };
}

function flagsOf(value: unknown, name: string): [string, boolean][] {
  if (typeof value === "boolean") return [[name, value]];
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return [];
  return Object.entries(value).flatMap(([key, field]) => flagsOf(field, key));
}

/** Returns the replies that have reached the candidate, one for each voter. */
export function ballotsOf({ requests }: Campaign): Ballot[] {
  const delivered = [...requests.values()].filter((ballot) => ballot !== null).filter((ballot) => ballot.isDelivered);
  return [...new Map(delivered.map((ballot) => [ballot.voter, ballot])).values()];
}
