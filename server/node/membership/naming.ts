// Gives a cluster its identity: a random id by which nodes and clients tell it from another cluster at the same
// addresses. The leader of the system group commits the id as soon as the cluster version allows it, and every node
// then copies it into node.json, so that the node can show it in handshakes before it has replayed any log.

import { ignoreExpected, poll, type Clock } from "../../../runtime/index.js";
import type { Logger } from "../../../transport/index.js";
import type { Identity } from "../identity/identity.js";

const POLL_MS = 100;
/** A cluster may be held at a lower version for years, so the checks slow down after the start. */
const SLOW_POLL_MS = 1000;
const FAST_POLL_FOR_MS = 10_000;

export interface NamingOptions {
  readonly identity: Identity;
  /** Returns the identity that the system group has committed, or null. */
  readonly committed: () => string | null;
  /** Whether this node leads the system group, at a cluster version that has identities. */
  readonly mayPropose: () => boolean;
  readonly propose: (clusterIdentity: string) => Promise<unknown>;
  /** Returns a new random identity. */
  readonly draw: () => string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/** Resolves once node.json has the identity that the system group has committed. @throws the signal's reason */
export async function nameCluster(options: NamingOptions): Promise<void> {
  const { clock, signal } = options;
  // A lost leadership and a full disk are temporary, and other parts of the node report them.
  const attempt = (): Promise<unknown> => step(options).catch(ignoreExpected);
  const isNamed = await poll(clock, { intervalMs: POLL_MS, timeoutMs: FAST_POLL_FOR_MS, signal }, attempt);
  if (isNamed === undefined) await poll(clock, { intervalMs: SLOW_POLL_MS, signal }, attempt);
}

async function step(options: NamingOptions): Promise<boolean> {
  const { identity, committed, mayPropose, propose, draw, logger, signal } = options;
  // A node that began its cluster alone, and the nodes of a restore, have the identity before the log does.
  if (committed() === null && mayPropose()) await propose(identity.clusterIdentity ?? draw());
  const clusterIdentity = committed();
  if (clusterIdentity === null || signal.aborted) return false;
  if (clusterIdentity !== identity.clusterIdentity) {
    await identity.recordCluster(clusterIdentity);
    logger.info({ clusterIdentity }, "the cluster has its identity");
  }
  return true;
}
