// A `KvClient`'s calls of the nodes' admin service: to one node, to any node, or to all members for their statuses.
// admin-call.ts sends each single RPC. A `Deadline` (../client/deadline.ts) is a running timeout, and
// `deadline.step(ms)` starts a new one on the same clock.

import { KvraftError, type Clock } from "../../runtime/index.js";
import { nodeOf } from "../config/address-text.js";
import type { NodeAddress } from "../config/settings.js";
import type { AdminReply } from "../protocol/admin.js";
import type { Sample } from "../protocol/status.js";
import { UnavailableError } from "../protocol/unavailable.js";
import { callAdmin } from "./admin-call.js";
import { deadlineOf, type Deadline } from "../client/deadline.js";
import type { Discovery } from "../client/discovery.js";
import { CONNECT_MS, type Reachability } from "../client/reachability.js";
import type { Router } from "../client/router.js";
import { splitAmong } from "../client/split-warning.js";

/** The pause before an admin call looks for a suitable node again. */
export const RETRY_MS = 50;

/** A node refused a request. `code` is the error code from that node. */
export class RequestRefusedError extends KvraftError {
  static override kvraftName = "RequestRefusedError";
}

/** Returns a successful reply. @throws RequestRefusedError for any other */
export function accepted(reply: AdminReply): AdminReply & { ok: true } {
  if (reply.ok) return reply;
  throw new RequestRefusedError(reply.code, reply.message);
}

export class AdminClient {
  readonly #discovery: Discovery;
  readonly #router: Router;
  readonly #reachability: Reachability;
  readonly #clock: Clock;

  constructor(discovery: Discovery, router: Router, reachability: Reachability, clock: Clock) {
    this.#discovery = discovery;
    this.#router = router;
    this.#reachability = reachability;
    this.#clock = clock;
  }

  /** Starts a timeout that the client has chosen itself. It stands still while this process is paused. */
  ownDeadline(timeoutMs?: number): Deadline {
    return deadlineOf(this.#clock, undefined, timeoutMs);
  }

  /** Sends an admin RPC to node `id`. */
  call(id: number, method: string, args: unknown, deadline: Deadline): Promise<AdminReply> {
    return callAdmin(this.#router, this.#discovery, id, method, args, deadline);
  }

  /** Sends an admin RPC that any node can serve to the first connected node. */
  async callAny(method: string, args: unknown, deadline: Deadline): Promise<AdminReply & { ok: true }> {
    await this.#reachability.ready(deadline);
    const reply = await deadline.poll(RETRY_MS, async (leftMs) => {
      const nodeId = this.#discovery.links.find(({ isUsable, isRemoved }) => isUsable && !isRemoved)?.nodeId;
      return nodeId === undefined ? undefined : this.call(nodeId, method, args, deadline.step(leftMs));
    });
    if (reply !== undefined) return accepted(reply);
    throw new UnavailableError(
      `no node has answered within ${deadline.timeoutMs} ms. ${this.#reachability.describeOutage()}`,
    );
  }

  /** Returns a sample of each of these nodes: its status, or the reason why it gave none. */
  async sample(nodes: readonly NodeAddress[], deadline: Deadline): Promise<Sample[]> {
    const samples = await Promise.all(
      nodes.map(async ({ id, host, port }): Promise<Sample> => {
        const address = `${host}:${port}`;
        try {
          const reply = await this.call(id, "Status", [], deadline);
          return { id, address, status: accepted(reply).status, error: null };
        } catch (error) {
          return { id, address, status: null, error: (error as Error).message };
        }
      }),
    );
    return this.#withSplit(samples);
  }

  /** Adds a split that this client sees, because the nodes may not know of it. */
  #withSplit(samples: Sample[]): Sample[] {
    const { split, links } = this.#discovery;
    const sightings = [...split.sightings, ...splitAmong(samples, links)];
    if (sightings.length === 0) return samples;
    return samples.map((sample) => {
      if (sample.status === null) return sample;
      return { ...sample, status: { ...sample.status, split: [...(sample.status.split ?? []), ...sightings] } };
    });
  }

  /**
   * Waits for the list of members, and then samples them. Each of the two waits gets the whole timeout of `deadline`,
   * unless `replyMs` sets that of the second.
   */
  async sampleMembers(deadline: Deadline, replyMs?: number): Promise<Sample[]> {
    await this.#reachability.waitForMembers(deadline.step());
    return this.sample(this.#discovery.members, deadline.step(replyMs));
  }

  /** Samples the members, and then those of their peers that this client has not learned of yet. */
  async sampleMembersAndPeers(timeoutMs: number): Promise<Sample[]> {
    const error = this.#reachability.fatalError();
    if (error !== null) throw error;
    const samples = await this.sampleMembers(this.ownDeadline(), timeoutMs);

    const peers = samples.flatMap(({ status }) => status?.peers ?? []);
    const unknown = new Map(peers.map(({ id, address }) => [id, nodeOf({ id, address })]));
    for (const { id } of samples) unknown.delete(id);
    if (unknown.size > 0) this.#discovery.refresh();
    const all = [...samples, ...(await this.sample([...unknown.values()], this.ownDeadline(timeoutMs)))];

    // Wait briefly until the client has its own connection to each node that has replied. It can then do without the
    // nodes that it knew before, which a change of members may remove.
    const repliedIds = all.flatMap(({ status }) => status?.id ?? []);
    await this.#discovery.reach(repliedIds, Math.min(timeoutMs, CONNECT_MS) / 2);
    return all;
  }
}
