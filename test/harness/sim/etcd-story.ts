import { Replica } from "../../../etcd/replica.js";
import { UNLIMITED_MEMORY, type Call, type Rights } from "../../../etcd/rpc.js";
import type { StoreClient } from "../../../kvraft/internal.js";
import { Client } from "../../../service/index.js";
import { story, type Scene } from "./store-story.js";

export interface EtcdScene extends Scene {
  /** Returns the `Replica` of a server's current boot. Its client reaches what the server reaches. */
  readonly replica: (server: number) => Replica;
}

/** Like `story`, for the etcd services: in virtual time and without sockets. */
export const etcdStory = (tell: (scene: EtcdScene) => Promise<void>, historyBytes?: number) =>
  story(async (scene) => {
    const { cluster, runtime } = scene;
    const replicas = new Map<object, Replica>();
    const replica = (i: number): Replica => {
      const server = cluster.node(i);
      if (replicas.has(server)) return replicas.get(server) as Replica;
      const servers = cluster.clientEnds().map((end, other) => ({
        ...end,
        call: <Reply>(method: string, args: unknown) =>
          other === i ||
          (cluster.isConnected(i) && cluster.isConnected(other) && cluster.side(i) === cluster.side(other))
            ? end.call<Reply>(method, args)
            : runtime.clock.sleep(50).then(() => null),
      }));
      const client: StoreClient = new Client({ name: "KVServer", servers, runtime });
      replicas.set(server, new Replica({ server, client, runtime, clusterId: () => 7, memberId: i + 1 }));
      return replica(i);
    };
    await tell({ ...scene, replica });
    for (const each of replicas.values()) each.close();
  }, historyBytes);

const ALL_RIGHTS: Rights = {
  user: "",
  check: () => {},
  checkGrant: () => {},
  checkLease: () => undefined,
  operate: (_what, act) => act(),
};

/** Returns the call of a client that has every right. */
export function callOf(changes: Partial<Call> = {}): Call {
  const credentials = { token: undefined, certificate: undefined, address: "127.0.0.1" };
  const { signal } = new AbortController();
  return {
    holder: "",
    memory: UNLIMITED_MEMORY,
    credentials,
    rights: ALL_RIGHTS,
    requiresLeader: false,
    signal,
    ...changes,
  };
}
