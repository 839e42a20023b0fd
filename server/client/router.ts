// Routes a remote client's call to a given member: over a direct link if one answers, and otherwise through a gateway,
// which is another node that forwards the call. The choice is made for each call, so the client returns to direct calls
// as soon as it can. Finding the leader and retrying stay with the caller.

import { slowLinkOf, type CallHint, type ClientEnd } from "../../labrpc/internal.js";
import { getOrMake, type Clock } from "../../runtime/index.js";
import { Method, NotLeaderReplyAt, Status, type ChangingServers, type Reply } from "../../service/internal.js";
import { isIdentityRefusal } from "../../transport/index.js";
import { addressText } from "../config/address-text.js";
import { NODE_GROUP } from "../config/settings.js";
import type { Discovery } from "./discovery.js";
import { withRestartAdvice } from "./home.js";
import type { Link } from "./link.js";

/** A call waits this long after a link was opened for its first connection, before it is forwarded instead. */
const GRACE_MS = 100;
/** A call waits this long for the first member to become known, and then counts as unanswered. */
const DISCOVERY_MS = 100;

/**
 * Whether a forwarded call without a reply counts against its gateway. It does not if the call may have been aimed at a
 * dead node on purpose. Admin calls are, and so are the two RPCs with which service/client/failover.ts probes the
 * nodes.
 */
function countsAgainstGateway(method: string): boolean {
  const isProbe = method.endsWith(Method.endSession) || method.endsWith(Method.rules);
  return !isProbe && !method.startsWith(`${NODE_GROUP}/`);
}

export class Router {
  readonly #discovery: Discovery;
  readonly #clock: Clock;
  /** For each member, how often its forwarding node has failed. The count selects the next one. */
  readonly #failures = new Map<number, number>();
  readonly #wrongClusterAdvice: string | undefined;

  /**
   * If another cluster answers at an address, the error ends with a remedy. `wrongClusterAdvice` replaces that remedy,
   * for a client whose addresses the program has not chosen.
   */
  constructor(discovery: Discovery, clock: Clock, wrongClusterAdvice?: string) {
    this.#wrongClusterAdvice = wrongClusterAdvice;
    this.#discovery = discovery;
    this.#clock = clock;
  }

  /** Calls `"group/Service.Method"` on member `id`, as `ClientEnd.call` does. */
  call<R>(id: number, method: string, args: unknown, hint?: CallHint): Promise<R | null> {
    const direct = this.#directLink(id);
    if (direct !== undefined) return direct.call(id, method, args, hint);
    const opening = this.#discovery.links.find((link) => link.nodeId === id && !link.wasTried);
    const graceMs = opening === undefined ? 0 : opening.openedAtMs + GRACE_MS - this.#clock.now();
    if (opening === undefined || graceMs <= 0) return this.#send(id, method, args, hint);
    return this.#discovery.until(() => opening.wasTried, graceMs).then(() => this.#send(id, method, args, hint));
  }

  /** Whether a call to member `id` would go to it directly. */
  isDirect(id: number): boolean {
    return this.#directLink(id) !== undefined;
  }

  /** The usable links, whose nodes can forward a call. A removed node is the last resort. */
  get gateways(): Link[] {
    const usable = this.#discovery.links.filter((link) => link.isUsable);
    const members = usable.filter(({ isRemoved }) => !isRemoved);
    return members.length > 0 ? members : usable;
  }

