// Sends a `KvClient`'s admin RPC, such as Status or Snapshot, to one particular node. If the client has no connection
// to that node, another node (a gateway) forwards the call. A read may be repeated, but a write is sent only once.

import { TimeoutError, withDeadline } from "../../runtime/index.js";
import { NODE_GROUP } from "../config/settings.js";
import { NODE_SERVICE, type AdminReply } from "../protocol/admin.js";
import { UnavailableError } from "../protocol/unavailable.js";
import { deadlineOf, untilConnected, type Deadline } from "../client/deadline.js";
import type { Discovery } from "../client/discovery.js";
import { CONNECT_MS, wasReached } from "../client/reachability.js";
import type { Router } from "../client/router.js";

const READS = ["Status", "Users", "Rights"];

/** Sends an admin RPC to node `id`, directly or through another node. @throws TimeoutError, UnavailableError */
export async function callAdmin(
  router: Router,
  discovery: Discovery,
  id: number,
  method: string,
  args: unknown,
  deadline: Deadline,
): Promise<AdminReply> {
  const isRead = READS.includes(method);
  const { timeoutMs } = deadline;
  const send = (name: string, sent: unknown): Promise<AdminReply | null> => {
    const late = (): Error => new TimeoutError(`no answer within ${Math.round(timeoutMs)} ms`, !READS.includes(name));
    const reply = router.call<AdminReply>(id, `${NODE_GROUP}/${NODE_SERVICE}.${name}`, sent);
    return withDeadline(deadline.clock, method, { timeoutMs: deadline.leftMs() }, reply, late);
  };
  // A read can be repeated, so each node that could forward it gets a try. The router stays with the one that succeeds.
  const forward = async (name: string, sent: unknown): Promise<AdminReply | null> => {
    for (let tries = router.gateways.length; tries > 0 && !router.isDirect(id); tries--) {
      const reply = await send(name, sent);
      if (reply !== null) return reply;
    }
    return null;
  };
  if (isRead && !router.isDirect(id)) {
    const reply = await forward(method, args);
    if (reply !== null) return reply;
  }
  const own = discovery.links.find(({ nodeId, isTrusted }) => nodeId === id && isTrusted)?.end;
  if (own !== undefined && !router.isDirect(id)) {
    if (isRead || router.gateways.length === 0) {
      await untilConnected(own, [deadline, deadlineOf(deadline.clock, undefined, CONNECT_MS)]);
    } else if (wasReached(own) || own.state().error === null) {
      // After a restart or a stall, the node's own link is a better bet than a forwarder that has lost the node too.
      await discovery.until(() => router.isDirect(id), Math.min(deadline.leftMs() / 2, CONNECT_MS));
    }
  }
  // A write is sent only once, so a read first finds a forwarder that reaches the node.
  if (!isRead && !router.isDirect(id) && router.gateways.length > 1) await forward("Status", []);
  const wasDirect = router.isDirect(id);
  const reply = await send(method, args);
  // The node may have closed the connection only to make this client authenticate again.
  if (reply === null && isRead && wasDirect && !router.isDirect(id) && deadline.leftMs() > 0) {
    return callAdmin(router, discovery, id, method, args, deadline.step(deadline.leftMs()));
  }
  if (reply === null) throw new UnavailableError(router.about(id).trouble ?? "the node did not reply");
  return reply;
}
