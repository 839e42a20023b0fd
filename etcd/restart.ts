// Decides how long a node keeps gRPC clients away after its start, while it replays its log and catches up.
//
// A gRPC client spreads its calls over all endpoints that have completed the HTTP/2 handshake. So the port holds that
// handshake (wire/listener.ts) until the node can answer promptly, or for `MAX_HOLD_MS`, and the clients use the other
// nodes meanwhile.

import { poll } from "../runtime/index.js";
import type { Logger } from "../transport/index.js";
import type { AuthUsers } from "./auth-host.js";
import type { Replica } from "./replica.js";
import type { GrpcHold } from "./wire/index.js";

/**
 * The hold also delays the keep-alives of a client that has no other endpoint, and the port cannot tell which clients
 * those are. etcd's Go client renews a lease of 5 s every 2 s at the latest, so after a restart of a second, 2 s are
 * left.
 */
const MAX_HOLD_MS = 2000;
const POLL_MS = 20;

export interface RestartOptions {
  readonly replica: Replica;
  /** The replicated users, or null if the cluster has no authentication. */
  readonly users: AuthUsers | null;
  /** Whether the node has learned that it joins a running cluster, for example after losing its data. */
  readonly isJoining: () => boolean;
  readonly logger: Logger;
  /** Ends the hold, because the port closes. */
  readonly signal: AbortSignal;
}

/** Begins the hold. It is never on in a cluster of one, nor at the first start of a new cluster. */
export function holdAfterRestart(options: RestartOptions): GrpcHold {
  const { replica, users, isJoining, logger, signal } = options;
  const { server } = replica;
  const isAlone = server.raft.members().latest.members.length === 1;
  if (isAlone) return { isOn: () => false, ended: Promise.resolve() };

  const hasRestarted = server.raft.getState().term > 0;
  let state: "off" | "on" | "over" = "off";
  const isOn = (): boolean => {
    if (state === "off" && (hasRestarted || isJoining())) {
      state = "on";
      logger.info({}, "gRPC clients of the etcd port wait until this node has caught up");
    }
    return state === "on";
  };

  const reasonToEnd = (): string | undefined =>
    server.replica.isCurrent && (users === null || users.isCurrent()) ? "this node has caught up" : undefined;
  const end = (reason = `this node has not caught up within ${MAX_HOLD_MS} ms`): void => {
    if (state === "on") logger.info({ reason }, "the etcd port takes gRPC clients");
    state = "over";
  };
  const limits = { intervalMs: POLL_MS, timeoutMs: MAX_HOLD_MS, signal };
  // The polling rejects only if the port closes.
  return { isOn, ended: poll(replica.runtime.clock, limits, reasonToEnd).then(end, () => {}) };
}
