// Admission keeps a node that has lost its data from voting. Consensus assumes that a node never forgets a vote or an
// acknowledged entry, but a wiped data directory looks exactly like a new one. So each directory has a random id, its
// incarnation, and every node persists the incarnations of its peers (identity.ts). A node with a new directory asks
// its peers whether they know it under another incarnation (`seekAdmission`). Until it is admitted, `AdmissionFilter`
// drops its consensus messages.
//
// For example, nodes 1 and 2 commit a write that node 3 lacks. Node 2 is then wiped, and starts with a new incarnation.
// If it voted for node 3, the write could be lost. But its peers remember the old incarnation, so a reply from either
// of them makes node 2 stop with DATA_LOST.
//
// The nodes that begin a cluster are its founders. Their member list is written before any incarnation is known, so it
// names only ids, and always relies on admission. Once the members have changed, the member lists name incarnations
// too, and so say themselves which directory may vote.
//
// An operator brings a wiped node back by starting it with `replaceLostData`. What happens then depends on the cluster
// version, which says which features all nodes support:
//
// - At version 1, the members cannot change. The node waits until nothing depends on what it has lost
//   (`isSafeToReplace`). Its peers then overwrite the incarnation that they have recorded.
// - From version 2 on, a change of members replaces the old incarnation with the new one (../membership/joining.ts).

import { Members, type Member } from "../../consensus/index.js";
import { makeService, type Caller, type ClientEnd, type Service } from "../../labrpc/internal.js";
import { InvalidArgumentError, KvraftError, shell, type Clock } from "../../runtime/index.js";
import { DiskFullError } from "../../storage/index.js";
import type { Logger } from "../../transport/index.js";
import { addressText } from "../config/address-text.js";
import type { NodeAddress } from "../config/settings.js";
import { addedAt, takesPart } from "./member-state.js";
import type { MeetReply } from "../protocol/admin.js";
import type { NodeStatus } from "../protocol/status.js";
import type { Identity } from "./identity.js";

/**
 * A peer knows this node with a different data directory, so the current one was wiped or is the wrong one. The node
 * may have lost acknowledged entries and its vote, so it does not take part in consensus. Code `DATA_LOST`.
 */
export class DataLostError extends KvraftError {
  static override kvraftName = "DataLostError";

  /**
   * @param witness The id of the peer that knows this node with another directory.
   * @param hasServed Whether the node was allowed to vote with this directory. The message then says to move the
   * directory aside, and never to delete it, because the peer may be the one that is wrong.
   * @param flags Further command-line flags that the next start needs.
   * @param beganAlone Whether the node is its cluster's only member. The directory may then be the only copy of the
   * data.
   */
  constructor(
    directory: string,
    witness: number,
    hasServed = false,
    flags: readonly string[] = [],
    beganAlone = false,
  ) {
    // Both forms of the message end with the advice on how to replace the data.
    const moveAside = hasServed ? `move ${directory} aside and ` : "";
    const howToReplace = `${moveAside}start this node once with ${shell`--replace-lost-data ${flags}`}: it gets a copy of everything`;
    const lossMessage =
      `node ${witness} knows this node with different data than ${directory} holds: the data were lost or replaced, ` +
      `including votes and acknowledged writes, so this node must not vote. Restore the right directory. Or ${howToReplace}`;
    super("DATA_LOST", beganAlone ? describeTwoClusters(directory, witness, howToReplace) : lossMessage);
  }
}

/**
 * Returns the message for a node that is a cluster by itself, while another cluster counts it as a member. The node
 * cannot tell which of the two clusters is the older one, so the advice must be reversible in both cases.
 */
function describeTwoClusters(directory: string, witness: number, howToReplace: string): string {
  return (
    `${directory} holds a cluster of this node alone, but node ${witness} counts this node as a member of another cluster. ` +
    `Delete nothing, and first run "${shell`kvraft backup FILE --from-dir ${directory}`}". ` +
    `Then check whether node ${witness} serves your old keys; see docs/operate/recovery.md#two-clusters-claim-one-node. ` +
    `If it does not, the others began an empty cluster when you added them to the nodes setting, and this node has the only copy: ` +
    `stop them all, start them with --join after moving their directories aside, restart this node, and add them as members. ` +
    `If it does, this node has lost its data: restore the right directory, or ${howToReplace}`
  );
}

/**
 * An empty node was started without `join`, but its peers form a cluster that does not have it. Code `NOT_A_MEMBER`.
 */
export class NotAMemberError extends KvraftError {
  static override kvraftName = "NotAMemberError";

