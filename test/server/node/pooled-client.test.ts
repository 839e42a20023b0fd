// @module-tag slow

import { expect, test } from "vitest";

import { makeClerk, OpKind, QueryKind, StepKind, type EtcdOp } from "../../../kvraft/internal.js";
import type { ClientEnd } from "../../../labrpc/internal.js";
import { PooledClient } from "../../../server/node/pooled-client.js";
import { withSlowSyncs } from "../../harness/sim/slow-syncs.js";
import { story } from "../../harness/sim/store-story.js";

const put = (key: string, value: string): EtcdOp => [OpKind.etcdTxn, [], [[StepKind.put, key, value, 0, 0]], []];

test(
  "the pooled client batches concurrent commands, sends few large ones at once, and ends its sessions",
  story(async ({ cluster, runtime }) => {
    const requests = { sent: 0, inFlight: 0, most: 0 };
    const ends = cluster.clientEnds().map((end): ClientEnd => ({
      ...end,
      call: <Reply>(method: string, args: unknown) => {
        if (!method.endsWith(".Request")) return end.call<Reply>(method, args);
        requests.sent++;
        requests.most = Math.max(requests.most, ++requests.inFlight);
        return end.call<Reply>(method, args).finally(() => requests.inFlight--);
      },
    }));
    const client = new PooledClient(ends, { runtime });
    const putMany = (count: number, value: string) => {
      Object.assign(requests, { sent: 0, most: 0 });
      return Promise.all(Array.from({ length: count }, (_, i) => client.submit(put(`k${i}`, value))));
    };
    await putMany(1, "");
    await putMany(64, "small");
    expect(requests.sent).toBeLessThanOrEqual(2);

    const large = putMany(12, "x".repeat(40_000)).then(() => "the writes");
    const urgent = client.query([QueryKind.readIndex], { isUrgent: true }).then(() => "the urgent query");
    expect(await Promise.race([large, urgent])).toBe("the urgent query");
    await large;
    expect(requests.most).toBeLessThanOrEqual(4);

    await client.close();
    await expect(client.submit(put("k", ""))).rejects.toMatchObject({ code: "CLOSED" });
    await runtime.clock.sleep(500);
    expect(cluster.node(0).status()).toMatchObject({ revision: 78, sessions: 0 });
  }),
);

test("with slow syncs, a pooled put is about as fast as a clerk's, and a heavy load is still batched", () =>
  withSlowSyncs(async ({ runtime, clerk, ends, latencies }) => {
    let requests = 0;
    const counted = ends().map((end): ClientEnd => ({
      ...end,
      call: <Reply>(method: string, args: unknown) => {
        requests++;
        return end.call<Reply>(method, args);
      },
    }));
    const client = new PooledClient(counted, { runtime });
    const pooledPut = (i: number) => client.submit(put(`k${i}`, "v"));
    const totalMs = async (call: (i: number) => Promise<unknown>) =>
      (await latencies(150, 7, call)).slice(50).reduce((sum, ms) => sum + ms);
    const ratio = (await totalMs(pooledPut)) / (await totalMs((i) => clerk.put(`k${i}`, "v")));
    expect(ratio).toBeLessThanOrEqual(1.15);

    requests = 0;
    await latencies(2000, 0.05, pooledPut);
    expect(requests).toBeLessThan(100);
  }));

test.each([10, 30])(
  "with few sessions and syncs of %i ms, the pool keeps neither its writers nor new clerks waiting",
  (syncMs) =>
    withSlowSyncs(
      async ({ runtime, ends, latencies }) => {
        const client = new PooledClient(ends(), { runtime });
        const times = await latencies(400, syncMs / 10, (i) => client.submit(put(`k${i}`, "v")));
        // Once the pool has shrunk, a put waits for the request before it and for its own.
        expect(Math.max(...times.slice(300))).toBeLessThan(3 * syncMs);
        expect(Math.max(...times)).toBeLessThan(50 * syncMs);

        const newcomers = await latencies(5, 0, () => makeClerk(ends(), { runtime }).put("k", "v"));
        expect(Math.max(...newcomers)).toBeLessThan(10 * syncMs);
      },
      { syncMs, maxSessions: 8 },
    ),
);
