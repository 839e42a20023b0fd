import { makeService, type ClientEnd, type Handler, type Service } from "../../../labrpc/internal.js";
import { NotLeaderReplyAt, Status, type Reply } from "../../../service/internal.js";

/**
 * Wraps a service for clients that can reach only one node. If this node is not the leader, it forwards the request to
 * the leader once and relays the reply. `ends` has an endpoint for each peer, by id. The callers of such a service have
 * no permissions. Key/value clients do, so the transport forwards their requests with their identity: see
 * transport/forwarder.ts.
 */
export function forwarding({ name, handlers }: Service, ends: Pick<ReadonlyMap<number, ClientEnd>, "get">): Service {
  const forward = ([method, handler]: [string, Handler]): [string, Handler] => [
    method,
    async (args: unknown, caller): Promise<Reply> => {
      const reply = (await handler(args, caller)) as Reply;
      // A request takes at most one hop.
      if (caller !== undefined && "isForwarded" in caller && caller.isForwarded === true) return reply;
      const leaderId = reply[0] === Status.notLeader ? reply[NotLeaderReplyAt.leader] : null;
      const leader = leaderId === null ? undefined : ends.get(leaderId);
      return (await leader?.call<Reply>(`${name}.${method}`, args)) ?? reply;
    },
  ];
  return makeService(name, Object.fromEntries([...handlers].map(forward)));
}
