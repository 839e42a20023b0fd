import {
  resolveReplicaConfig,
  type CoreOptions,
  type MemberList,
  type ReplicaConfig,
} from "../../../consensus/index.js";
import type { Message, ReplicaCore, ReplicaState, RequestMessage } from "../../../consensus/index.js";
import { PaxosCore, type Reply as PaxosReply, type Request as PaxosRequest } from "../../../paxos/core/index.js";
import { RaftCore, type Reply, type Request } from "../../../raft/core/index.js";
import { Oracle } from "../../../tools/sweep/invariants/oracle.js";
import { PaxosOracle } from "../../../tools/sweep/invariants/paxos-oracle.js";
import { SEED } from "../runner/depth.js";
import type { EngineClusterOptions } from "./engine-cluster.js";
import { EngineStory } from "./engine-story.js";

/**
 * Builds a list from a notation such as "0 1 (2) 3:new": a learner stands in parentheses, and an incarnation after a
 * colon.
 */
export function listOf(notation: string, generation = 1): MemberList {
  const members = notation.split(" ").map((word) => {
    const [id, incarnation = ""] = word.replace(/[()]/g, "").split(":");
    return { id: Number(id), incarnation, address: `host${id}`, isVoter: !word.startsWith("(") };
  });
  return { generation, members };
}

/** Changes the options of a core so that only the servers below `first` are bootstrapped, and the others join. */
function withFirst(first: number, options: CoreOptions): CoreOptions {
  return { ...options, members: options.members.slice(0, first), isJoining: options.me >= first };
}

type Changeable = Pick<ReplicaCore<RequestMessage, Message, ReplicaState>, "changeMembers" | "flush">;

/** Asks server `n` to change the members, and shows that to the oracle as a driver's observer would. */
export function beginChange(
  cluster: { readonly now: number; act(n: number, what: (core: Changeable) => void, input: never): void },
  n: number,
  members: MemberList,
): void {
  const change = (core: Changeable): void => {
    core.changeMembers(cluster.now, members);
    core.flush(cluster.now);
  };
  cluster.act(n, change, { type: "propose", commands: [], members } as never);
}

/** A pool of Raft cores, of which the first few are members. The oracle judges each index by its own members. */
export class MemberCluster extends EngineStory<Request, Reply, RaftCore> {
  constructor(
    size: number,
    first: number,
    config: Partial<ReplicaConfig> = {},
    seed = SEED,
    options: EngineClusterOptions<Request, Reply> = {},
  ) {
    super(
      size,
      {
        config: resolveReplicaConfig(config),
        makeCore: (options) => new RaftCore(withFirst(first, options)),
        makeOracle: (servers, fail) => new Oracle(servers, fail, first),
        events: ["stepped", "released"],
        senderOf: (message) => (message.type === "requestVote" ? message.candidate : message.leader),
      },
      { ...options, seed },
    );
    this.restartAll();
  }

  /** Server 0 leads and has committed an entry of its term. It has then committed each of these lists in turn. */
  static after(size: number, first: number, ...notations: string[]): MemberCluster {
    const cluster = new MemberCluster(size, first).begin();
    cluster.commit(0, "first");
    for (const notation of notations) cluster.commitChange(0, notation);
    return cluster;
  }

  /** Leader `n` appends a list and sends it. */
  change(n: number, notation: string, generation = 1): void {
    if (!this.core(n).state.isLeader()) throw new Error(`server ${n} does not lead`);
    beginChange(this, n, listOf(notation, generation));
  }

  commitChange(n: number, notation: string): void {
    this.change(n, notation);
    this.deliverAll();
    this.tick(n);
    this.deliverAll();
  }

  /** The list in effect on server `n`, in the notation of `listOf` without incarnations. */
  membersOf(n: number): string {
    const { members } = this.core(n).state.members.list;
    return members.map(({ id, isVoter }) => (isVoter ? `${id}` : `(${id})`)).join(" ");
  }
}

/** A pool of Paxos cores, of which the first few are members. */
export class PaxosMemberCluster extends EngineStory<PaxosRequest, PaxosReply, PaxosCore> {
  constructor(size: number, first: number, config: Partial<ReplicaConfig> = {}, seed = SEED) {
    super(
      size,
      {
        config: resolveReplicaConfig(config),
        makeCore: (options) => new PaxosCore(withFirst(first, options)),
        makeOracle: (servers, fail) => new PaxosOracle(servers, fail, first),
        events: ["paxosStepped", "paxosReleased"],
        senderOf: (message) => message.sender,
      },
      { seed },
    );
    this.restartAll();
  }
}
