// @module-tag quick

// Calls make progress although a commit takes longer than the intervals and leases that they depend on.

import { expect, test } from "vitest";

import { makeClerk, startKVServer } from "../../../kvraft/index.js";
import type { Runtime } from "../../../runtime/index.js";
import { simulate, startCluster } from "../../../sim/index.js";
import { openStorage } from "../../../storage/index.js";
import { SEED } from "../../harness/runner/depth.js";
import { oneServer } from "../../harness/sim/distant-clerks.js";

const story = (tell: (runtime: Runtime) => Promise<void>) => simulate({ seed: SEED, limitMs: 600_000 }, tell);

test("the leader's periodic settings do not keep crowding out a write that waits for room in the log", () =>
  story(async (runtime) => {
    // One entry may be pending, and the settings are due again after each commit.
    const limits = { maxPendingBytes: 1, sessionIdleMs: 2400, maxRaftState: -1 };
    const cluster = startCluster(runtime, {
      servers: 1,
      disk: { syncMs: [500, 500] },
      run: async (process) => {
        const { me, servers, disk } = process;
        const persister = await openStorage({ dir: "/data", disk, runtime: process });
        const server = startKVServer({ ...limits, me, servers, persister, runtime: process });
        process.serve(server.service, server.raft.service);
      },
    });
    const clerk = makeClerk(cluster.clientEnds(), { runtime });
    await clerk.put("k", "v", { timeoutMs: 60_000 });
    expect(await clerk.get("k")).toBe("v");
  }));

test("a transaction commits without its wait queue if a round trip outlasts the queue's lease", () =>
  story(async (runtime) => {
    const server = oneServer(runtime);
    const slow = server.clerk({ delayMs: 4000 });
    const quick = server.clerk();
    let attempts = 0;
    await slow.transaction(
      async (tx) => {
        tx.put("k", `${await tx.get("k")} and slow`);
        // After three conflicts, a transaction joins the queue.
        if (++attempts <= 3) await quick.put("k", "quick");
      },
      { timeoutMs: 120_000 },
    );
    expect([attempts, await quick.get("k")]).toEqual([4, "quick and slow"]);
  }));

test("a late job counts the time that its polls of other clocks take towards its wait", () =>
  story(async (runtime) => {
    const { clock } = runtime;
    const hourMs = 3_600_000;
    const server = oneServer(runtime);
    const timeOfDay = (): number => Date.UTC(2026, 5, 1) + clock.now();
    const first = server.clerk({ timeOfDay }).every("job", hourMs, () => {});
    await clock.sleep(1000);
    await first.close();

    const late = server.clerk({ delayMs: 2000, timeOfDay: () => timeOfDay() + 5 * hourMs });
    await new Promise((resolve) => void late.every("job", hourMs, resolve));
    // The wait takes 125 s, however few polls fit into it.
    expect(clock.now()).toBeLessThan(140_000);
  }));
