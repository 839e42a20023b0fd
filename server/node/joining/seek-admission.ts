// How a node with a new data directory gets admitted, and how an admitted node meets its remaining peers. Both use the
// RPC `Meet`, in which two nodes exchange their incarnations. admission-filter.ts explains why, and defines the terms.

import { Members } from "../../../consensus/index.js";
import type { Clock } from "../../../runtime/index.js";
import { DiskFullError } from "../../../storage/index.js";
import type { Logger } from "../../../transport/index.js";
import type { MeetReply } from "../../protocol/admin.js";
import { describeFounding, FOUNDING_ADVICE } from "../../protocol/founding.js";
import { DataLostError, displace } from "./admission-filter.js";
import type { Identity } from "../identity/identity.js";
import { takesPart } from "./member-state.js";

/**
 * A peer's reply to `Meet`. Its field `known` is the peer's
 * record of the caller. The incarnation of a peer that `isJoining` is not recorded, because only the member lists say
 * whether it counts.
 */
export type Meeting = MeetReply & { readonly isJoining?: boolean };

/** The operations that admission needs on one peer. */
export interface AdmissionPeer {
  readonly id: number;
  /** Sends `Meet`. Resolves to null if the peer does not answer. */
  readonly meet: () => Promise<Meeting | null>;
}

/** The peers to meet in one round of admission. */
export interface Round {
  readonly peers: readonly AdmissionPeer[];
  /** Their instance id, which tells a restored cluster from the original. */
  readonly instanceId: string | null;
}

