import { makeClerk, startKVServer, type Clerk, type KVServer } from "../../../kvraft/index.js";
import { makePaxos } from "../../../paxos/index.js";
import { makeRaft } from "../../../raft/index.js";
import type { Runtime } from "../../../runtime/index.js";
import { NO_LIMITS, type MakeLog } from "../../../service/internal.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";
import { forSeeds } from "./seeds.js";

/** A client whose process can crash, after which it neither sends nor receives. */
export interface Mortal {
  readonly clerk: Clerk;
  readonly die: () => void;
}

export interface Scene {
  readonly runtime: Runtime;
  readonly cluster: ServiceCluster<KVServer>;
  readonly clerk: () => Clerk;
  readonly mortal: () => Mortal;
}

/** A test on three servers that remember `historyBytes` of changes: in three simulations of each engine. */
export const story =
  (tell: (scene: Scene) => Promise<void>, historyBytes = 1e6) =>
  async (): Promise<void> => {
    for (const engine of [makeRaft, makePaxos]) await forSeeds(3, (runtime) => stage(runtime, engine));

    async function stage(runtime: Runtime, engine: MakeLog): Promise<void> {
      const limits = { ...NO_LIMITS, historyBytes };
      const cluster = new ServiceCluster<KVServer>(runtime, 3, (context) =>
        startKVServer({ ...context, maxRaftState: 1000, limits, runtime, engine }),
      );
      const mortal = (): Mortal => {
        let isDead = false;
        const ends = cluster.clientEnds().map((end) => ({
          ...end,
          call: async <Reply>(method: string, args: unknown): Promise<Reply | null> => {
            const reply = isDead ? null : await end.call<Reply>(method, args);
            return isDead ? new Promise<null>(() => {}) : reply;
          },
        }));
        return { clerk: makeClerk(ends, { runtime }), die: () => (isDead = true) };
      };
      await tell({ runtime, cluster, clerk: () => makeClerk(cluster.clientEnds(), { runtime }), mortal });
    }
  };
