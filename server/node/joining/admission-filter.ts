// Admission keeps a node that has lost its data from voting. Consensus assumes that a node never forgets a vote or an
// acknowledged entry, but a wiped data directory looks exactly like a new one. So each directory has a random id, its
// incarnation, and every node persists the incarnations of its peers (../identity/identity.ts). A node with a new
// directory asks its peers whether they know it under another incarnation (seek-admission.ts). Until it is admitted,
// `AdmissionFilter` drops its consensus messages.
//
// For example, nodes 1 and 2 commit a write that node 3 lacks. Node 2 is then wiped, and starts with a new incarnation.
// If it voted for node 3, the write could be lost. But its peers remember the old incarnation, so a reply from either
// of them makes node 2 stop with DATA_LOST.
//
// The nodes that begin a cluster are its founders. Their member list is written before any incarnation is known, so it
// names only ids, and always relies on admission. Once the members have changed, the member lists name incarnations
// too, and so say themselves which directory may vote.
//
// An operator brings a wiped node back by starting it with `replaceLostData`. A change of members then replaces the old
// incarnation with the new one (joining.ts).

import type { Member } from "../../../consensus/index.js";
import { makeService, type Caller, type ClientEnd, type Service } from "../../../labrpc/internal.js";
import { InvalidArgumentError, KvraftError, shell } from "../../../runtime/index.js";
import { addressText } from "../../config/address-text.js";
import type { NodeAddress } from "../../config/settings.js";
import { addedAt, takesPart } from "./member-state.js";

import type { Identity } from "../identity/identity.js";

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
    const describe = beganAlone ? describeTwoClusters : describeLoss;
    super("DATA_LOST", describe(directory, witness, howToReplace));
  }
}