  constructor(node: NodeAddress, witness: number) {
    super(
      "NOT_A_MEMBER",
      `node ${witness} belongs to a cluster that has no node ${node.id} at ${addressText(node)}; start this node with --join, ` +
        `and then run the command that it logs`,
    );
  }
}

/** The node was removed from its cluster, or replaced by one with the same id. Code `REMOVED`. */
export class RemovedError extends KvraftError {
  static override kvraftName = "RemovedError";

  /** `flags` are further flags that the next start needs. */
  constructor(directory: string, id: number, witness: number, flags: readonly string[] = []) {
    super(
      "REMOVED",
      `node ${id} was removed from the cluster, as node ${witness} reports; to add it again, remove ${directory} and ` +
        `start it with ${shell`--join ${flags}`}`,
    );
  }
}

/** The RPCs that only a leader sends: two of Raft, and two of Multi-Paxos, which is the other consensus engine. */
const LEADER_METHODS = ["AppendEntries", "InstallSnapshot", "Accept", "Heartbeat"];

/**
 * Between founders, a node accepts a message only from a sender whose incarnation it has recorded. After a change of
 * members that rule is too strict, because a node that lags may never have met its leader. So a message can carry a
 * proof, which is a reason to accept it from an unknown sender:
 *
 * - `listed`: the sender's member list names the recipient's incarnation.
 * - `joined`: the sender was added after the cluster was founded. Only a founder accepts this proof.
 */
const Proof = { listed: 1, joined: 2 } as const;

/**
 * A consensus message with the incarnations of its sender and recipient. `from` is null if the sender has no
 * persistence. A message has a `proof` only once the members have changed, so release 0.1.0 never sees one.
 */
type Envelope = readonly [from: string | null, to: string | null, args: unknown, proof?: number];
const EnvelopeAt = { from: 0, to: 1, args: 2, proof: 3 } as const;

/**
 * Passes consensus messages only between admitted nodes, and only to the incarnation that they are meant for. The
 * recipient must know the sender's incarnation too, unless the message has a `Proof`.
 *
 * Every message carries both incarnations. Checking once per connection would not do, because a connection says little
 * about when the process at its other end started. A rejected message counts as lost, and with pre-vote an isolated
 * node cannot disrupt the cluster.
 */
export class AdmissionFilter {
  /** The number of messages from leaders that were passed on. */
  fromLeaders = 0;
  /** The number of incoming messages that were dropped. */
  rejected = 0;
  readonly #identity: Identity;
  /** The incarnation of each node that has called with a proof. */
  readonly #provenCallers = new Map<number, string | null>();

  constructor(identity: Identity) {
    this.#identity = identity;
  }

  /**
   * Returns an RPC endpoint (a `ClientEnd`) that wraps `inner`, and puts each outgoing message into an `Envelope`.
   *
   * @param member The recipient. A bare id stands for a voter of the founders' list.
   * @param toCaller An endpoint to whichever node has last called under the member's id, which may be the member's
   * successor. Only the Paxos request `Learn` uses it, with which a server that lags fetches values from the leader.
   * Other messages must not go there, because the caller may be an empty node that has taken over a voter's id.
   */
  end(inner: ClientEnd, member: Pick<Member, "id" | "incarnation"> | number, toCaller = inner): ClientEnd {
    const identity = this.#identity;
    // `listedIncarnation` is what the member list says about the recipient. It is "" if the list names only the id.
    const { id, incarnation: listedIncarnation } =
      typeof member === "number" ? { id: member, incarnation: "" } : member;
    return {
      call: (method, args) => {
        // A result of null means that the message was lost.
        if (!takesPart(identity.state)) return Promise.resolve(null);

        const from = identity.isPersistent ? identity.incarnation : null;
        // If the list names no incarnation, use the recorded one. That is null if the two nodes have never met.
        const to = listedIncarnation || identity.incarnationOf(id);

        // The member list of a Paxos server that lags may still have the leader's predecessor under the leader's id. So
        // `Learn` is addressed to the incarnation that has called under that id, if the list does not name it. `inner`
        // leads there only if that is the incarnation `to`.
        const lastCaller = method.endsWith(".Learn") ? this.#provenCallers.get(id) : undefined;
        if (typeof lastCaller === "string" && lastCaller !== listedIncarnation) {
          return (lastCaller === to ? inner : toCaller).call(method, [
            from,
            lastCaller,
            args,
            Proof.listed,
          ] satisfies Envelope);
        }

        if (identity.isPersistent && to === null) return Promise.resolve(null);
        // Prefer the proof `listed`. Without it, a node that was added has the proof `joined`, and a founder, whose
        // `addedAt` is null, has none.
        const proof = listedIncarnation !== "" ? Proof.listed : addedAt(identity.state) !== null ? Proof.joined : null;
        const envelope: Envelope = proof === null ? [from, to, args] : [from, to, args, proof];
        return inner.call(method, envelope);
      },
    };
  }

