// Admission keeps a node that has lost its data from voting. Consensus assumes that a node never forgets a vote or an
// acknowledged entry, but a wiped data directory looks exactly like a new one. So each directory has a random id, its
// incarnation, and every node persists the incarnations of its peers (identity.ts). A node with a new directory asks
// its peers whether they know it under another incarnation (`seekAdmission`). Until it is admitted, `AdmissionFilter`
// drops its consensus messages. At cluster version 1, `replaceLostData` admits it once nothing depends on what it has
// lost (`mayReplace`). Later versions replace it as a member instead (joining.ts), and from then on the member lists
// say which incarnation may vote.
//
// For example, nodes 1 and 2 commit a write that node 3 lacks. Node 2 is then wiped, and starts with a new incarnation.
// If it voted for node 3, the write could be lost. But its peers remember the old incarnation, so a reply from either
// of them makes node 2 stop with DATA_LOST.
//
// A cluster's first member list, that of its founders, is written before any incarnation is known. So that list always
// relies on admission.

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
   * `hasServed` means that the node was allowed to vote with this directory. The error then says to move it aside
   * first, and never to delete it, because the witness, the peer that knows the other directory, may be the one that is
   * wrong. `flags` are further flags that the next start needs. `beganAlone` means that the node is its cluster's only
   * member, so this directory may instead be the only copy of the data.
   */
  constructor(
    directory: string,
    witness: number,
    hasServed = false,
    flags: readonly string[] = [],
    beganAlone = false,
  ) {
    const move = hasServed ? `move ${directory} aside and ` : "";
    const replace = `${move}start this node once with ${shell`--replace-lost-data ${flags}`}: it gets a copy of everything`;
    const loss =
      `node ${witness} knows this node with different data than ${directory} holds: the data were lost or replaced, ` +
      `including votes and acknowledged writes, so this node must not vote. Restore the right directory. Or ${replace}`;
    super("DATA_LOST", beganAlone ? describeTwoClusters(directory, witness, replace) : loss);
  }
}

