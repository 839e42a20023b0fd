import { makeClerk, startKVServer, type Clerk, type KVServer } from "../../kvraft/index.js";
import type { Clock } from "../../runtime/index.js";
import { simulate } from "../../sim/index.js";
import { ServiceCluster } from "../../tools/labs/service-cluster.js";
import type { Subject } from "../../tools/labs/subjects.js";

export const seed = 1;

export interface LeaseStory {
  readonly clerk: Clerk;
  readonly clock: Clock;
  readonly cluster: ServiceCluster<KVServer>;
  readonly restart: () => Promise<void>;
}

export const storyOn =
  (engine: Subject) =>
  (tell: (story: LeaseStory) => Promise<void>, maxRaftState = -1) =>
  () =>
    simulate({ seed, limitMs: 1e12 }, async (runtime) => {
      const cluster = new ServiceCluster(runtime, 3, (context) =>
        startKVServer({ ...context, maxRaftState, runtime, engine: (options) => engine.make(options) }),
      );
      const newClerk = () => makeClerk(cluster.clientEnds(), { runtime });
      const restart = async (): Promise<void> => {
        cluster.shutdownAll();
        cluster.startAll();
        cluster.heal();
        await cluster.leader();
      };
      await tell({ clerk: newClerk(), clock: runtime.clock, cluster, restart });
    });
