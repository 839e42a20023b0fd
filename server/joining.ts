import { InvalidArgumentError, type Clock } from "../runtime/index.js";
import { NODE_SERVICE, PEER_SERVICE, type AdminReply, type MeetReply } from "./admin.js";
import { introduce, seekAdmission, type AdmissionOptions } from "./admission.js";
import type { Identity } from "./identity.js";
import type { Peers } from "./peers.js";
import type { Logger } from "../transport/index.js";

interface JoiningOptions {
  readonly identity: Identity;
  readonly myid: number;
  readonly peers: Peers;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Connects the admission protocol of admission.ts to a node's RPCs, as both caller and handler. */
export class Joining {
  readonly #options: JoiningOptions;
  /** The peers that were logged for returning with a different data directory, each with that directory's incarnation. */
  readonly #reported = new Map<number, string>();

  constructor(options: JoiningOptions) {
    this.#options = options;
  }

  /**
   * Seeks admission if this node is not admitted yet, and then introduces it to its peers. Resolves when all peers know it, or
   * when `signal` is aborted.
   * @throws DataLostError
   */
  async join(replace: boolean, signal: AbortSignal): Promise<void> {
    const { identity, myid, peers, clock, logger } = this.#options;
    const options: AdmissionOptions = {
      identity,
      myid,
      replace,
      peers: peers.ids.map((id) => ({
        id,
        meet: (isReplacing) => peers.call(id, `${PEER_SERVICE}.Meet`, [myid, identity.incarnation, isReplacing]),
        isConnected: () => peers.isConnected(id),
      })),
      statusOf: async (id) => {
        const reply = await peers.call<AdminReply>(id, `${NODE_SERVICE}.Status`, []);
        return reply?.ok ? reply.status : null;
      },
      transfer: (id, group, target) => peers.call(id, `${NODE_SERVICE}.Transfer`, [group, target]),
      clock,
      logger,
      signal,
    };
    if (!identity.isAdmitted) await seekAdmission(options);
    // Peers that were down during admission must also record this node, and may know it with another data directory.
    if (identity.isAdmitted) await introduce(options);
  }

  /**
   * Handles the RPC in which a peer announces the id of its data directory.
   * @throws InvalidArgumentError if `id` is not a peer.
   */
  async meet(id: number, incarnation: string, replace: boolean): Promise<MeetReply> {
    const { identity, myid, peers, logger } = this.#options;
    if (!peers.ids.includes(id)) throw new InvalidArgumentError(`node ${id} is not a peer of node ${myid}`);
    const known = await identity.meet(id, incarnation, replace);
    // A peer with a changed data directory keeps retrying, so log the error only once per directory.
    if (known.incarnation !== incarnation && this.#reported.get(id) !== incarnation) {
      this.#reported.set(id, incarnation);
      logger.error({ id }, `node ${id} has returned with a different data directory, so it must not vote`);
    }
    return { incarnation: identity.incarnation, known, isRefused: identity.witness !== null };
  }
}
