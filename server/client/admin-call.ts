import { TimeoutError, withDeadline, type Clock } from "../../runtime/index.js";
import { RefusedError, type TcpEnd } from "../../transport/index.js";
import { NODE_GROUP } from "../config/settings.js";
import { NODE_SERVICE, type AdminReply } from "../protocol/admin.js";
import { UnavailableError } from "../protocol/unavailable.js";
import type { Discovery } from "./discovery.js";
import type { Router } from "./router.js";

/**
 * The connect timeout of admin RPCs. It is short, because a running node connects at once and a dead one is not worth the wait.
 */
export const CONNECT_MS = 1000;

interface AdminRoute {
  readonly router: Router;
  readonly discovery: Discovery;
  readonly clock: Clock;
}

/** Sends an admin RPC to node `id`, directly or through another node. @throws TimeoutError, UnavailableError */
export async function callAdmin(
  { router, discovery, clock }: AdminRoute,
  id: number,
  method: string,
  args: unknown,
  timeoutMs: number,
): Promise<AdminReply> {
  const isRead = method === "Status" || method === "Users";
  const late = (): Error => new TimeoutError(`no answer within ${Math.round(timeoutMs)} ms`, !isRead);
  const deadline = clock.now() + timeoutMs;
  const left = (): number => Math.max(0, deadline - clock.now());
  const send = (): Promise<AdminReply | null> => {
    const reply = router.call<AdminReply>(id, `${NODE_GROUP}/${NODE_SERVICE}.${method}`, args);
    return withDeadline(clock, method, { timeoutMs: left() }, reply, late);
  };
  // A read can be repeated, so each node that could forward it gets a try.
  for (let tries = isRead ? router.gateways.length : 0; tries > 0 && !router.isDirect(id); tries--) {
    const reply = await send();
    if (reply !== null) return reply;
  }
  const own = discovery.links.find(({ nodeId, isTrusted }) => nodeId === id && isTrusted)?.end;
  if (own !== undefined && !router.isDirect(id)) {
    const connect = (ms: number): Promise<void> => own.ready({ timeoutMs: Math.min(Math.ceil(ms), CONNECT_MS) });
    if (isRead || router.gateways.length === 0) await connect(left());
    // A write is sent only once. After a restart, the node's own link is a better bet than a forwarder that is reconnecting too.
    // So is a link whose first attempt is still in progress.
    else if (wasReached(own) || own.state().error === null) await connect(left() / 2).catch(() => {});
  }
  const reply = await send();
  if (reply === null) throw new UnavailableError(router.about(id).trouble ?? "the node did not reply");
  return reply;
}

/** Whether the node was ever reached. A refusal as "busy" counts, because the node is up and the client should keep waiting. */
export function wasReached(end: TcpEnd): boolean {
  const { node, error } = end.state();
  return node !== null || (error instanceof RefusedError && error.reason === "busy");
}
