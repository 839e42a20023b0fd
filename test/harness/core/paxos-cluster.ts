import {
  EntryType,
  resolveReplicaConfig,
  makeEntry,
  type Entry,
  type ReplicaConfig,
} from "../../../consensus/core/index.js";
import { PaxosCore, type Accept, type Prepare, type Reply, type Request } from "../../../paxos/core/index.js";
import { PaxosOracle } from "../../../tools/sweep/invariants/paxos-oracle.js";
import { bytes, text } from "./core-messages.js";
import type { Match, Packet } from "./core-packets.js";
import type { EngineClusterOptions } from "./engine-cluster.js";
import { EngineStory } from "./engine-story.js";

export type PaxosPacket = Packet<Request | Reply>;
export type PaxosMatch = Match<Request | Reply>;

export interface PaxosClusterOptions extends EngineClusterOptions<Request, Reply> {
  readonly config?: Partial<ReplicaConfig>;
  /** How many of the servers are members from the start. The others wait to be added. By default all are members. */
  readonly founders?: number;
}

/** A cluster of Paxos cores, with additional steps and assertions for Multi-Paxos stories. */
export class PaxosCluster extends EngineStory<Request, Reply, PaxosCore> {
  declare readonly oracle: PaxosOracle;

  constructor(size: number, options: PaxosClusterOptions = {}) {
    const { founders = size } = options;
    super(
      size,
      {
        config: resolveReplicaConfig(options.config),
        makeCore: (given) =>
          new PaxosCore({ ...given, members: given.members.slice(0, founders), isJoining: given.me >= founders }),
        makeOracle: (servers, fail) => new PaxosOracle(servers, fail, founders),
        events: ["paxosStepped", "paxosReleased"],
        senderOf: (message) => message.sender,
      },
      options,
    );
    for (const n of this.all) this.restart(n);
  }

  /** Returns a cluster in which server 0 leads its first ballot, known to all servers, with nothing in flight. */
  static led(size = 3, options: PaxosClusterOptions = {}): PaxosCluster {
    return new PaxosCluster(size, options).begin();
  }

  /** Proposes commands at leader `n`, delivers them only to these acceptors, and delivers their replies. */
  proposeTo(n: number, acceptors: readonly number[], ...commands: string[]): void {
    this.propose(n, ...commands);
    this.carry(n, ...acceptors);
    this.drop({ from: n });
  }

  // ---- what must hold

  /** How many messages of each type were sent. */
  counts(): Record<string, number> {
    const counts: Record<string, number> = {};
    for (const { message } of this.sent) counts[message.type] = (counts[message.type] ?? 0) + 1;
    return counts;
  }

  ballot(n: number): number {
    return this.core(n).state.term;
  }

  /** What server `n` has voted for in `instance`: "value@ballot", "-" without a vote; a no-op is "noop". */
  vote(n: number, instance: number): string {
    const vote = this.core(n).state.log.voteAt(instance);
    if (vote === undefined) return "-";
    return `${vote.entry.type === EntryType.noop ? "noop" : text(vote.entry.data)}@${vote.ballot}`;
  }
}

export function value(ballot: number, data: string): Entry {
  return makeEntry(ballot, EntryType.command, bytes(data));
}

/** Builds a Prepare from server 1 of three, in its first ballot. `fields` override these defaults. */
export function prepareOf(fields: Partial<Prepare>): Prepare {
  return { type: "prepare", ballot: 100_001, sender: 1, seq: 1, from: 1, probe: false, handover: 0, ...fields };
}

/** Builds an empty Accept from server 1 of three, in its first ballot. `fields` override these defaults. */
export function acceptOf(fields: Partial<Accept>): Accept {
  return {
    type: "accept",
    ballot: 100_001,
    sender: 1,
    seq: 1,
    first: 1,
    entries: [],
    commitIndex: 0,
    readContext: 0,
    ...fields,
  };
}
