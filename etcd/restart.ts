// Decides how long a restarted node keeps gRPC clients away while it replays its log and catches up.
//
// A gRPC client spreads its calls over all endpoints that have completed the HTTP/2 handshake. So the port holds that
// handshake (wire/listener.ts) until the node can answer promptly, and the clients use the other nodes meanwhile.

import { poll } from "../runtime/index.js";
import type { AuthUsers } from "./auth-host.js";
import type { Replica } from "./replica.js";

/**
 * By default, Kubernetes probes every 10 s, and restarts a container after three failures. So a liveness probe over
 * gRPC fails at most twice in this time.
 */
const MAX_HOLD_MS = 15_000;
/**
 * Without a leader for this many election timeouts, the other nodes probably serve no better than this one. A node can
 * need more than one timeout to hear from a leader that exists.
 */
const LEADERLESS_TIMEOUTS = 6;
const POLL_MS = 20;

export interface RestartOptions {
  readonly replica: Replica;
  /** The replicated users, or null if the cluster has no authentication. */
  readonly users: AuthUsers | null;
  readonly electionTimeoutMs: number;
  /** Ends the wait, because the port closes. */
  readonly signal: AbortSignal;
}

/**
 * Returns a promise that resolves when the port should begin to take gRPC clients, or undefined if it should at once.
 * The promise never rejects.
 */
export function holdAfterRestart(options: RestartOptions): Promise<unknown> | undefined {
  const { replica, users, electionTimeoutMs, signal } = options;
  const { server } = replica;
  const isFirstStart = server.raft.getState().term === 0;
  const isAlone = server.raft.members().latest.members.length === 1;
  if (isFirstStart || isAlone) return undefined;

  // Polls measure the time without a leader, because a node that is busy with its start cannot hear from one.
  const maxLeaderlessPolls = (LEADERLESS_TIMEOUTS * electionTimeoutMs) / POLL_MS;
  let leaderlessPolls = 0;
  const isOver = (): boolean => {
    leaderlessPolls = replica.leader === null ? leaderlessPolls + 1 : 0;
    const hasCaughtUp = server.isCurrent && (users === null || users.isCurrent());
    return hasCaughtUp || leaderlessPolls > maxLeaderlessPolls;
  };
  return poll(replica.runtime.clock, { intervalMs: POLL_MS, timeoutMs: MAX_HOLD_MS, signal }, isOver).catch(() => {});
}