export interface AdmissionOptions {
  readonly myid: number;
  readonly identity: Identity;
  readonly peers: readonly AdmissionPeer[];
  /**
   * Asks the cluster about its members before each round (joining.ts). Without it, every round meets
   * `peers`. It resolves to null to skip the round, because only a change of members can admit this node. Once such a
   * change has happened, it admits the node itself, which ends `seekAdmission`.
   */
  readonly nextRound?: () => Promise<Round | null>;
  /** Whether one of `peers` is still a member. */
  readonly isMember?: (id: number) => boolean;

  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

const RETRY_INTERVAL_MS = 100;
/** How often a node that waits to be added asks its peers. */
const WAITING_INTERVAL_MS = 250;

/**
 * Returns `tryPersist`, through which admission and joining write node.json, so that a full disk only delays them.
 * `tryPersist` runs a write and resolves to whether it succeeded. If the disk is full, it logs that once and resolves
 * to false, and the caller retries later. After `signal` is aborted it writes nothing.
 */
export function diskFullGuard({
  logger,
  signal,
}: Pick<AdmissionOptions, "logger" | "signal">): (act: () => Promise<unknown>) => Promise<boolean> {
  let isReported = false;
  return async (act) => {
    if (signal.aborted) return false;
    try {
      await act();
      isReported = false;
      return true;
    } catch (error) {
      if (!(error instanceof DiskFullError)) throw error;
      if (!isReported) logger.error({ err: error }, "the disk is full: this node cannot persist its known peers");
      isReported = true;
      return false;
    }
  };
}

/**
 * Decides whether a node with a new data directory may vote, by asking its peers whether they know it under another
 * incarnation. Each peer persists the incarnation before it replies. If any peer knows another one, the node is
 * refused, also after a restart, unless it was started to replace its lost data: then it waits for a change of members.
 * If no peer knows another incarnation, the node is admitted in two cases:
 *
 * - All peers have replied. A majority is not enough to begin a cluster, because two empty nodes cannot tell whether
 *   the silent third has the data of an existing one.
 * - The cluster has begun with this very directory: the node forms a majority with admitted peers that met it before
 *   their own admission. So a founder that fails just after the beginning does not hold up the others.
 *
 * Resolves when the node is admitted or the signal is aborted.
 * @throws DataLostError
 */
export async function seekAdmission(options: AdmissionOptions): Promise<void> {
  const { identity, clock, logger, signal } = options;
  const { state } = identity;
  if (state.name === "data-lost") throw new DataLostError(identity.directory, state.by);

  // Whether this node was started with `replaceLostData`. It may still turn out to have lost nothing.
  const wantsReplacement = state.name === "replacing";
  const tryPersist = diskFullGuard(options);
  const logged = new Set<string>();
  const defaultRound: Round = { peers: options.peers, instanceId: null };
  while (!signal.aborted) {
    const round = options.nextRound === undefined ? defaultRound : await options.nextRound();
    if (signal.aborted || takesPart(identity.state)) return;
    if (round === null) {
      identity.awaitedFounders = [];
      await clock.sleep(WAITING_INTERVAL_MS);
      continue;
    }
    const { peers, instanceId } = round;
    const members = new Members([options.myid, ...peers.map(({ id }) => id)], options.myid);

    const replies = await Promise.all(peers.map(({ meet }) => meet()));
    if (signal.aborted) return;

    // Record the peers' incarnations, and count the replies.
    const silent: number[] = [];
    // The number of peers that have begun the cluster with this node's present directory.
    let cofounders = 0;
    // The id of a peer that knows another incarnation of this node.
    let witness: number | null = null;
    let answered = 0;
    for (const [i, { id }] of peers.entries()) {
      const reply = replies[i] ?? null;
      if (reply === null) {
        silent.push(id);
        continue;
      }
      const isRecorded = await tryPersist(() => record(identity, id, reply));
      if (!isRecorded) continue;

      answered++;
      if (reply.known.incarnation !== identity.incarnation) {
        witness = id;
      } else if (reply.known.metFresh && reply.isAdmitted) {
        cofounders++;
      }
    }
    if (signal.aborted) return;

    // If an admitted peer has answered, the cluster exists, and this node only waits for its own admission.
    const mayBeNewCluster = witness === null && !replies.some((reply) => reply?.isAdmitted === true);
    identity.awaitedFounders = mayBeNewCluster ? silent : [];

    // Refuse this node if it has lost data, and was not told to replace them.
    if (witness !== null && !wantsReplacement) {
      const by = witness;
      await tryPersist(() => identity.advance({ type: "contradicted", by }));
      throw new DataLostError(identity.directory, by);
    }

    // Admit this node in the two cases above. A node that replaces lost data needs replies from all peers.
    const hasBegunWithThisNode = !wantsReplacement && members.isMajority(1 + cofounders);
    const isConfirmed = witness === null && (answered === peers.length || hasBegunWithThisNode);
    if (isConfirmed) {
      const isAdmitted = await tryPersist(() => identity.advance({ type: "confirmed" }, { instanceId }));
      if (isAdmitted) {
        logger.info({ answered }, "this node may vote");
        return;
      }
    }

    // Otherwise log, once, what this node waits for.
    const what = witness === null ? "confirm that this node is new" : "accept that this node replaces its lost data";
    const text =
      identity.awaitedFounders.length > 0
        ? `${describeFounding(silent)}; ${FOUNDING_ADVICE}`
        : `waiting for other nodes to ${what}`;
    if (!logged.has(text)) logger.info({ answered, of: peers.length, silent }, text);
    logged.add(text);
    await clock.sleep(RETRY_INTERVAL_MS);
  }
}

/** Persists the incarnation in the reply of peer `id`, unless another one is already recorded. */
async function record(identity: Identity, id: number, { incarnation, isJoining }: Meeting): Promise<void> {
  if (isJoining !== true) await identity.meet(id, incarnation);
}

/**
 * Introduces an admitted node to all peers, including those that it has never met. No consensus message passes between
 * two nodes until they have met.
 * @throws DataLostError
 */
export async function introduce(options: AdmissionOptions): Promise<void> {
  const { identity, peers, clock, signal } = options;
  const tryPersist = diskFullGuard(options);
  const untilMet = async ({ id, meet }: AdmissionPeer): Promise<void> => {
    while (!signal.aborted && options.isMember?.(id) !== false) {
      const reply = await meet();
      const isRecorded = reply !== null && (await tryPersist(() => record(identity, id, reply)));
      if (isRecorded) {
        if (reply.known.incarnation !== identity.incarnation) throw displace(identity, id);
        return;
      }
      await clock.sleep(RETRY_INTERVAL_MS);
    }
  };
  await Promise.all(peers.map(untilMet));
}
