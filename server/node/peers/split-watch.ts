// Notices that this node's cluster is split by a restore (../../protocol/split.ts), for the node's log, status and
// metrics. It only reports; ../joining/succession.ts decides whether this node must stop. It has two sources:
//
// - A member's address refuses this node. The node then asks what runs there, over an authenticated connection.
// - A node from before the restore calls this one. The restored members may have none of the old addresses, so nothing
//   else shows such a node. It is refused before it has proved a secret, so its address is reported but never dialled.

import type { Clock } from "../../../runtime/index.js";
import type { Logger, PeerClaim } from "../../../transport/index.js";
import { addressText } from "../../config/address-text.js";
import type { NodeAddress } from "../../config/settings.js";
import { floorOf, isRestoreOf, type Lineage } from "../../protocol/instance.js";
import { describeSplit, SPLIT_ADVICE, type Sighting } from "../../protocol/split.js";
import type { Standing } from "../../protocol/standing.js";

/** A node of the other side counts for this long after its last sign. A refused node redials about once a second. */
const FORGET_MS = 15_000;
/** The time after which a member's address that still refuses this node is asked again. */
const ASK_AGAIN_MS = 5000;
/**
 * A caller counts once it has called for this long. A live cluster also dials the address of a removed member, where a
 * copy for testing may run by now, but only for up to ten seconds after an election (connections.ts).
 */
const PERSISTENT_MS = 15_000;
/** The most callers that are remembered, because they have not authenticated. */
const MAX_CALLERS = 16;
/** The form of an address that may appear in a report. */
const ADDRESS = /^[\w.:%[\]-]{1,260}$/;

interface Seen extends Sighting {
  readonly atMs: number;
}

interface Caller extends Seen {
  readonly sinceMs: number;
}

export interface SplitWatchOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly lineage: () => Lineage;
  /** Returns this node and the members that it is connected to. */
  readonly ownSide: () => readonly NodeAddress[];
  /** Asks the node at an address for its standing, whatever its id and cluster. Resolves to null without an answer. */
  readonly ask: (node: NodeAddress, signal: AbortSignal) => Promise<Standing | null>;
}

export class SplitWatch {
  readonly #options: SplitWatchOptions;
  /** The nodes of the other side that have answered at a member's address, and those that have called, by address. */
  readonly #answered = new Map<string, Seen>();
  readonly #callers = new Map<string, Caller>();
  #askedAtMs = -Infinity;
  /** The number of the other side's nodes that the log has named since the split began. */
  #logged = 0;

  constructor(options: SplitWatchOptions) {
    this.#options = options;
  }

  /** The nodes of both sides. It is empty unless the cluster is split. */
  get sightings(): Sighting[] {
    return this.#withOwnSide(this.#otherSide);
  }

  get #otherSide(): Seen[] {
    const persistent = [...this.#callers.values()].filter(({ sinceMs, atMs }) => atMs - sinceMs >= PERSISTENT_MS);
    return [...this.#answered.values(), ...persistent];
  }

  /** Like `sightings`, but without the callers. Only these are passed on to clients. */
  get authenticated(): Sighting[] {
    return this.#withOwnSide([...this.#answered.values()]);
  }

  /** The nodes of the other side that have answered at a member's address, and belong to a later restore. */
  get restores(): Sighting[] {
    const own = floorOf(this.#options.lineage().instanceId);
    return [...this.#answered.values()].filter(({ instanceId }) => floorOf(instanceId) > own);
  }

  /** Takes what a calling node says about itself. */
  noteCaller({ advertised: address, instanceId, clusterIdentity: identity }: PeerClaim): void {
    const { lineage, clock } = this.#options;
    if (!isRestoreOf(lineage(), { identity, instanceId }) || !ADDRESS.test(address)) return;
    if (this.#callers.size >= MAX_CALLERS && !this.#callers.has(address)) return;
    const atMs = clock.now();
    const sinceMs = this.#callers.get(address)?.sinceMs ?? atMs;
    this.#callers.set(address, { address, instanceId, atMs, sinceMs });
  }

  /** Call it about once a second, with the members whose addresses refuse this node. */
  async check(refusing: readonly NodeAddress[], signal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    if (refusing.length > 0 && clock.now() - this.#askedAtMs >= ASK_AGAIN_MS) {
      this.#askedAtMs = clock.now();
      await Promise.all(refusing.map((node) => this.#ask(node, signal)));
    }

    for (const seen of [this.#answered, this.#callers]) {
      for (const [address, { atMs }] of seen) if (clock.now() - atMs > FORGET_MS) seen.delete(address);
    }
    this.#logChange();
  }

  async #ask(node: NodeAddress, signal: AbortSignal): Promise<void> {
    const { ask, lineage, clock } = this.#options;
    const standing = await ask(node, signal);
    if (standing?.isAdmitted !== true) return;

    const { clusterIdentity: identity, instanceId } = standing;
    const other = { identity, instanceId };
    if (!isRestoreOf(other, lineage()) && !isRestoreOf(lineage(), other)) return;
    const address = addressText(node);
    this.#answered.set(address, { address, instanceId, atMs: clock.now() });
  }

  #withOwnSide(others: readonly Seen[]): Sighting[] {
    if (others.length === 0) return [];
    const { ownSide, lineage } = this.#options;
    const own = ownSide().map((node) => ({ address: addressText(node), instanceId: lineage().instanceId ?? null }));
    return [...own, ...others.map(({ address, instanceId }) => ({ address, instanceId }))];
  }

  #logChange(): void {
    const { logger } = this.#options;
    const count = new Set(this.#otherSide.map(({ address }) => address)).size;
    if (count > this.#logged) {
      this.#logged = count;
      logger.error({}, `${describeSplit(this.sightings)}; ${SPLIT_ADVICE}`);
    } else if (count === 0 && this.#logged > 0) {
      this.#logged = 0;
      logger.info({}, "the other side of the split no longer reaches this node; make sure that its nodes are stopped");
    }
  }
}