  /**
   * Wraps a group's consensus service, so that incoming messages are checked and unwrapped.
   *
   * @param isFenced Whether the founders must not start this group among themselves, because it was configured after
   * the members had changed (../membership/group-starts.ts). Only messages with the proof `listed` pass then, and a
   * sender that uses the founders' list never has that proof.
   */
  service(inner: Service, isFenced = (): boolean => false): Service {
    const handlers = Object.fromEntries(
      [...inner.handlers].map(([method, handler]) => {
        const isFromLeader = LEADER_METHODS.includes(method);
        const filtered = (envelope: unknown, caller?: Caller): unknown => {
          const args = this.#unwrap(envelope, caller);
          if (isFenced() && (envelope as Envelope)[EnvelopeAt.proof] !== Proof.listed) {
            throw new KvraftError(
              "NOT_ADMITTED",
              "this group was added later, and does not begin with the first members",
            );
          }
          if (isFromLeader) this.fromLeaders++;
          return handler(args, caller);
        };
        return [method, filtered];
      }),
    );
    return makeService(inner.name, handlers);
  }

  /** Returns the arguments in an envelope. @throws KvraftError with the code `NOT_ADMITTED` if it is rejected */
  #unwrap(envelope: unknown, caller: Caller | undefined): unknown {
    if (!Array.isArray(envelope)) {
      throw new InvalidArgumentError("malformed peer message: sender and recipient are missing");
    }
    const [from, to, args, proof] = envelope as unknown as Envelope;
    const { state, isPersistent, incarnation } = this.#identity;
    const isFounder = addedAt(state) === null;
    const id = Number(caller?.name);

    // The strict rule, for founders: the sender has the incarnation that this node has recorded, and has addressed this
    // node's incarnation. Nodes without persistence are exempt. Such a recipient checks nothing, and for such a sender
    // both `from` and `recorded` are null.
    const recorded = this.#identity.incarnationOf(id);
    const incarnationsMatch = !isPersistent || (from === recorded && (from === null || to === incarnation));

    // The relaxed rule: the message is addressed to this incarnation, and has a proof. A node that was added accepts
    // only `listed`, because in a list from before its addition, its id means the node that it has replaced.
    const isProven = to === incarnation && (proof === Proof.listed || (proof === Proof.joined && isFounder));

    // This node must be admitted itself, and one of the two rules must hold.
    if (!takesPart(state) || !(isProven || (incarnationsMatch && isFounder))) {
      this.rejected++;
      throw new KvraftError(
        "NOT_ADMITTED",
        "the sender or the recipient is not admitted, or its data directory is not the one that its peer knows",
      );
    }

    if (isProven) this.#provenCallers.set(id, from);
    return args;
  }
}

/**
 * A peer's reply to `Meet`, the RPC in which two nodes exchange their incarnations. Its field `known` is the peer's
 * record of the caller. The incarnation of a peer that `isJoining` is not recorded, because only the member lists say
 * whether it counts.
 */
export type Meeting = MeetReply & { readonly isJoining?: boolean };

/** The operations that admission needs on one peer. */
export interface AdmissionPeer {
  readonly id: number;
  /** Sends `Meet`. With `replace`, the peer overwrites the incarnation that it has recorded for this node. */
  readonly meet: (replace: boolean) => Promise<Meeting | null>;
  /** Whether there is a connection to the peer, which proves that it is running. */
  readonly isConnected: () => boolean;
}