function describeLoss(directory: string, witness: number, howToReplace: string): string {
  return (
    `node ${witness} knows this node with different data than ${directory} holds: the data were lost or replaced, ` +
    `including votes and acknowledged writes, so this node must not vote. Restore the right directory. Or ${howToReplace}`
  );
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
  return new DataLostError(identity.directory, by, /* hasServed */ true, flags, beganAlone);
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

/** The RPCs with which a node asks for votes, in Raft and in Multi-Paxos. */
const ELECTION_METHOD = /\b(RequestVote|Prepare)$/;

export type ElectionRole = "candidate" | "voter";

/**
 * Between founders, a node accepts a message only from a sender whose incarnation it has recorded. After a change of
 * members that rule is too strict, because a node that lags may never have met its leader. So a message can carry a
 * proof, which is a reason to accept it from an unknown sender:
 *
 * - `listed`: the sender's member list names the recipient's incarnation.
 * - `joined`: the sender was added after the cluster was founded. Its list names the recipient only by id, which means
 *   the founder with that id. So only a founder accepts this proof, and not a node that has replaced one.
 */
const Proof = { listed: 1, joined: 2 } as const;

/**
 * A consensus message with the incarnations of its sender and recipient. `from` is null if the sender has no
 * persistence. A message has a `proof` only once the members have changed.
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
  /** Whether to drop the requests for votes that the node sends or receives; see succession.ts. */
  holdsElections: (role: ElectionRole) => boolean = () => false;
  readonly #identity: Identity;
  /** The incarnation of each node that has called with a proof. */
  readonly #provenCallers = new Map<number, string | null>();

  constructor(identity: Identity) {
    this.#identity = identity;
  }

  /**
   * Returns an RPC endpoint (a `ClientEnd`) that wraps `inner`, and puts each outgoing message into an `Envelope`.
   *
   * @param toCaller An endpoint to whichever node has last connected under the member's id; see `#redirectionOf`.
   */
  end(inner: ClientEnd, member: Pick<Member, "id" | "incarnation">, toCaller = inner): ClientEnd {
    const identity = this.#identity;
    // `listedIncarnation` is what the member list says about the recipient. It is "" if the list names only the id.
    const { id, incarnation: listedIncarnation } = member;
    return {
      call: (method, args) => {
        // A result of null means that the message was lost.
        if (!takesPart(identity.state)) return Promise.resolve(null);
        if (this.holdsElections("candidate") && ELECTION_METHOD.test(method)) return Promise.resolve(null);

        const from = identity.isPersistent ? identity.incarnation : null;
        // If the list names no incarnation, use the recorded one. That is null if the two nodes have never met.
        const to = listedIncarnation || identity.incarnationOf(id);

        const redirectedTo = this.#redirectionOf(method, id, listedIncarnation);
        if (redirectedTo !== null) {
          // `inner` leads only to the incarnation `to`.
          const route = redirectedTo === to ? inner : toCaller;
          return route.call(method, [from, redirectedTo, args, Proof.listed] satisfies Envelope);
        }

        if (identity.isPersistent && to === null) return Promise.resolve(null);
        const proof = this.#proofFor(listedIncarnation);
        const envelope: Envelope = proof === null ? [from, to, args] : [from, to, args, proof];
        return inner.call(method, envelope);
      },
    };
  }

  /**
   * Returns the incarnation that a message must go to instead of the listed one, or null if there is none.
   *
   * Only the Paxos request `Learn` is redirected, with which a server that lags fetches values from the leader. Suppose
   * that node 2 was replaced, and the new node 2 leads. The list of a server that lags still has the old node 2, so
   * `Learn` goes to the incarnation that has last called as node 2. Other messages must not go there, because that
   * caller may be an empty node that has taken over a voter's id.
   */
  #redirectionOf(method: string, id: number, listedIncarnation: string): string | null {
    if (!method.endsWith(".Learn")) return null;
    const lastCaller = this.#provenCallers.get(id);
    return typeof lastCaller === "string" && lastCaller !== listedIncarnation ? lastCaller : null;
  }

  /** Returns the best proof that this node can send. A founder has none if its list names only the recipient's id. */
  #proofFor(listedIncarnation: string): number | null {
    if (listedIncarnation !== "") return Proof.listed;
    const wasAdded = addedAt(this.#identity.state) !== null;
    return wasAdded ? Proof.joined : null;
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
        const isElection = ELECTION_METHOD.test(method);
        const filtered = (envelope: unknown, caller?: Caller): unknown => {
          const args = this.#unwrap(envelope, caller);
          if (isFenced() && (envelope as Envelope)[EnvelopeAt.proof] !== Proof.listed) {
            throw new KvraftError(
              "NOT_ADMITTED",
              "this group was added later, and does not begin with the first members",
            );
          }
          if (isElection && this.holdsElections("voter")) {
            throw new KvraftError("NOT_ADMITTED", "this node does not vote until it has looked for a restored cluster");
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
    const { state, incarnation } = this.#identity;
    const isFounder = addedAt(state) === null;
    const id = Number(caller?.name);

    const hasValidProof = proof === Proof.listed || (proof === Proof.joined && isFounder);
    const isProven = to === incarnation && hasValidProof;
    // Only a founder also accepts a message without a proof.
    const isAcceptable = isProven || (isFounder && this.#incarnationsMatch(id, from, to));
    if (!takesPart(state) || !isAcceptable) {
      this.rejected++;
      throw new KvraftError(
        "NOT_ADMITTED",
        "the sender or the recipient is not admitted, or its data directory is not the one that its peer knows",
      );
    }

    if (isProven) this.#provenCallers.set(id, from);
    return args;
  }

  /** Whether the sender `id` has the incarnation that this node has recorded, and has addressed this node's own. */
  #incarnationsMatch(id: number, from: string | null, to: string | null): boolean {
    const identity = this.#identity;
    if (!identity.isPersistent) return true;
    if (from !== identity.incarnationOf(id)) return false;
    // A sender without persistence has no incarnation, and need not know this node's.
    return from === null || to === identity.incarnation;
  }
}
