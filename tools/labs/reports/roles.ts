// Part of the lab tester. Infers the roles and votes that the page of a failed run shows. `getState()` tells only the
// term and whether a server leads.
//
// A server is a candidate from the start of its campaign until it wins, leaves the term, or is called by the term's
// leader. Its votes are its own and the grants that have reached it. A student may name a reply's fields freely, so a
// grant can be hard to recognize. But the run is over when the page is made. If a winner received only one kind of
// reply, that kind is a grant, and the other replies are compared with it.
import type { ObservedCall } from "../../../labrpc/internal.js";
import { decode, getOrMake } from "../../../runtime/index.js";
import { Elections, type Ballot, type Campaign } from "../journal/elections.js";
import { ofType, pathOf, type Fact, type FactOf } from "../journal/facts.js";
import type { Journal } from "../journal/journal.js";

/** The part of a server's state that concerns elections. */
export interface Standing {
  role: "follower" | "candidate" | "leader";
  term: number;
  votedFor: number | null;
  leader: number | null;
  /** The servers whose votes this candidate or leader has received. */
  votes: readonly number[];
}

const follower = (term: number): Standing => ({ role: "follower", term, votedFor: null, leader: null, votes: [] });

export class Roles {
  readonly #standings: Standing[];
  readonly #campaigns: readonly Campaign[];
  readonly #voteRequests = new Map<ObservedCall, Campaign>();
  readonly #grants: ReadonlySet<ObservedCall>;
  /** The calls that leaders have made to their peers, each with the leader's term. */
  readonly #fromLeaders = new Map<ObservedCall, number>();
  /** The standing of each server when it last crashed. */
  readonly #beforeCrash = new Map<number, Standing>();

  constructor(journal: Journal) {
    this.#standings = journal.servers.map(() => follower(0));
    this.#campaigns = new Elections([...journal.servers.keys()], journal.facts).campaigns;
    for (const campaign of this.#campaigns) {
      for (const call of campaign.requests.keys()) this.#voteRequests.set(call, campaign);
    }
    this.#grants = grantsOf(journal, this.#voteRequests);
  }

  of(server: number): Readonly<Standing> {
    return this.#standings[server]!;
  }

  /**
   * Returns what a call between peers is for, if its sender's role tells. The call's "sent" event must have been passed
   * to `add`.
   */
  purposeOf(call: ObservedCall): "vote" | "replication" | undefined {
    if (this.#voteRequests.has(call)) return "vote";
    return this.#fromLeaders.has(call) ? "replication" : undefined;
  }

  /** Takes the journal's next fact. Returns the server whose standing may have changed, or null. */
  add(fact: Fact): number | null {
    switch (fact.type) {
      case "crashed":
        this.#beforeCrash.set(fact.server, this.of(fact.server));
        this.#standings[fact.server] = follower(0);
        return null;
      case "state":
        return this.#changeState(fact);
      case "sent":
        return this.#send(fact.call);
      case "replied":
        return this.#reply(fact.call);
      case "answered":
        return this.#count(fact.call);
      default:
        return null;
    }
  }

  #changeState({ server, term, isLeader, at }: FactOf<"state">): number {
    const before = this.of(server);
    const standing = term === before.term ? { ...before } : follower(term);
    // A vote is a fact of its term, whether or not the server has persisted it.
    const crashed = this.#beforeCrash.get(server);
    if (crashed !== undefined && crashed.term === term) standing.votedFor ??= crashed.votedFor;
    const isCampaign = this.#campaigns.some(
      (each) => each.candidate === server && each.term === term && each.at === at,
    );
    if (term !== before.term && isCampaign) {
      Object.assign(standing, { role: "candidate", votedFor: server, votes: [server] });
    }
    if (isLeader) {
      Object.assign(standing, { role: "leader", leader: server });
    } else if (standing.role === "leader") {
      Object.assign(standing, { role: "follower", leader: null, votes: [] });
    }
    this.#standings[server] = standing;
    return server;
  }

  #send(call: ObservedCall): null {
    const { from, to, isClient } = pathOf(call);
    if (!isClient && from !== to && this.of(from).role === "leader") this.#fromLeaders.set(call, this.of(from).term);
    return null;
  }

  #reply(call: ObservedCall): number | null {
    const { from, to } = pathOf(call);
    const standing = this.#standings[to];
    if (standing === undefined) return null;
    if (this.#grants.has(call)) {
      standing.votedFor = from;
    } else if (this.#fromLeaders.get(call) === standing.term && standing.role !== "leader") {
      Object.assign(standing, { role: "follower", leader: from, votes: [] });
    } else {
      return null;
    }
    return to;
  }

  #count(call: ObservedCall): number | null {
    const campaign = this.#voteRequests.get(call);
    if (campaign === undefined || !this.#grants.has(call)) return null;
    const standing = this.#standings[campaign.candidate]!;
    if (standing.role !== "candidate" || standing.term !== campaign.term) return null;
    standing.votes = [...new Set([...standing.votes, pathOf(call).to])];
    return campaign.candidate;
  }
}

function grantsOf(journal: Journal, requests: ReadonlyMap<ObservedCall, Campaign>): Set<ObservedCall> {
  // A ballot is what is known of a vote's reply. `leaves` has the reply's primitive values by their paths.
  const replies = new Map<ObservedCall, { ballot: Ballot; leaves: Map<string, unknown> }>();
  for (const { call, reply } of ofType(journal, "replied")) {
    const ballot = requests.get(call)?.requests.get(call);
    if (ballot && reply instanceof Uint8Array) {
      replies.set(call, { ballot, leaves: new Map(leavesOf(decode(reply), "")) });
    }
  }
  const all = [...replies.values()];
  const holds = (path: string, what: "term" | "voter"): boolean =>
    all.every(({ ballot, leaves }) => leaves.get(path) === ballot[what]);
  // The verdict is in a reply's flags, or else in the fields that hold neither the voter's term nor its number.
  const paths = [...new Set(all.flatMap(({ leaves }) => [...leaves.keys()]))];
  const flags = paths.filter((path) => all.some(({ leaves }) => typeof leaves.get(path) === "boolean"));
  // The paths of the fields that tell a grant from a refusal.
  const telling = flags.length > 0 ? flags : paths.filter((path) => !holds(path, "term") && !holds(path, "voter"));
  const verdictOf = (call: ObservedCall): string =>
    telling.map((path) => String(replies.get(call)?.leaves.get(path))).join();

  // For each campaign that was won, the distinct verdicts that the candidate had received by then.
  const beforeWins = new Map<Campaign, Set<string>>();
  for (const { call, at } of ofType(journal, "answered")) {
    const campaign = requests.get(call);
    if (!campaign?.isWon || at > campaign.endedAt! || !replies.has(call)) continue;
    getOrMake(beforeWins, campaign, () => new Set()).add(verdictOf(call));
  }
  const [grant] = [...beforeWins.values()].find((verdicts) => verdicts.size === 1) ?? [];
  // `isCertain` means that the reply has a field with a known name, such as `voteGranted`.
  const granted = [...replies].filter(([call, { ballot }]) =>
    ballot.isCertain || grant === undefined ? ballot.isGranted === true : verdictOf(call) === grant,
  );
  return new Set(granted.map(([call]) => call));
}

/** Returns the primitive values in a message, each with its path. */
function leavesOf(value: unknown, path: string): [string, unknown][] {
  if (value instanceof Uint8Array) return [];
  if (typeof value !== "object" || value === null) return [[path, value]];
  return Object.entries(value).flatMap(([key, field]) => leavesOf(field, `${path}/${key}`));
}
