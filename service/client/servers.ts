import { hasMethod, InvalidArgumentError } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { Failover, type FailoverOptions } from "./failover.js";
import { LastReplies } from "./last-replies.js";
import { Route } from "./route.js";
import { FIRST_RULES } from "../versions.js";

/** The endpoints of a cluster whose members may change. A client follows the changes. */
export interface ChangingServers extends ReadonlyArray<ClientEnd> {
  /** The id of the server behind each endpoint. It is empty while the members are unknown. */
  readonly ids: readonly number[];
  /** Registers the function that receives each later list. */
  readonly onChange: (listener: (servers: ChangingServers) => void) => void;
}

/** What a client knows about the servers of a service. All batchers of a pool share it. */
export interface Servers {
  /** The RPC endpoint of each server. */
  readonly ends: readonly ClientEnd[];
  /** The search for the leader. */
  readonly route: Route;
  readonly failover: Failover;
  readonly lastReplies: LastReplies;
  /** A moving estimate of the fastest recent round trip, in milliseconds. */
  fastestRttMs: number;
  /**
   * Twice the last round trip of any batcher, up to a limit. Each batcher waits at least this long for a reply, even if
   * it was idle and has not seen the servers slow down.
   */
  sharedTimeoutMs: number;
  /** A version number: the highest state machine version that the servers have reported as in force. */
  rules: number;
}

/** Returns the initial state for a list of endpoints. */
export function serversOf(given: readonly ClientEnd[], options: FailoverOptions): Servers {
  const ends = usableEnds(given);
  const route = new Route(ends.length, (given as Partial<ChangingServers>).ids);
  const failover = new Failover(options, ends, route);
  return {
    ends,
    route,
    failover,
    lastReplies: new LastReplies(ends),
    fastestRttMs: 0,
    sharedTimeoutMs: 0,
    rules: FIRST_RULES,
  };
}

/**
 * Guards against a list with holes or invalid elements. Such a list is not refused, because a program may fill it in
 * later, or never need that element. Instead, each element gets a wrapper that checks it at every call, and fails the
 * call with a clear error if the element is still not an endpoint.
 */
function usableEnds(given: readonly ClientEnd[]): readonly ClientEnd[] {
  // `every` and `map` skip the holes of a sparse array, but `Array.from` visits them.
  if (Array.from(given).every((end) => hasMethod(end, "call"))) return given;
  return Array.from(given, (_, i): ClientEnd => {
    const advice = 'for a node, pass connectTo({ runtime, host, port, clusterId, as: "client" }) of "kvraft/server"';
    return {
      call: (method, args, hint) =>
        hasMethod(given[i], "call")
          ? (given[i] as ClientEnd).call(method, args, hint)
          : Promise.reject(new InvalidArgumentError(`servers[${i}] is not an RPC endpoint; ${advice}`, "servers")),
      // For error messages, `about` returns the server's name and its current connection problem, if there is one.
      about: () => given[i]?.about?.() ?? { name: `server ${i}`, trouble: null },
    };
  });
}
