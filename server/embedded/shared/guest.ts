// The guest's side of a shared store. It connects to the owner's local socket. participant.ts decides whether a process
// is a guest or the owner.

import { MAX_TIMEOUT_MS } from "../../../runtime/index.js";
import { socketAddressesIn } from "../../../storage/index.js";
import { connectTo, RefusedError } from "../../../transport/index.js";
import { RELEASE } from "../../config/release.js";
import { DEFAULT_GROUP, NODE_GROUP } from "../../config/settings.js";
import { groupEnd } from "../../protocol/group-routes.js";
import type { Announcement } from "./directory.js";
import { OWNER_SERVICE, SOCKET_CLUSTER_ID, type Link, type Sharing } from "./link.js";
import { localSockets } from "./sockets.js";

/**
 * The connection has no timeouts. If the owner dies, the kernel closes the socket. If it is only silent, it still holds
 * the directory's lock, so no other process could take over.
 */
const LIMITS = { handshakeMs: MAX_TIMEOUT_MS, idleMs: MAX_TIMEOUT_MS, pingMs: 10_000 };

/**
 * Connects to an owner. Resolves to undefined if the owner has exited or closed its socket, or if `signal` is aborted.
 * It asks the owner to hand over the directory if `wantsHandOver` says so.
 * @throws RefusedError if the two releases have no protocol in common
 */
export async function joinOwner(
  { directory, runtime }: Sharing,
  owner: Announcement,
  wantsHandOver: (link: Link) => Promise<boolean>,
  signal: AbortSignal,
): Promise<Link | undefined> {
  const addresses = await socketAddressesIn(directory.path);
  let onLost: (value: undefined) => void = () => {};
  const ended = new Promise<undefined>((resolve) => (onLost = resolve));
  const end = connectTo({
    runtime,
    sockets: localSockets(addresses.prefix + owner.socket),
    // The host and port are placeholders, because `localSockets` ignores them.
    host: "127.0.0.1",
    port: 1,
    as: "client",
    clusterId: SOCKET_CLUSTER_ID,
    secret: owner.secret,
    limits: LIMITS,
    onChange: () => end.state().error !== null && onLost(undefined),
  });
  const close = (): Promise<void> => end.close().then(addresses.close);
  const link = { owner, store: groupEnd(end, DEFAULT_GROUP), node: groupEnd(end, NODE_GROUP), ended, close };
  await Promise.race([end.ready({ signal }).catch(() => {}), ended]);
  const { status, error } = end.state();
  if (status === "ready") {
    if (!(await wantsHandOver(link))) return link;
    const reply = await link.node.call<{ isDeferred: boolean }>(`${OWNER_SERVICE}.HandOver`, []).catch(() => null);
    if (reply?.isDeferred === true) return link;
  }
  await close();
  if (error instanceof RefusedError && error.reason === "version") throw otherRelease(directory.path, owner);
  return undefined;
}

/** The handshake's own error has only protocol versions, and an earlier release words it. */
function otherRelease(path: string, { pid }: Announcement): RefusedError {
  return new RefusedError(
    "version",
    `process ${pid} owns the store in ${path}, and its release of kvraft cannot share it with this one, ${RELEASE}; ` +
      "stop that process, and start all that share the store with the newer release",
  );
}
