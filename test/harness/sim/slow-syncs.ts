// Three simulated servers whose syncs take about 10 ms by default, for tests of latency in virtual time.

import { makeClerk, startKVServer, type Clerk } from "../../../kvraft/index.js";
import type { ClientEnd } from "../../../labrpc/index.js";
import type { Runtime } from "../../../runtime/index.js";
import { simulate, startCluster } from "../../../sim/index.js";
import { openStorage } from "../../../storage/index.js";
import { SEED } from "../runner/depth.js";

export interface SlowStore {
  readonly runtime: Runtime;
  readonly clerk: Clerk;
  readonly ends: () => readonly ClientEnd[];
  readonly logEntries: () => number;
  /** Starts `count` calls, `gapMs` apart, and returns the time that each took. */
  readonly latencies: (count: number, gapMs: number, call: (i: number) => Promise<unknown>) => Promise<number[]>;
}

export function withSlowSyncs(
  tell: (store: SlowStore) => Promise<void>,
  { syncMs = 10, ...limits }: { syncMs?: number; maxSessions?: number } = {},
): Promise<void> {
  return simulate({ seed: SEED }, async (runtime) => {
    const { clock } = runtime;
    const started: ReturnType<typeof startKVServer>[] = [];
    const cluster = startCluster(runtime, {
      servers: 3,
      disk: { syncMs: [syncMs - 1, syncMs + 1] },
      conditions: { delayMs: [0.25, 0.25] },
      run: async (process) => {
        const { me, servers, disk } = process;
        const persister = await openStorage({ dir: "/data", disk, runtime: process });
        const server = startKVServer({ me, servers, persister, maxRaftState: -1, runtime: process, ...limits });
        started.push(server);
        process.serve(server.service, server.raft.service);
      },
    });
    const clerk = makeClerk(cluster.clientEnds(), { runtime });
    await clerk.put("first", "");
    await clock.sleep(1000);
    await tell({
      runtime,
      clerk,
      ends: () => cluster.clientEnds(),
      logEntries: () => Math.max(...started.map(({ raft }) => raft.status().commitIndex)),
      latencies: (count, gapMs, call) =>
        Promise.all(
          Array.from({ length: count }, async (_, i) => {
            await clock.sleep(i * gapMs);
            const beganAt = clock.now();
            await call(i);
            return clock.now() - beganAt;
          }),
        ),
    });
  });
}
