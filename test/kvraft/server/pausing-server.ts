import { makeClerk, startKVServer, type Clerk, type KVServer, type KVServerOptions } from "../../../kvraft/index.js";
import { Internal, poll, type Runtime } from "../../../runtime/index.js";
import { NO_LIMITS, type MakeLog } from "../../../service/internal.js";
import { simulate } from "../../../sim/index.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";
import { SEED } from "../../harness/runner/depth.js";

export const SMALL = { work: 500, pauseMs: 5 };
export const times = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));

interface Scene {
  readonly runtime: Runtime;
  readonly server: KVServer;
  readonly clerk: () => Clerk;
  /** Resolves once the server has paused within an entry. */
  readonly paused: () => Promise<unknown>;
}

export function withServer(
  engine: MakeLog,
  applySlice: Runtime[typeof Internal.applySlice],
  tell: (scene: Scene) => Promise<void>,
  options: Partial<KVServerOptions> = {},
) {
  return simulate({ seed: SEED, limitMs: 60_000 }, (runtime) => {
    const limits = { ...NO_LIMITS, historyBytes: 1e8 };
    let server!: KVServer;
    const cluster = new ServiceCluster<KVServer>(runtime, 1, (context) => {
      const own = { clock: runtime.clock, random: runtime.random, [Internal.applySlice]: applySlice };
      return (server = startKVServer({ ...context, maxRaftState: 1e9, limits, runtime: own, engine, ...options }));
    });
    const paused = () => poll(runtime.clock, { intervalMs: 1 }, () => !server.access.isReadable);
    return tell({ runtime, server, paused, clerk: () => makeClerk(cluster.clientEnds(), { runtime }) });
  });
}

export const fill = (clerk: Clerk, folders: number, keys: number): Promise<unknown> =>
  Promise.all(
    times(folders, (i) =>
      clerk.compare(
        [],
        times(keys, (n) => ["put", `f${i}/${n}`, "v"] as const),
      ),
    ),
  );
export const deletes = (folders: number) => times(folders, (i) => ["deleteRange", `f${i}/`] as const);
