// Routes a remote client's call to a given member: over a direct link if one answers, and otherwise through a gateway,
// which is another node that forwards the call. The choice is made for each call, so the client returns to direct calls
// as soon as it can. Finding the leader and retrying stay with the caller.

import type { CallHint, ClientEnd } from "../../labrpc/internal.js";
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
 * Whether a call may be only a probe. service/client/failover.ts uses two cheap RPCs for that: it finds the leader by
 * ending a session that does not exist, and sends `rules`, a query for versions, as a heartbeat. A probe of a dead node
 * says nothing about the node that forwarded it.
 */
const isProbe = (method: string): boolean => method.endsWith(Method.endSession) || method.endsWith(Method.rules);

export class Router {
  readonly #discovery: Discovery;
  readonly #clock: Clock;
  /** For each member, how often its forwarding node has failed. The count selects the next one. */
  readonly #failures = new Map<number, number>();
  readonly #strangerAdvice: string | undefined;

  /**
   * If another cluster answers at an address, the error ends with a remedy. `strangerAdvice` replaces that remedy, for
   * a client whose addresses the program has not chosen.
   */
  constructor(discovery: Discovery, clock: Clock, strangerAdvice?: string) {
    this.#strangerAdvice = strangerAdvice;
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

  /** The usable links whose nodes can forward. A removed node is the last resort. */
  get gateways(): Link[] {
    const usable = this.#discovery.links.filter((link) => link.isUsable && link.canForward);
    const members = usable.filter(({ isRemoved }) => !isRemoved);
    return members.length > 0 ? members : usable;
  }

  /** Returns a member's name, and the problem of the client's own link to it, for error messages. */
  about(id: number): { readonly name: string; readonly trouble: string | null } {
    const { members, links } = this.#discovery;
    const member = members.find((each) => each.id === id);
    const link = this.#directLink(id) ?? links.find(({ nodeId }) => nodeId === id);
    const name = member === undefined ? `node ${id}` : `node ${id} (${addressText(member)})`;
    const own = link === undefined ? null : this.#troubleWithRemedy(link, link.end.about().trouble ?? link.objection);
    // The advertised addresses may never have worked for this client. Then the cause is at the address that it was
    // given.
    const down = this.#discovery.seeds.filter(
      (seed) => seed !== link && seed.address.id === undefined && !seed.isUsable,
    );
    if (link?.isUsable === true || this.gateways.length > 0 || down.length === 0) return { name, trouble: own };
    const reasons = down.map((seed) => `${seed.end.about().name}: ${this.#troubleWithRemedy(seed) ?? "no answer"}`);
    return { name, trouble: `${own ?? "no answer"}, and no node can forward the call (${reasons.join(", ")})` };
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
        // The first look-up spares a call the allocation of the closure.
        const route = routes.get(method) ?? getOrMake(routes, method, () => `${group}/${method}`);
        return this.call<Reply>(id, route, args, hint).then(checkReply) as Promise<R | null>;
      },
      about: () => this.about(id),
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
      // Calls that are in flight keep their old list. If that had one node, they could not fail over, so wait for the
      // whole list.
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
    if (this.#strangerAdvice === undefined) return withRestartAdvice(trouble);
    // The text has the form "problem; remedy". Keep the problem, and replace the remedy.
    return `${trouble.slice(0, trouble.lastIndexOf("; "))}; ${this.#strangerAdvice}`;
  }

  #directLink(id: number): Link | undefined {
    for (const link of this.#discovery.links) if (link.nodeId === id && link.isUsable) return link;
    return undefined;
  }

  async #send<R>(id: number, method: string, args: unknown, hint?: CallHint): Promise<R | null> {
    // Until the client knows its cluster, a connection would deliver the call to whichever node answers.
    if (!this.#discovery.home.isKnown && !(await this.#discovery.untilHome())) return null;

    // A direct link may have come up during a wait. Then no gateway is considered. With an empty list, `gateway` is
    // undefined, and the call goes over the member's own link.
    const direct = this.#directLink(id);
    const gateways = direct === undefined ? this.gateways : [];
    const failures = this.#failures.get(id) ?? 0;
    const gateway = gateways[failures % gateways.length];
    if (gateway === undefined) {
      // A link that is connecting or silent may still deliver the call.
      const own = direct ?? this.#discovery.links.find((link) => link.nodeId === id && link.isTrusted);
      return own === undefined ? null : own.call(id, method, args, hint);
    }

    const reply = await gateway.call<R>(id, method, args, hint);
    if (reply !== null) return reply;
    this.#failures.set(id, failures + 1);
    if (!isProbe(method) && !method.startsWith(`${NODE_GROUP}/`)) gateway.noteFailure();
    return null;
  }
}