  /**
   * Returns one endpoint per member for the replicated service in `group`, as a list that follows the members. A call
   * without a reply throws the error from `fatalError`, if there is one, instead of being retried. The list stops
   * following the members when `signal` aborts.
   */
  servers(group: string, fatalError: () => Error | null, signal?: AbortSignal): ChangingServers {
    const discovery = this.#discovery;
    /** Caches each method's name with the group as its prefix. */
    const routes = new Map<string, string>();

    // No reply, or a redirect to an unknown leader, suggests that the members have changed.
    const checkReply = (reply: Reply | null): Reply | null => {
      if (reply !== null && reply[0] !== Status.notLeader) return reply;
      if (reply === null || !discovery.members.some(({ id }) => id === reply[NotLeaderReplyAt.leader])) {
        discovery.refresh();
      }
      const error = reply === null ? fatalError() : null;
      if (error !== null) throw error;
      return reply;
    };
    const endOf = (id: number): ClientEnd => ({
      call: <R>(method: string, args: unknown, hint?: CallHint) => {
        // `getOrMake` alone would do, but would allocate its callback for every call.
        const route = routes.get(method) ?? getOrMake(routes, method, () => `${group}/${method}`);
        return this.call<Reply>(id, route, args, hint).then(checkReply) as Promise<R | null>;
      },
      about: () => ({ ...slowLinkOf(this.#directLink(id)?.end ?? this.#gatewayTo(id)?.end), ...this.about(id) }),
    });

    const listeners: ((servers: ChangingServers) => void)[] = [];
    // The only endpoint of the list while no member is known. It waits briefly until `current`, the newest list
    // (declared below), has members. If it gets none, the call counts as unanswered, which may throw the fatal error.
    const anyNode: ClientEnd = {
      call: async <R>(method: string, args: unknown, hint?: CallHint) => {
        await discovery.until(() => current.ids.length > 0, DISCOVERY_MS);
        return current.ids.length > 0
          ? (current[0] as ClientEnd).call<R>(method, args, hint)
          : (checkReply(null) as null);
      },
      about: () => this.#aboutSeeds(),
    };

    const buildList = (): ChangingServers => {
      // The search for the leader starts at a node that is connected already.
      const ids = discovery.members.map(({ id }) => id);
      ids.sort((a, b) => Number(this.isDirect(b)) - Number(this.isDirect(a)));
      const onChange: ChangingServers["onChange"] = (listener) => {
        listeners.push(listener);
        // A caller may subscribe late, for example only with its first call, when this list is already out of date.
        if (servers !== current) listener(current);
      };
      const servers = Object.assign(ids.length === 0 ? [anyNode] : ids.map(endOf), { ids, onChange });
      return servers;
    };

    // Replace the list whenever the members change.
    let current = buildList();
    let { restores } = discovery;
    const unsubscribe = discovery.onChange(() => {
      const { members } = discovery;
      // Do not replace the first, empty list by a partial one. Calls in flight keep their list, and could not fail over
      // if it had only the first node that answered.
      if (current.ids.length === 0 && !discovery.isSettled && this.gateways.length > 0) return;
      const isSame = members.length === current.ids.length && members.every(({ id }) => current.ids.includes(id));
      // A new list also makes the client forget the cluster version, which a restore may have lowered.
      if (isSame && restores === discovery.restores) return;
      restores = discovery.restores;
      current = buildList();
      for (const listener of listeners) listener(current);
    });
    signal?.addEventListener("abort", unsubscribe);
    return current;
  }

  #directLink(id: number): Link | undefined {
    for (const link of this.#discovery.links) if (link.nodeId === id && link.isUsable) return link;
    return undefined;
  }

  /** Returns the node that forwards the calls to member `id` if the client cannot reach it, or undefined for none. */
  #gatewayTo(id: number): Link | undefined {
    const { gateways } = this;
    return gateways[(this.#failures.get(id) ?? 0) % gateways.length];
  }

  async #send<R>(id: number, method: string, args: unknown, hint?: CallHint): Promise<R | null> {
    // Until the client knows its cluster, a connection would deliver the call to whichever node answers.
    if (!this.#discovery.home.isKnown && !(await this.#discovery.untilHome())) return null;

    // A direct link may have come up during a wait.
    const direct = this.#directLink(id);
    if (direct !== undefined) return direct.call(id, method, args, hint);

    const gateway = this.#gatewayTo(id);
    if (gateway === undefined) {
      // A link that is connecting or silent may still deliver the call.
      const own = this.#discovery.links.find((link) => link.nodeId === id && link.isTrusted);
      return own === undefined ? null : own.call(id, method, args, hint);
    }

    const failures = this.#failures.get(id) ?? 0;
    const reply = await gateway.call<R>(id, method, args, hint);
    if (reply !== null) return reply;
    this.#failures.set(id, failures + 1);
    if (countsAgainstGateway(method)) gateway.noteFailure();
    return null;
  }

  // The texts for error messages.

  /** Returns a member's name, and the problem of the client's own link to it. */
  about(id: number): { readonly name: string; readonly trouble: string | null } {
    const { members, links, seeds } = this.#discovery;
    const member = members.find((each) => each.id === id);
    const name = member === undefined ? `node ${id}` : `node ${id} (${addressText(member)})`;
    const link = this.#directLink(id) ?? links.find(({ nodeId }) => nodeId === id);
    const cause = link?.end.about().trouble ?? link?.objection ?? null;
    const trouble = link === undefined ? null : this.#troubleWithRemedy(link, cause);
    if (link?.isUsable === true || this.gateways.length > 0) return { name, trouble };

    // The advertised addresses may never have worked for this client. Then the cause is at the address that it was
    // given.
    const downSeeds = seeds.filter((seed) => seed !== link && seed.address.id === undefined && !seed.isUsable);
    if (downSeeds.length === 0) return { name, trouble };
    const reasons = downSeeds.map(
      (seed) => `${seed.end.about().name}: ${this.#troubleWithRemedy(seed) ?? "no answer"}`,
    );
    return { name, trouble: `${trouble ?? "no answer"}, and no node can forward the call (${reasons.join(", ")})` };
  }

  #aboutSeeds(): { readonly name: string; readonly trouble: string | null } {
    const seeds = this.#discovery.seeds.map(({ end }) => end.about());
    const troubles = this.#discovery.seeds.flatMap((seed) => this.#troubleWithRemedy(seed) ?? []);
    return { name: seeds.map(({ name }) => name).join(", "), trouble: troubles.join("; ") || null };
  }

  /**
   * Returns the text of a link's trouble. If another cluster answers at its address, the text gets the right remedy.
   */
  #troubleWithRemedy(link: Link, trouble = link.end.about().trouble): string | null {
    const error = link.end.state().error ?? this.#discovery.home.refusalOf(link);
    if (trouble === null || !isIdentityRefusal(error)) return trouble;
    if (this.#wrongClusterAdvice === undefined) return withRestartAdvice(trouble);
    // The text has the form "problem; remedy". Keep the problem, and replace the remedy.
    return `${trouble.slice(0, trouble.lastIndexOf("; "))}; ${this.#wrongClusterAdvice}`;
  }
}