/** The node cannot tell which of the two clusters is the older one, so the advice must be reversible in both cases. */
function describeTwoClusters(directory: string, witness: number, replace: string): string {
  return (
    `${directory} holds a cluster of this node alone, but node ${witness} counts this node as a member of another cluster. ` +
    `Delete nothing, and first run "${shell`kvraft backup FILE --from-dir ${directory}`}". ` +
    `Then check whether node ${witness} serves your old keys; see docs/operate/recovery.md#two-clusters-claim-one-node. ` +
    `If it does not, the others began an empty cluster when you added them to the nodes setting, and this node has the only copy: ` +
    `stop them all, start them with --join after moving their directories aside, restart this node, and add them as members. ` +
    `If it does, this node has lost its data: restore the right directory, or ${replace}`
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

const LEADER_METHODS = ["AppendEntries", "InstallSnapshot", "Accept", "Heartbeat"];

/**
 * Why a recipient may accept a sender that it has not met. `listed`: the sender's member list names the recipient's
 * incarnation. `joined`: the sender was added after the cluster was founded.
 */
const Proof = { listed: 1, joined: 2 } as const;

/**
 * A consensus message with the incarnations of its sender and recipient. `from` is null if the sender has no
 * persistence. A message has a `proof` only once the members have changed, so release 0.1.0 never sees one.
 */
type Envelope = readonly [from: string | null, to: string | null, args: unknown, proof?: number];
const EnvelopeAt = { from: 0, to: 1, args: 2, proof: 3 } as const;

/**
 * Passes consensus messages only between admitted nodes, and only to the incarnation that they are meant for. Under the
 * first member list, the recipient must know the sender's incarnation too. After a change of members it need not,
 * because a node that lags may never have heard of its leader.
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
  readonly #callers = new Map<number, string | null>();

  constructor(identity: Identity) {
    this.#identity = identity;
  }

  /**
   * Wraps the RPC endpoint of a member, so that outgoing messages carry the incarnations. If `member` is only an id, it
   * is a voter of the cluster's first member list. `toCaller` leads to the node that has last called under that id: a
   * Paxos server that lags fetches values from a leader that it does not know. Only those `Learn` requests go to
   * `toCaller`, because the caller may be an empty node that has taken over a voter's id.
   */
  end(inner: ClientEnd, member: Pick<Member, "id" | "incarnation"> | number, toCaller = inner): ClientEnd {
    const identity = this.#identity;
    const { id, incarnation } = typeof member === "number" ? { id: member, incarnation: "" } : member;
    return {
      call: (method, args) => {
        if (!takesPart(identity.state)) return Promise.resolve(null);
        const from = identity.isPersistent ? identity.incarnation : null;
        const to = incarnation || identity.incarnationOf(id);
        const caller = method.endsWith(".Learn") ? this.#callers.get(id) : undefined;
        if (typeof caller === "string" && caller !== incarnation) {
          return (caller === to ? inner : toCaller).call(method, [from, caller, args, Proof.listed] satisfies Envelope);
        }
        if (identity.isPersistent && to === null) return Promise.resolve(null);
        const proof = incarnation !== "" ? Proof.listed : addedAt(identity.state) !== null ? Proof.joined : null;
        const envelope: Envelope = proof === null ? [from, to, args] : [from, to, args, proof];
        return inner.call(method, envelope);
      },
    };
  }

  /**
   * Wraps a service, so that incoming messages are checked. While `isFenced`, the sender's member list must name this
   * node's incarnation. The founders' list names none, so the founders cannot begin the group
   * (../membership/group-starts.ts).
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

  #unwrap(envelope: unknown, caller: Caller | undefined): unknown {
    if (!Array.isArray(envelope)) {
      throw new InvalidArgumentError("malformed peer message: sender and recipient are missing");
    }
    const [from, to, args, proof] = envelope as unknown as Envelope;
    const { state, isPersistent, incarnation } = this.#identity;
    const isFounder = addedAt(state) === null;
    const id = Number(caller?.name);
    // A peer without persistence never announces an incarnation (the id of its data directory), so `known` is null for
    // it.
    const known = this.#identity.incarnationOf(id);
    const incarnationsMatch = !isPersistent || (from === known && (from === null || to === incarnation));
    // A node that was added answers only to lists that name it. In an older list, its id means the node that it has
    // replaced.
    const isProven = to === incarnation && (proof === Proof.listed || (proof === Proof.joined && isFounder));
    if (!takesPart(state) || !(isProven || (incarnationsMatch && isFounder))) {
      this.rejected++;
      throw new KvraftError(
        "NOT_ADMITTED",
        "the sender or the recipient is not admitted, or its data directory is not the one that its peer knows",
      );
    }
    if (isProven) this.#callers.set(id, from);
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
   * Called before each round of `Meet` calls. Resolves to the peers to meet, and to their instance id, which tells a
   * restored cluster from the original. Resolves to null if meeting them decides nothing, because this node has to be
   * added. The function may admit the node itself.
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
 * Returns a function that runs a disk write and resolves to whether it succeeded. If the disk is full, that function
 * logs it once and resolves to false, and the caller retries later. After `signal` is aborted it writes nothing.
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
  const replace = state.name === "replacing";
  const tryPersist = diskFullGuard(options);
  const targets = new Map<string, CatchUpTarget>();
  const absentFrom = clock.now() + ABSENT_MS;
  const logged = new Set<string>();
  while (!signal.aborted) {
    const round = options.consult === undefined ? { ...options, instanceId: null } : await options.consult();
    if (signal.aborted || takesPart(identity.state)) return;
    if (round === null) {
      await clock.sleep(WAITING_INTERVAL_MS);
      continue;
    }
    const { peers, instanceId } = round;
    const members = new Members([options.myid, ...peers.map(({ id }) => id)], options.myid);
    const statuses = await Promise.all(replace ? peers.map(({ id }) => options.statusOf(id)) : []);
    const intact = peers.filter((_, i) => statuses[i]?.isAdmitted);
    const hasMajority = members.isMajority(intact.length);
    const isReplacing = hasMajority && (await mayReplace(options, statuses, targets));
    const replies = await Promise.all(peers.map(({ meet }) => meet(isReplacing)));
    if (signal.aborted) return;
    let answered = 0;
    let absent = 0;
    // `fresh` counts the peers that were new themselves when they met this node. `witness` is a peer that knows another
    // incarnation of this node.
    let fresh = 0;
    let witness: number | null = null;
    for (const [i, { id, isConnected }] of peers.entries()) {
      const reply = replies[i] ?? null;
      if (reply === null && !isConnected() && clock.now() >= absentFrom) absent++;
      if (reply === null || !(await tryPersist(() => record(identity, id, reply)))) continue;
      answered++;
      if (reply.known.incarnation !== identity.incarnation) {
        witness = id;
      } else if (reply.known.metFresh && !reply.isRefused) {
        fresh++;
      }
    }
    if (signal.aborted) return;
    if (witness !== null && !replace) {
      const by = witness;
      await tryPersist(() => identity.advance({ type: "contradicted", by }));
      throw new DataLostError(identity.directory, by);
    }
    // A node that replaces lost data is not new, so it needs replies from all peers.
    const isNew = !replace && members.isMajority(1 + fresh) && answered + absent === peers.length;
    const isSure = witness === null && (answered === peers.length || isNew);
    const learned = { instanceId, ...(isReplacing && { clusterVersion: 1 }) };
    if (isSure && (await tryPersist(() => identity.advance({ type: "confirmed" }, learned)))) {
      logger.info({ answered, fresh }, "this node may vote");
      return;
    }
    const what = witness === null ? "confirm that this node is new" : "accept that this node replaces its lost data";
    const lacksMajority = witness !== null && answered === peers.length && !statuses.includes(null) && !hasMajority;
    const text = lacksMajority ? LACKS_MAJORITY : `waiting for other nodes to ${what}`;
    if (!logged.has(text)) logger[lacksMajority ? "error" : "info"]({ answered, of: peers.length }, text);
    logged.add(text);
    await clock.sleep(RETRY_INTERVAL_MS);
  }
}

async function record(identity: Identity, id: number, { incarnation, isJoining }: Meeting): Promise<void> {
  if (isJoining !== true) await identity.meet(id, incarnation, false);
}

/**
 * Notes that peer `by` knows another incarnation of a node that has served. Returns the error with which that node
 * stops.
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
      const reply = await meet(false);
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
 * In each group, all peers must follow one leader in the same term,
 * and hold every entry that earlier leaders may have committed with this node's help. Then no node can campaign in a
 * term in which this node may have voted. That stays true while this node's messages are dropped: entries committed in
 * the meantime do not depend on it, so the peers only need to reach a fixed catch-up target.
 *
 * Peers that are not admitted have lost their data too and take no part. They are ignored as long as the rest form a
 * majority, because that majority holds all new commits, whichever node is admitted first.
 *
 * The leader must never have had an acknowledgement from this node, or it would count that towards later commits. If it
 * has had one, this function asks it to transfer leadership.
 */
async function mayReplace(
  options: AdmissionOptions,
  statuses: readonly (NodeStatus | null)[],
  targets: Map<string, CatchUpTarget>,
): Promise<boolean> {
  const intact = statuses.filter((status) => status?.isAdmitted !== false);
  const names = Object.keys(intact[0]?.groups ?? {});
  const results = await Promise.all(names.map((name) => isComplete(options, name, intact, targets)));
  return names.length > 0 && results.every((isGood) => isGood);
}

/** Checks the conditions of `mayReplace` for the group `name`. */
async function isComplete(
  { myid, transfer }: AdmissionOptions,
  name: string,
  intact: readonly (NodeStatus | null)[],
  targets: Map<string, CatchUpTarget>,
): Promise<boolean> {
  const groups = intact.map((status) => status?.groups[name]);
  const at = groups.findIndex((group) => group?.role === "leader");
  const leader = groups[at];
  // A leader is settled once it has committed an entry in its term.
  if (leader?.isSettled !== true) return false;
  const { term } = leader;
  const seen = targets.get(name);
  const target = seen?.term === term ? seen : { term, index: leader.commitIndex };
  targets.set(name, target);
  const others = leader.followers.filter(({ id }) => intact.some((status) => status?.id === id));
  const isGood =
    groups.every((group) => group?.term === term && group.failure === null) &&
    others.every(({ active, matchIndex }) => active && matchIndex >= target.index);
  if (!isGood) return false;
  const ours = leader.followers.find(({ id }) => id === myid);
  // `hasStored` says whether the leader has had an acknowledgement from this node.
  if (ours?.hasStored === false) return true;
  await transfer((intact[at] as NodeStatus).id, name, (others[0] as { id: number }).id);
  return false;
}
