import { expect, onTestFinished } from "vitest";

import { connect, type KvClient, type NodeOptions } from "../../server/index.js";
import { EtcdClient, type EtcdClientOptions } from "../harness/process/etcd-client.js";
import { EtcdNodes } from "../harness/process/etcd-nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";

export const SECRET = { peer: "the secret of the nodes", client: "the secret of the clients" };
export const LIMIT = { timeoutMs: 5000 };
export const DENIED = { status: 7, message: "etcdserver: permission denied" };
export const NO_LOGIN = { status: 3, message: "etcdserver: user name is empty" };
export const NO_CERTIFICATE = {
  status: 16,
  message: expect.stringContaining("needs a valid client certificate") as string,
};
export const INVALID = { status: 16, message: "etcdserver: invalid auth token" };
export const CANCELED = { canceled: true, events: [], cancelReason: expect.stringContaining(DENIED.message) as string };
/** Each protocol runs on another engine. */
export const VARIANTS = [["grpc", "raft"] as const, ["json", "paxos"] as const];

export function closed<T extends EtcdClient | KvClient>(client: T): T {
  onTestFinished(() => client.close());
  return client;
}

/**
 * Starts a cluster with secrets, and logs in as root and as "web", which may write "a/" and "drop/", and read "a/" and
 * "news/".
 */
export async function scene(
  protocol: EtcdClientOptions["protocol"] = "grpc",
  options: Partial<NodeOptions> = {},
  size = 1,
) {
  const lines: string[] = [];
  const log = (details: object, text: string): void => void lines.push(`${text} ${JSON.stringify(details)}`);
  const logger = { debug: log, info: log, warn: log, error: log };
  const cluster = await EtcdNodes.start(size, { secret: SECRET, logger, ...options });
  const owner = closed(connect({ nodes: cluster.nodes.addresses, secret: SECRET.peer, runtime: stallFreeRuntime() }));
  const secret = (await owner.users.set("web", { read: ["a/", "news/"], write: ["a/", "drop/"] })) as string;
  const client = (id = 1, token?: string) => closed(new EtcdClient({ port: cluster.port(id), protocol, token }));
  const root = client();
  const web = client();
  await Promise.all([root.login("root", SECRET.peer), web.login("web", secret)]);
  const keys = async () => (await owner.clerk.list("", LIMIT)).entries.map(({ key }) => key);
  return { cluster, owner, secret, client, root, web, keys, lines };
}