export interface AdmissionOptions {
  readonly identity: Identity;
  readonly myid: number;
  readonly peers: readonly AdmissionPeer[];
  /**
   * Prepares each round of `Meet` calls, by asking the cluster about its members (../membership/joining.ts). It has
   * three outcomes:
   *
   * - It resolves to the peers to meet, and to their instance id, which tells a restored cluster from the original.
   * - It resolves to null to skip the round, because only a change of members can admit this node.
   * - It finds that a change of members has added this node, and admits the node itself.
   */
  readonly consult?: () => Promise<{ peers: readonly AdmissionPeer[]; instanceId: string | null } | null>;
  /** Whether one of `peers` is still a member. */
  readonly isMember?: (id: number) => boolean;
  readonly statusOf: (id: number) => Promise<NodeStatus | null>;
  /** Asks node `id` to transfer leadership of a group to `target`. */
  readonly transfer: (id: number, group: string, target: number) => Promise<unknown>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

export const LACKS_MAJORITY =
  "the nodes that still have their data are not a majority, so a copy could be incomplete; restore the directory of " +
  "another node";

const RETRY_INTERVAL_MS = 100;
/** How often a node that waits to be added asks its peers. */
const WAITING_INTERVAL_MS = 250;
/** A peer counts as absent if it has no connection after this long, which covers several attempts to connect. */
const ABSENT_MS = 1000;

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
 * refused, also after a restart. Otherwise it is admitted in two cases:
 *
 * - All peers have replied. This is a node that starts for the first time.
 * - It forms a majority with peers that were new themselves when they met it and have not been refused, and all other
 *   peers are absent. This is a new cluster, some of whose nodes may never have started.
 *
 * An absent peer may know another incarnation; `introduce` detects that when the peer returns. Resolves when the node
 * is admitted or the signal is aborted.
 * @throws DataLostError
 */
export async function seekAdmission(options: AdmissionOptions): Promise<void> {
  const { identity, clock, logger, signal } = options;
  const { state } = identity;
  if (state.name === "data-lost") throw new DataLostError(identity.directory, state.by);

  // Whether this node was started with `replaceLostData`, and so wants its peers to accept its new incarnation.
  const wantsReplacement = state.name === "replacing";
  const tryPersist = diskFullGuard(options);
  const catchUpTargets = new Map<string, CatchUpTarget>();
  const absentFrom = clock.now() + ABSENT_MS;
  const logged = new Set<string>();
  while (!signal.aborted) {
    // Find out which peers to meet. Without `consult`, they are `options.peers` in every round.
    const round = options.consult === undefined ? { ...options, instanceId: null } : await options.consult();
    if (signal.aborted || takesPart(identity.state)) return;
    if (round === null) {
      await clock.sleep(WAITING_INTERVAL_MS);
      continue;
    }
    const { peers, instanceId } = round;
    const members = new Members([options.myid, ...peers.map(({ id }) => id)], options.myid);

    // Meet the peers. A node that replaces lost data asks them to overwrite its old incarnation, but only once their
    // statuses show that this is safe. Any other node fetches no statuses, and so never asks for that.
    const statuses = await Promise.all(wantsReplacement ? peers.map(({ id }) => options.statusOf(id)) : []);
    const intact = peers.filter((_, i) => statuses[i]?.isAdmitted);
    const hasIntactMajority = members.isMajority(intact.length);
    const asksToOverwrite = hasIntactMajority && (await isSafeToReplace(options, statuses, catchUpTargets));
    const replies = await Promise.all(peers.map(({ meet }) => meet(asksToOverwrite)));
    if (signal.aborted) return;

    // Record the peers' incarnations, and count the replies.
    let answered = 0;
    let absent = 0;
    // The number of peers that were new themselves when they met this node, and have not been refused.
    let newPeers = 0;
    // The id of a peer that knows another incarnation of this node.
    let witness: number | null = null;
    for (const [i, { id, isConnected }] of peers.entries()) {
      const reply = replies[i] ?? null;
      if (reply === null && !isConnected() && clock.now() >= absentFrom) absent++;
      if (reply === null || !(await tryPersist(() => record(identity, id, reply)))) continue;
      answered++;
      if (reply.known.incarnation !== identity.incarnation) {
        witness = id;
      } else if (reply.known.metFresh && !reply.isRefused) {
        newPeers++;
      }
    }
    if (signal.aborted) return;

    // Refuse this node if it has lost data, and was not told to replace them.
    if (witness !== null && !wantsReplacement) {
      const by = witness;
      await tryPersist(() => identity.advance({ type: "contradicted", by }));
      throw new DataLostError(identity.directory, by);
    }

    // Admit this node in the two cases above. A node that replaces lost data needs replies from all peers.
    const isNewCluster = !wantsReplacement && members.isMajority(1 + newPeers) && answered + absent === peers.length;
    const isConfirmed = witness === null && (answered === peers.length || isNewCluster);
    // A new node.json starts with the newest cluster version that this node supports. Overwriting an incarnation is the
    // procedure of version 1, so in that case the node records version 1 instead.
    const learned = { instanceId, ...(asksToOverwrite && { clusterVersion: 1 }) };
    if (isConfirmed && (await tryPersist(() => identity.advance({ type: "confirmed" }, learned)))) {
      logger.info({ answered, fresh: newPeers }, "this node may vote");
      return;
    }

    // Otherwise log, once, what this node waits for. It is an error if waiting cannot help: every peer has answered,
    // but too few of them still have their data.
    const what = witness === null ? "confirm that this node is new" : "accept that this node replaces its lost data";
    const lacksMajority =
      witness !== null && answered === peers.length && !statuses.includes(null) && !hasIntactMajority;
    const text = lacksMajority ? LACKS_MAJORITY : `waiting for other nodes to ${what}`;
    if (!logged.has(text)) logger[lacksMajority ? "error" : "info"]({ answered, of: peers.length }, text);
    logged.add(text);
    await clock.sleep(RETRY_INTERVAL_MS);
  }
}

/** Persists the incarnation in the reply of peer `id`, unless another one is already recorded. */
async function record(identity: Identity, id: number, { incarnation, isJoining }: Meeting): Promise<void> {
  if (isJoining !== true) await identity.meet(id, incarnation, /* replace */ false);
}

/**
 * Puts a node that has served into the state `displaced`, because peer `by` knows another incarnation of it. Returns
 * the error that the caller throws to stop the node. `DataLostError` describes `flags` and `beganAlone`.
 */
export function displace(
  identity: Identity,
  by: number,
  flags: readonly string[] = [],
  beganAlone = false,
): DataLostError {
  identity.observe({ type: "contradicted", by });
  return new DataLostError(identity.directory, by, true, flags, beganAlone);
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
      const reply = await meet(/* replace */ false);
      if (reply !== null && (await tryPersist(() => record(identity, id, reply)))) {
        if (reply.known.incarnation !== identity.incarnation) throw displace(identity, id);
        return;
      }
      await clock.sleep(RETRY_INTERVAL_MS);
    }
  };
  await Promise.all(peers.map(untilMet));
}

