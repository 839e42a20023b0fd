// The checks behind /livez and /readyz, under etcd's names, and gRPC's health service. They need no login, so the
// reason for a failure must not reveal stored data.

import type { TimerHandle } from "../runtime/index.js";
import type { ClusterHost } from "./cluster.js";
import { EtcdError, Status } from "./errors.js";
import { ServingStatus } from "./messages.js";
import type { Replica } from "./replica.js";
import type { ProbeService } from "./rpc.js";

const WATCH_INTERVAL_MS = 1000;

/** `health` returns whether the node can serve a linearizable read. */
export function probeService(replica: Replica, host: ClusterHost, health: () => Promise<boolean>): ProbeService {
  const { raft } = replica.server;
  const { clock } = replica.runtime;
  // A restart helps neither a node that has no leader nor one that is loading a snapshot, so both count as live.
  const isLive = (): boolean => !raft.status().killed;
  const isLearner = (): boolean =>
    raft.members().committed.members.some(({ id, isVoter }) => id === host.id && !isVoter);
  const livez = { serializable_read: () => (isLive() ? null : "the store has stopped; see the node's log") };
  /** As in etcd, the only service is the server as a whole, whose name is empty. */
  const statusOf = (service: string): number => {
    if (service !== "") return ServingStatus.serviceUnknown;
    return isLive() ? ServingStatus.serving : ServingStatus.notServing;
  };
  return {
    checks: {
      livez,
      readyz: {
        data_corruption: () => (host.isCorrupt?.() === true ? "data are damaged or differ; see `kvraft status`" : null),
        ...livez,
        linearizable_read: async () => ((await health()) ? null : "the node cannot serve; see `kvraft status`"),
        non_learner: () => (isLearner() ? "the node is a learner" : null),
      },
    },
    healthCheck: async ({ service }) => {
      if (service !== "") throw new EtcdError(Status.notFound, "unknown service");
      return { status: statusOf(service) };
    },
    healthWatch: (out) => {
      let timer: TimerHandle | undefined;
      const report = (service: string, last?: number): void => {
        const status = statusOf(service);
        if (status !== last) out.send({ status });
        timer = clock.setTimeout(() => report(service, status), WATCH_INTERVAL_MS);
      };
      return {
        onRequest: ({ service }) => {
          if (timer !== undefined) throw new EtcdError(Status.invalidArgument, "kvraft: Watch takes one request");
          report(service);
        },
        onRequestsEnd: () => {
          if (timer === undefined) throw new EtcdError(Status.invalidArgument, "kvraft: Watch takes one request");
        },
        onDrain: () => {},
        onClose: () => {
          if (timer !== undefined) clock.clearTimeout(timer);
        },
      };
    },
  };
}
