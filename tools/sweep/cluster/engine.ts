// The parts that the sweep needs of each consensus engine: its log, its oracle and its marks.

import { makePaxos } from "../../../paxos/internal.js";
import { makeRaft } from "../../../raft/internal.js";
import type {
  LogOptions,
  Message,
  ReplicatedLog,
  ReplicaObserver,
  ReplicaState,
  RequestMessage,
} from "../../../consensus/index.js";
import type { Coverage } from "../coverage/coverage.js";
import { MARKS, PAXOS_MARKS } from "../marks.js";
import type { ClusterObserver } from "../observer.js";
import { Oracle } from "../invariants/oracle.js";
import { PaxosCoverage } from "../coverage/paxos-coverage.js";
import { PaxosOracle } from "../invariants/paxos-oracle.js";
import { RaftCoverage } from "../coverage/raft-coverage.js";
import type { Invariant } from "../invariant-list.js";
import type { EngineName, Plan } from "../plan/plan.js";

/** Creates an observer of a replicated log, which emits the log's steps as these event types. */
export type Watch = <Q extends RequestMessage, A extends Message, S extends ReplicaState & { readonly term: number }>(
  stepped: "stepped" | "paxosStepped",
  released: "released" | "paxosReleased",
) => ReplicaObserver<Q, A, S>;

/** The engine-specific part of a sweep. Everything else is shared by the engines. */
export interface SweepEngine {
  makeLog(options: LogOptions, watch: Watch): ReplicatedLog;
  /** `first` is the number of servers that begin the cluster. */
  makeOracle(servers: number, fail: (rule: Invariant, message: string) => void, first: number): ClusterObserver;
  /** Creates the counter of rare states, both engine-specific and shared ones. */
  makeCoverage(plan: Plan): Coverage;
  /** The descriptions of all coverage marks that this engine can reach. */
  readonly marks: Readonly<Record<string, string>>;
}

export const ENGINES: Readonly<Record<EngineName, SweepEngine>> = {
  raft: {
    makeLog: (options, watch) => makeRaft({ ...options, observer: watch("stepped", "released") }),
    makeOracle: (servers, fail, first) => new Oracle(servers, fail, first),
    makeCoverage: (plan) => new RaftCoverage(plan),
    marks: MARKS,
  },
  paxos: {
    makeLog: (options, watch) => makePaxos({ ...options, observer: watch("paxosStepped", "paxosReleased") }),
    makeOracle: (servers, fail, first) => new PaxosOracle(servers, fail, first),
    makeCoverage: (plan) => new PaxosCoverage(plan),
    marks: PAXOS_MARKS,
  },
};

export const engineOf = ({ engine = "raft" }: Plan): SweepEngine => ENGINES[engine];