/**
 * The index that all peers must reach before a node that lost its data may vote again: the group's commit index when
 * the leader of `term` was first seen to have committed an entry of that term.
 */
interface CatchUpTarget {
  readonly term: number;
  readonly index: number;
}

/**
 * Returns whether this node, which has lost its data, can safely vote again.
 *
 * In each group, all peers must follow one leader in the same term, and hold every entry that earlier leaders may have
 * committed with this node's help. Then no node can campaign in a term in which this node may have voted. That stays
 * true while this node's messages are dropped: entries committed in the meantime do not depend on it, so the peers only
 * need to reach a fixed catch-up target.
 *
 * Peers that are not admitted have lost their data too and take no part. They are ignored as long as the rest form a
 * majority, because that majority holds all new commits, whichever node is admitted first.
 *
 * The leader must never have had an acknowledgement from this node, or it would count that towards later commits. If it
 * has had one, this function asks it to transfer leadership.
 */
async function isSafeToReplace(
  options: AdmissionOptions,
  statuses: readonly (NodeStatus | null)[],
  targets: Map<string, CatchUpTarget>,
): Promise<boolean> {
  // A peer that has not answered has the status null. It may still have its data, so it stays in the list, where it
  // fails the checks.
  const intactOrSilent = statuses.filter((status) => status?.isAdmitted !== false);
  const names = Object.keys(intactOrSilent[0]?.groups ?? {});
  const results = await Promise.all(names.map((name) => prepareGroup(options, name, intactOrSilent, targets)));
  return names.length > 0 && results.every((isReady) => isReady);
}

/**
 * Resolves to whether the group `name` meets the conditions of `isSafeToReplace`. If only the leader stands in the way,
 * it asks for a transfer of leadership, so that a later round can succeed.
 */
async function prepareGroup(
  { myid, transfer }: AdmissionOptions,
  name: string,
  statuses: readonly (NodeStatus | null)[],
  targets: Map<string, CatchUpTarget>,
): Promise<boolean> {
  const replicas = statuses.map((status) => status?.groups[name]);
  const leaderAt = replicas.findIndex((replica) => replica?.role === "leader");
  const leader = replicas[leaderAt];
  // A leader is settled once it has committed an entry in its term.
  if (leader?.isSettled !== true) return false;

  // The catch-up target stays fixed for as long as the term lasts.
  const { term } = leader;
  const previous = targets.get(name);
  const target = previous?.term === term ? previous : { term, index: leader.commitIndex };
  targets.set(name, target);

  const others = leader.followers.filter(({ id }) => statuses.some((status) => status?.id === id));
  const haveCaughtUp =
    replicas.every((replica) => replica?.term === term && replica.failure === null) &&
    others.every(({ active, matchIndex }) => active && matchIndex >= target.index);
  if (!haveCaughtUp) return false;

  const thisNode = leader.followers.find(({ id }) => id === myid);
  // `hasStored` says whether the leader has had an acknowledgement from this node.
  if (thisNode?.hasStored === false) return true;
  await transfer((statuses[leaderAt] as NodeStatus).id, name, (others[0] as { id: number }).id);
  return false;
}
